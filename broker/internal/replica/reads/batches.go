package reads

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// BatchRequest is the argument of Batches. It selects the batches that contain a range of
// offsets in the leader's log.
type BatchRequest struct {
	// The request reads OffsetCount offsets, starting at Offset. If no batch contains Offset, it
	// starts at the next batch.
	Offset, OffsetCount int64
	// MaxBytes, MinOne and Isolation have the same meaning as in Request.
	MaxBytes  int
	MinOne    bool
	Isolation replica.IsolationLevel
}

// BatchInfo describes a batch in the result of Batches.
type BatchInfo struct {
	Base, End           int64
	Position, SizeBytes int // Position is relative to the start of the BatchSpan.
	// Aborted is true if the batch holds records of an aborted transaction. It is set only if the
	// isolation level is Committed.
	Aborted bool
	// IsFiller is true if the batch only stands for a gap in the offsets.
	IsFiller bool

	txnProducerID int64 // batch.NoProducerID unless the batch has transactional data.
}

// Batches finds the batches that q selects. It returns their byte range in one segment file (a
// BatchSpan) and a description of each batch. The caller must
// release the BatchSpan. Batches returns the same errors as Fetch, and ErrLoading.
func Batches(p *replica.Partition, q BatchRequest) (logstore.BatchSpan, []BatchInfo, error) {
	if err := checkReadable(p, -1, false); err != nil {
		return logstore.BatchSpan{}, nil, err
	}
	if err := p.CheckNotCorrupt(); err != nil {
		return logstore.BatchSpan{}, nil, err
	}
	if !q.MinOne && p.Log().AreFilesScarce() { // The response has other records. These come with the next one.
		return logstore.BatchSpan{}, nil, nil
	}
	log, upTo := p.Log().View(), limitOf(q.Isolation)
	defer log.Release()
	span, aborted, err := p.Tiered().Read(log, logstore.ReadRequest{From: q.Offset, UpTo: upTo, MaxBytes: q.MaxBytes, MaxOffsets: q.OffsetCount, MinOne: true})
	if errors.Is(err, logstore.ErrStale) {
		return Batches(p, q)
	}
	if err != nil {
		p.HandleReadError(time.Now(), err)
		return logstore.BatchSpan{}, nil, p.HandleLogError(err)
	}
	var batches []BatchInfo
	size, end := 0, int64(0)
	err = log.ForEachBatchHeaderInSpan(span, func(h batch.Batch) bool {
		if size+h.Size() > q.MaxBytes && (size > 0 || !q.MinOne) || h.BaseOffset() < end || h.NextOffset() > log.Offset(upTo) {
			return false
		}
		b := BatchInfo{Base: h.BaseOffset(), End: h.NextOffset(), Position: size, SizeBytes: h.Size(), txnProducerID: batch.NoProducerID}
		b.IsFiller = h.IsFiller() && h.Size() == batch.HeaderLen
		if h.IsTransactional() && !h.IsControl() {
			b.txnProducerID = h.ProducerID()
		}
		batches, size, end = append(batches, b), size+b.SizeBytes, b.End
		return end-max(q.Offset, batches[0].Base) < q.OffsetCount
	})
	if len(batches) > 0 {
		span.ShrinkToByteRange(0, size)
	}
	if err == nil && q.Isolation == replica.Committed {
		err = markAbortedBatches(log, span, batches, aborted)
	}
	if errors.Is(err, logstore.ErrStale) {
		span.Release()
		return Batches(p, q)
	}
	if err != nil {
		batches, err = nil, p.HandleLogError(err)
	}
	if len(batches) == 0 {
		span.Release()
		return logstore.BatchSpan{}, nil, err
	}
	return span, batches, nil
}

// markAbortedBatches looks for the aborted transactions on disk if the caller passes none.
func markAbortedBatches(log logstore.View, span logstore.BatchSpan, batches []BatchInfo, aborted []producer.AbortedTxn) (err error) {
	if !slices.ContainsFunc(batches, func(b BatchInfo) bool { return b.txnProducerID != batch.NoProducerID }) {
		return nil
	}
	if aborted == nil {
		aborted, err = log.AbortedTxnsInSpan(span)
	}
	for i, b := range batches {
		batches[i].Aborted = slices.ContainsFunc(aborted, func(t producer.AbortedTxn) bool {
			return t.ProducerID == b.txnProducerID && t.First < b.End && b.Base < t.Last
		})
	}
	return err
}

