package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/remote"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// ErrLoading means that the answer needs the bucket, and that the partition has asked for it. Watches are woken when
// there is news; see Partition.AwaitBucket.
var ErrLoading = remote.ErrLoading

// MovedToBucketError means that a follower fetches records that the leader has only in the bucket. It maps to
// OFFSET_MOVED_TO_TIERED_STORAGE.
type MovedToBucketError struct{ Offset, LogStart, HighWatermark int64 }

func (e *MovedToBucketError) Error() string {
	return fmt.Sprintf("offset %d is only in tiered storage", e.Offset)
}

var errNoStore = &remote.UnavailableError{Err: errors.New("this broker has no moldau.remote.url")}

// partitionBucket is the part of a Partition that only tiered storage needs. It is made at its first use.
type partitionBucket struct {
	folder remote.Folder
	reader *remote.Reader

	// mu is not held during a call to the store. It is taken before the partition's owner lock, never after.
	mu struct {
		sync.Mutex

		lead   *bucketLeadership // Nil unless this broker leads, and has something to do in the bucket.
		wanted int32             // The leader epoch in which somebody has asked what is uploaded, or -1.
		status BucketStatus

		moved    *state.FetchRequest // A follower's fetch that the leader has answered with error 109.
		starting bool                // The follower is reading from the bucket where it begins.
	}
}

// bucket returns the partition's part of tiered storage, or nil if the broker has no store.
func (p *Partition) bucket() *partitionBucket {
	t := p.opt.Tiering
	if b := p.tiered.Load(); b != nil || t == nil {
		return b
	}
	b := &partitionBucket{folder: remote.FolderOf(t.store, p.id, p.number)}
	b.folder.Generation = t.readableGeneration
	b.reader = remote.NewReader(b.folder, t.cache, func() { p.watches.notifyPartitionChanged(changedBucket) })
	b.mu.wanted = -1
	p.tiered.CompareAndSwap(nil, b)
	return p.tiered.Load()
}

// forgetLedger is for a truncation. After an unclean election, the ledger in memory may have the records that were cut off.
func (p *Partition) forgetLedger() {
	if b := p.tiered.Load(); b != nil {
		b.reader.SetLedger(nil)
	}
}

// DropUploadedDamage mends a tiered log whose holes are in uploaded segments. Manager.RunTiering calls it each second.
func (p *Partition) DropUploadedDamage(now time.Time) {
	if p.log.UploadedEnd() == 0 || p.Dir().IsStalled() {
		return
	}
	if local := p.LocalStartOffset(); p.log.DropUploadedDamage(now) == nil && p.LocalStartOffset() > local { // Retention reports errors.
		p.reportDamage(now)
	}
}

// LocalStartOffset returns the first offset on this broker's disk.
func (p *Partition) LocalStartOffset() int64 { return p.log.LocalStartOffset() }

// bucketEndFor returns the local start offset if err says that a read is below it, but not below the log start.
func (p *Partition) bucketEndFor(err error) (end int64, ok bool) {
	if err == nil {
		return 0, false
	}
	out, ok := errors.AsType[*OffsetError](err)
	if !ok || out.Want >= out.Start || out.Want < p.LogStartOffset() {
		return 0, false
	}
	return out.Start, true
}

// readLog is logstore.View.Read for the disk and the bucket. aborted is not nil if the bucket has answered, and then lists
// the aborted transactions of the span. It never waits for the network, and may return ErrLoading.
func (p *Partition) readLog(log logstore.View, q logstore.ReadRequest) (span logstore.BatchSpan, aborted []producer.AbortedTxn, err error) {
	span, err = log.Read(q)
	end, inBucket := p.bucketEndFor(err)
	if !inBucket {
		return span, nil, err
	}
	b := p.bucket()
	switch {
	case b == nil:
		return span, nil, errNoStore
	case q.MaxBytes <= 0 && !q.MinOne:
		return span, []producer.AbortedTxn{}, nil
	}
	got, err := b.reader.Read(q.From, end, q.MaxBytes, q.MinOne)
	if got.Gap {
		q.From = end
		return p.readLog(log, q)
	}
	return logstore.NewMemorySpan(got.Batches, q.From), got.Aborted, err
}

