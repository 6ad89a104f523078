package tiering

import (
	"context"
	"errors"
	"log/slog"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore/remote"
)

// The only replica of a partition may have lost records that it had uploaded. Its log then goes on at the end of the bucket.
// Until it has seen the manifest, it appends nothing, because new records would take the offsets of those in the bucket.

var errEndUnknown = &remote.UnavailableError{Err: errors.New("the only replica may have lost its newest records, and must ask the bucket where its log ends")}

// isOnlyCopy reports whether nothing but this disk and the bucket has the records of a tiered topic.
func (p *Partition) isOnlyCopy() bool {
	return p.service != nil && p.replica.LogConfig().Tiered && len(p.replica.LeaderAndISR().Replicas) == 1 &&
		!p.replica.IsMirror() && !p.service.opt.ReadOnly() && !p.service.opt.Importing()
}

func (p *Partition) mayEndBelowBucket() bool {
	return p.isOnlyCopy() && p.replica.LeaderAndISR().Condition.EndsAtTruncation(p.log.EndOffset())
}

// CheckEndIsKnown returns an error while a leader must not append. The caller may hold the replica's owner lock.
func (p *Partition) CheckEndIsKnown() error {
	if !p.mayEndBelowBucket() || p.hasConfirmedManifest() {
		return nil
	}
	return errEndUnknown
}

// restoreEnd lets a log that ends at the offset "from" go on at the offset "to", where the bucket ends. It waits for the store.
func (p *Partition) restoreEnd(ctx context.Context, epoch int32, from, to int64) error {
	start, err := p.bucket().findStart(ctx, to)
	if err != nil {
		return err
	}
	start.p, start.horizon = p, p.log.Horizon()
	start.Event = state.BucketStartFound{CurrentEpoch: epoch, From: from, Offset: start.end}
	if err := p.replica.ResumeAt(p.service.opt.Now(), start); err != nil {
		return err
	}
	p.replica.Logger().LogAttrs(ctx, slog.LevelError, "the only replica has lost its newest files, and goes on at the end of the bucket; any later records are lost",
		p.logAttrs(slog.Int64("log_end", from), slog.Int64("bucket_end", start.end), runbook.NodeLostData.Attr())...)
	return nil
}
