package replica

import (
	"errors"
	"math"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// BatchReadRequest is the argument of ReadBatches. It selects the batches that contain a range of
// offsets in the leader's log.
type BatchReadRequest struct {
	// The request reads OffsetCount offsets, starting at Offset. If no batch contains Offset, it
	// starts at the next batch.
	Offset, OffsetCount int64
	// MaxBytes, MinOne and Isolation have the same meaning as in ReadRequest.
	MaxBytes  int
	MinOne    bool
	Isolation IsolationLevel
}

// BatchInfo describes a batch in the result of ReadBatches.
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

// ReadBatches finds the batches that q selects. It returns their byte range in one segment file (a
// BatchSpan) and a description of each batch. It reads only the batch headers, unless their offsets have gaps. The caller must
// release the BatchSpan. ReadBatches returns the same errors as Read, and ErrLoading.
func (p *Partition) ReadBatches(q BatchReadRequest) (logstore.BatchSpan, []BatchInfo, error) {
	if err := p.checkReadable(-1, false); err != nil {
		return logstore.BatchSpan{}, nil, err
	}
	if err := p.checkNoDamage(); err != nil {
		return logstore.BatchSpan{}, nil, err
	}
	if !q.MinOne && p.log.AreFilesScarce() { // The response has other records. These come with the next one.
		return logstore.BatchSpan{}, nil, nil
	}
	log, upTo := p.log.View(), q.Isolation.limit()
	defer log.Release()
	span, aborted, err := p.tiered.Read(log, logstore.ReadRequest{From: q.Offset, UpTo: upTo, MaxBytes: q.MaxBytes, MinOne: true})
	if errors.Is(err, logstore.ErrStale) {
		return p.ReadBatches(q)
	}
	if err != nil {
		p.handleDamage(time.Now(), err)
		return logstore.BatchSpan{}, nil, p.HandleLogError(err)
	}
	var batches []BatchInfo
	size, end, isDense := 0, int64(0), true
	err = log.ForEachBatchHeaderInSpan(span, func(h batch.Batch) bool {
		isDense = isDense && (size == 0 && h.BaseOffset() <= q.Offset || h.BaseOffset() == end)
		if size+h.Size() > q.MaxBytes && (size > 0 || !q.MinOne) || h.BaseOffset() < end || h.NextOffset() > log.Offset(upTo) {
			return false
		}
		b := BatchInfo{Base: h.BaseOffset(), End: h.NextOffset(), Position: size, SizeBytes: h.Size(), txnProducerID: batch.NoProducerID}
		// The caller passes over a filler, so no client would notice a damaged one.
		b.IsFiller = h.IsFiller() && h.Size() == batch.HeaderLen && h[:batch.HeaderLen].CheckCRC() == nil
		if h.IsTransactional() && !h.IsControl() {
			b.txnProducerID = h.ProducerID()
		}
		batches, size, end = append(batches, b), size+b.SizeBytes, b.End
		return end-max(q.Offset, batches[0].Base) < q.OffsetCount
	})
	if len(batches) > 0 {
		span.ShrinkToByteRange(0, size)
	}
	if err == nil && !isDense {
		err = log.CheckSpan(span) // A share group never returns to a gap, and a flipped bit in an offset makes one.
	}
	if err == nil && q.Isolation == Committed {
		err = markAbortedBatches(log, span, batches, aborted)
	}
	if errors.Is(err, logstore.ErrStale) {
		span.Release()
		return p.ReadBatches(q)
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
func (p *Partition) EstimateReadableBytes(offset int64, isolation IsolationLevel) int64 {
	log := p.log.View()
	defer log.Release()
	n, err := log.BytesInSegment(offset, isolation.limit())
	if err != nil || n < 0 {
		return math.MaxInt32
	}
	return min(n, math.MaxInt32)
}

func (i IsolationLevel) limit() logstore.ReadLimit {
	return [...]logstore.ReadLimit{Uncommitted: logstore.ToHighWatermark, Committed: logstore.ToLastStable, LogEnd: logstore.ToEnd}[i]
}