// EstimateReadableBytes returns how many bytes can be read, starting at the given offset. It returns
// math.MaxInt32 if the read fails, or if the readable records continue in a later segment. This large
// value keeps the caller from waiting for more data.
func EstimateReadableBytes(p *replica.Partition, offset int64, isolation replica.IsolationLevel) int64 {
	log := p.Log().View()
	defer log.Release()
	n, err := log.BytesInSegment(offset, limitOf(isolation))
	if err != nil || n < 0 {
		return math.MaxInt32
	}
	return min(n, math.MaxInt32)
}

func limitOf(i replica.IsolationLevel) logstore.ReadLimit {
	return [...]logstore.ReadLimit{replica.Uncommitted: logstore.ToHighWatermark, replica.Committed: logstore.ToLastStable, replica.LogEnd: logstore.ToEnd}[i]
}

// LastBatch returns a copy of the last batch of the log, or nil if there is none. The error may be ErrLoading.
func LastBatch(p *replica.Partition) (last batch.Batch, err error) {
	end := p.Log().EndOffset()
	if end == p.Log().StartOffset() {
		return nil, nil
	}
	if p.Dir().IsStalled() {
		return nil, logdir.ErrStalled
	}
	span, found, err := Batches(p, BatchRequest{Offset: end - 1, OffsetCount: 1, MaxBytes: math.MaxInt32, MinOne: true, Isolation: replica.LogEnd})
	if len(found) == 0 {
		return nil, err
	}
	defer span.Release()
	stored := make([]byte, span.Len())
	if _, err := span.ReadAt(stored, 0); err != nil {
		return nil, err
	}
	if last, _, err = batch.ParseStored(stored); err != nil {
		return nil, err
	}
	return last, last.CheckCRC()
}

// CommittedEnd returns the high watermark if this replica is the leader in the given epoch. It fails until the high
// watermark has reached the start of that epoch, because the previous leader may have committed more.
func CommittedEnd(p *replica.Partition, epoch int32) (int64, error) {
	hw := p.Log().HighWatermark() // Fetch it first, so that the check below detects a leader change in between.
	if err := checkReadable(p, epoch, false); err != nil {
		return 0, err
	}
	if start := p.LeaderAndISR().EpochStart; hw < start {
		return 0, &replica.OffsetNotAvailableError{HighWatermark: hw, EpochStart: start}
	}
	return hw, nil
}

// ForEachCommittedBatch calls visit for the checked batches from one offset up to an earlier result of CommittedEnd,
// until visit returns false. A batch is valid until visit returns. If ok is false, the replica has lost its
// leadership, so that the log may have been truncated and the batches must not be used.
func ForEachCommittedBatch(p *replica.Partition, epoch int32, from, to int64, visit func(batch.Batch) bool) (ok bool, err error) {
	for b, failed := range p.Log().StoredBatches(from, to) {
		if err = failed; err != nil || !visit(b) {
			break
		}
	}
	p.HandleReadError(time.Now(), err) // Corruption starts a repair, so that a later read can succeed.
	lost := checkReadable(p, epoch, false)
	return lost == nil, cmp.Or(lost, err)
}

// bucketRetry is how often AwaitBucket asks without news, because that starts a failed load again.
const bucketRetry = time.Second

// AwaitBucket calls ask until its result is not ErrLoading, or until ctx ends.
func AwaitBucket(ctx context.Context, p *replica.Partition, ask func() error) error {
	err := ask()
	if !errors.Is(err, replica.ErrLoading) {
		return err
	}
	w := replica.NewFetchWaiter()
	defer p.Watch(w, replica.OnlyBucket, nil).Stop()
	for err = ask(); errors.Is(err, replica.ErrLoading); err = ask() {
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