// offsetByTime is logstore.Log.OffsetByTime for the bucket and the disk.
func (p *Partition) offsetByTime(tsMs int64) (found logstore.TimestampAndOffset, ok bool, err error) {
	for {
		start, local := p.log.StartOffsets()
		if start < local {
			b := p.bucket()
			if b == nil {
				return found, false, errNoStore
			}
			if found, ok, err = b.reader.OffsetByTime(start, local, tsMs); ok || err != nil {
				return found, ok, err
			}
		}
		// If a segment has left the disk meanwhile, neither search has seen it.
		if found, ok, err = p.log.OffsetByTime(tsMs); p.LocalStartOffset() == local {
			return found, ok, err
		}
	}
}

// offsetOfMaxTimestamp is logstore.Log.OffsetOfMaxTimestamp for the bucket and the disk. Kafka looks only at the disk.
func (p *Partition) offsetOfMaxTimestamp() (logstore.TimestampAndOffset, bool, error) {
	found, ok, err := p.log.OffsetOfMaxTimestamp()
	start, local := p.log.StartOffsets()
	if err != nil || start >= local {
		return found, ok, err
	}
	b := p.bucket()
	if b == nil {
		return found, false, errNoStore
	}
	newest, err := b.reader.MaxTimestamp(start, local)
	if err != nil || newest < 0 || ok && found.TimestampMs > newest {
		return found, ok, err
	}
	older, has, err := b.reader.OffsetByTime(start, local, newest)
	if has || err != nil {
		return older, has, err
	}
	return found, ok, nil
}

// listUploadedOffset answers LatestTiered and EarliestPending.
func (p *Partition) listUploadedOffset(which int64) (ListOffsetResult, error) {
	if !p.config.Load().Log.Tiered || p.opt.Tiering == nil {
		return notFound, nil
	}
	if err := p.requireConfirmedLedger(); err != nil {
		return notFound, err
	}
	offset := p.log.UploadedEnd() - 1
	if start, local := p.log.StartOffsets(); which == EarliestPending && (offset >= 0 || start == local) {
		offset = max(offset+1, start)
	}
	if offset < 0 {
		return notFound, nil
	}
	return ListOffsetResult{offset, -1, p.log.EpochForOffset(offset)}, nil
}

// bucketRetry is how often AwaitBucket asks without news, because that starts a failed load again.
const bucketRetry = time.Second

// AwaitBucket calls ask until its result is not ErrLoading, or until ctx ends.
func (p *Partition) AwaitBucket(ctx context.Context, ask func() error) error {
	err := ask()
	if !errors.Is(err, ErrLoading) {
		return err
	}
	w := NewFetchWaiter()
	defer p.Watch(w, onlyBucket, nil).Stop()
	for err = ask(); errors.Is(err, ErrLoading); err = ask() {
		select {
		case <-w.WakeupChan():
			w.DrainChangedPartitions(nil)
		case <-time.After(bucketRetry):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return err
}

// headerAt returns the header of the batch that a consumer at offset gets first. It is nil if there is none.
func (p *Partition) headerAt(log logstore.View, offset int64) (header batch.Batch, err error) {
	span, _, err := p.readLog(log, logstore.ReadRequest{From: offset, UpTo: logstore.ToHighWatermark, MinOne: true})
	if err != nil || span.Len() == 0 {
		return nil, err
	}
	defer span.Release()
	err = log.ForEachBatchHeaderInSpan(span, func(h batch.Batch) bool {
		header = slices.Clone(h[:batch.HeaderLen])
		return false
	})
	if header == nil && err == nil {
		err = fmt.Errorf("the batch at offset %d has a damaged header", offset)
	}
	return header, err
}
