package backup

import (
	"context"
	"fmt"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// tieredReadBytes limits one read from tiered storage.
const tieredReadBytes = 1 << 20

// forEachBatch is reads.ForEachCommittedBatch for the offsets of a job. Local retention does not wait for the backup, so it reads the
// batches that have left the disk from tiered storage.
func forEachBatch(ctx context.Context, p *replica.Partition, job catalog.Job, visit func(batch.Batch) bool) (ok bool, err error) {
	next, isWanted := job.From, true
	take := func(b batch.Batch) bool {
		next, isWanted = b.NextOffset(), visit(b)
		return isWanted
	}
	for {
		ok, err = reads.ForEachCommittedBatch(p, job.LeaderEpoch, next, job.To, take)
		if _, isTiered := p.Tiered().BucketEndFor(err); !ok || !isTiered || job.Kind != catalog.Append {
			return ok, err
		}
		batches, err := readTiered(ctx, p, next)
		for _, b := range batches {
			if b.BaseOffset() >= job.To { // Compaction has removed the job's last batches.
				next = job.To
			}
			if next >= job.To || !take(b) {
				break
			}
		}
		if err != nil || !isWanted || next >= job.To {
			if _, lost := reads.CommittedEnd(p, job.LeaderEpoch); lost != nil { // The batches may be those of another leader.
				return false, lost
			}
			return true, err
		}
	}
}

// readTiered waits for some checked batches from an offset on. Without an error, it returns at least one.
func readTiered(ctx context.Context, p *replica.Partition, from int64) (batches []batch.Batch, _ error) {
	ctx, cancel := context.WithTimeout(ctx, objectstore.StallTimeout)
	defer cancel()
	var span logstore.BatchSpan
	var found []reads.BatchInfo
	err := reads.AwaitBucket(ctx, p, func() (err error) {
		q := reads.BatchRequest{Offset: from, OffsetCount: tieredReadBytes, MaxBytes: tieredReadBytes, MinOne: true, Isolation: replica.Uncommitted}
		span, found, err = reads.Batches(p, q)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("reading offset %d from tiered storage: %w", from, err)
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("tiered storage has no batch from offset %d on", from)
	}
	defer span.Release()
	data := make([]byte, span.Len())
	if _, err := span.ReadAt(data, 0); err != nil {
		return nil, err
	}
	for _, info := range found {
		b := batch.Batch(data[info.Position:][:info.SizeBytes])
		if err := b.CheckCRC(); err != nil {
			return nil, fmt.Errorf("reading offset %d from tiered storage: %w", info.Base, err)
		}
		batches = append(batches, b)
	}
	return batches, nil
}
