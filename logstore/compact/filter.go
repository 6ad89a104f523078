package compact

import (
	"time"

	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// RecordFilter decides which records of each batch survive compaction. Batches must be passed to it
// in offset order.
type RecordFilter struct {
	keys      *OffsetMap
	nowMs     int64
	retainMs  int64 // Kafka's delete.retention.ms.
	expiredMs int64 // Deletions whose delete horizon is at or before this time are removed.
	removed   int64 // See RemovedDeletionsEnd.
	producers map[int64]producer.SnapshotEntry
	stable    int64 // The last stable offset.
	txns      TxnTracker
	keep      []bool // Which records of the current batch stay.
	stats     Stats
}

// Stats are the statistics of one compaction round.
type Stats struct {
	Batches, BatchesKept int64
	Records, RecordsKept int64
	Bytes, BytesKept     int64
}

// CompactedBatch is the result of compacting one batch.
type CompactedBatch struct {
	Batch   batch.Batch          // The new batch, or nil if nothing remains.
	Changed bool                 // The batch was changed or removed.
	Aborted *producer.AbortedTxn // New entry of the transaction index, if the marker needs one.
}

// NewRecordFilter returns a filter that decides which records one compaction round keeps. The filter
// keeps the batches needed to restore the sequence numbers of the given producers. It also keeps
// the batch that ends at the last stable offset, even if that batch becomes empty.
func NewRecordFilter(keys *OffsetMap, now time.Time, deleteRetention time.Duration, producers []producer.SnapshotEntry, stable int64) *RecordFilter {
	f := &RecordFilter{
		keys: keys, nowMs: now.UnixMilli(), expiredMs: now.UnixMilli(), retainMs: deleteRetention.Milliseconds(), stable: stable,
		producers: make(map[int64]producer.SnapshotEntry, len(producers)),
	}
	for _, e := range producers {
		f.producers[e.ProducerID] = e
	}
	return f
}

// AddAbortedTxns registers the aborted transactions whose abort markers are in the batches that
// compaction reads next.
func (f *RecordFilter) AddAbortedTxns(list []producer.AbortedTxn) { f.txns.AddAbortedTxns(list) }

// KeepDeletionsLonger keeps tombstones and markers for d beyond their delete horizon.
func (f *RecordFilter) KeepDeletionsLonger(d time.Duration) { f.expiredMs = f.nowMs - d.Milliseconds() }

// RemovedDeletionsEnd returns the offset after the last batch from which the filter has removed an expired
// tombstone or marker, or 0.
func (f *RecordFilter) RemovedDeletionsEnd() int64 { return f.removed }

// Horizon returns the offsets of a Horizon that covers what the filter has removed so far.
func (f *RecordFilter) Horizon() Horizon {
	return Horizon{Values: max(f.keys.NextOffsetToScan(), f.removed), Deletions: f.removed}
}

// expireDeletions reports whether the tombstones or the marker of b are removed now.
func (f *RecordFilter) expireDeletions(b batch.Batch) bool {
	expired := b.HasDeleteHorizon() && b.BaseTimestamp() <= f.expiredMs
	if expired {
		f.removed = b.NextOffset()
	}
	return expired
}

// Stats returns the statistics so far.
func (f *RecordFilter) Stats() Stats { return f.stats }

// CompactBatch compacts the next batch and returns the part to keep.
func (f *RecordFilter) CompactBatch(b batch.Batch) (CompactedBatch, error) {
	f.stats.Batches++
	f.stats.Records += int64(b.RecordCount())
	f.stats.Bytes += int64(len(b))
	r, err := f.filterBatch(b)
	if r.Batch != nil {
		f.stats.BatchesKept++
		f.stats.RecordsKept += int64(r.Batch.RecordCount())
		f.stats.BytesKept += int64(len(r.Batch))
	}
	return r, err
}

func (f *RecordFilter) filterBatch(b batch.Batch) (CompactedBatch, error) {
	var discard, needless bool
	var entry *producer.AbortedTxn
	if b.IsControl() {
		var err error
		if needless, entry, err = f.txns.TrackControlBatch(b); err != nil {
			return CompactedBatch{}, err
		}
		discard = needless && f.expireDeletions(b)
	} else {
		discard = f.txns.TrackDataBatch(b)
	}
	kept, tombstones := int32(0), false
	if !discard {
		var err error
		if kept, tombstones, err = f.chooseRecordsToKeep(b); err != nil {
			return CompactedBatch{}, err
		}
	}
	newHorizon := (tombstones || needless) && !b.HasDeleteHorizon()
	switch {
	case kept == 0 && !f.mustKeepEmptyBatch(b):
		return CompactedBatch{Changed: true}, nil
	case kept == 0 && b.RecordCount() == 0 && !b.HasDeleteHorizon():
		return CompactedBatch{Batch: b, Aborted: entry}, nil // An earlier compaction emptied this batch.
	case kept == 0:
		empty := batch.NewEmptyBatch(headerFieldsForEmptyBatch(b), b.LastOffsetDelta(), b.MaxTimestamp())
		return CompactedBatch{Batch: empty, Changed: true, Aborted: entry}, nil
	case kept == b.RecordCount() && !newHorizon:
		return CompactedBatch{Batch: b, Aborted: entry}, nil
	}
	horizonMs := int64(batch.NoTimestamp) // The batch's delete horizon, if it has one.
	if newHorizon {
		horizonMs = f.nowMs + f.retainMs
	}
	smaller, err := b.FilterRecords(func(index int32) bool { return f.keep[index] }, horizonMs)
	return CompactedBatch{Batch: smaller, Changed: true, Aborted: entry}, err
}

// mustKeepEmptyBatch reports whether a batch must be kept even though compaction removed all its
// records. Empty batches are kept only when necessary, because librdkafka reports a "message too
// large" error if a fetch returns only empty batches.
func (f *RecordFilter) mustKeepEmptyBatch(b batch.Batch) bool {
	// Consumers and followers fetch from the end of the last batch that they received, so without this batch they would never
	// reach the end. Kafka does this only at the high watermark, but for read_committed an open transaction is the end.
	return b.NextOffset() == f.stable || f.isLastBatchOfProducer(b)
}

// isLastBatchOfProducer reports whether b is needed to restore its producer's sequence number or
// epoch. The producer's last data batch is needed. If the producer has no data batch, the control
// batches of its current epoch are needed instead.
func (f *RecordFilter) isLastBatchOfProducer(b batch.Batch) bool {
	e, ok := f.producers[b.ProducerID()]
	switch {
	case !ok || b.ProducerID() < 0:
		return false
	case e.LastOffset >= 0:
		return b.LastOffset() == e.LastOffset
	default:
		return b.IsControl() && b.ProducerEpoch() == e.Epoch
	}
}

// chooseRecordsToKeep sets f.keep for each record of b. It returns the number of kept records, and
// whether any of them is a tombstone.
func (f *RecordFilter) chooseRecordsToKeep(b batch.Batch) (kept int32, tombstones bool, err error) {
	f.keep = f.keep[:0]
	err = f.keys.forEachRecord(b, func(r *scannedRecord, isSuperseded bool) {
		stays := b.IsControl() || f.shouldKeepRecord(b, r, isSuperseded)
		f.keep = append(f.keep, stays)
		if stays {
			kept++
			tombstones = tombstones || !r.hasValue
		}
	})
	return kept, tombstones, err
}

// shouldKeepRecord reports whether compaction keeps a record of batch b.
func (f *RecordFilter) shouldKeepRecord(b batch.Batch, r *scannedRecord, isSuperseded bool) bool {
	switch {
	case r.offset >= f.keys.NextOffsetToScan():
		return true // The key map does not cover this offset.
	case !r.hasKey || isSuperseded:
		return false
	}
	return r.hasValue || !f.expireDeletions(b)
}

// headerFieldsForEmptyBatch returns the header fields of b that are preserved when compaction removes all its
// records.
func headerFieldsForEmptyBatch(b batch.Batch) batch.HeaderFields {
	return batch.HeaderFields{
		BaseOffset: b.BaseOffset(), LeaderEpoch: b.LeaderEpoch(), LogAppendTime: b.UsesLogAppendTime(),
		ProducerID: b.ProducerID(), ProducerEpoch: b.ProducerEpoch(), BaseSequence: b.BaseSequence(),
		Transactional: b.IsTransactional(), Control: b.IsControl(),
	}
}
