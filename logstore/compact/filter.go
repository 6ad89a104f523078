package compact

import (
	"time"

	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// Filter decides which records of each batch survive compaction. Batches must be passed to it
// in offset order.
type Filter struct {
	keys      *Map
	nowMs     int64
	retainMs  int64 // Kafka's delete.retention.ms.
	producers map[int64]producer.Entry
	hw        int64 // High watermark.
	txns      Txns
	keep      []bool // Which records of the current batch stay.
	stats     Stats
}

// Stats are the statistics of one compaction round.
type Stats struct {
	Batches, BatchesKept int64
	Records, RecordsKept int64
	Bytes, BytesKept     int64
}

// Result is the result of compacting one batch.
type Result struct {
	Batch   batch.Batch       // The new batch, or nil if nothing remains.
	Changed bool              // The batch was changed or removed.
	Aborted *producer.Aborted // New entry of the transaction index, if the marker needs one.
}

// NewFilter returns the filter for one compaction round. producers lists the current producers
// of the log; the filter keeps the batches that determine their next sequence numbers. It also
// keeps the batch that ends at the high watermark; see mustKeepEmptyBatch.
func NewFilter(keys *Map, now time.Time, deleteRetention time.Duration, producers []producer.Entry, highWatermark int64) *Filter {
	f := &Filter{
		keys: keys, nowMs: now.UnixMilli(), retainMs: deleteRetention.Milliseconds(), hw: highWatermark,
		producers: make(map[int64]producer.Entry, len(producers)),
	}
	for _, e := range producers {
		f.producers[e.ProducerID] = e
	}
	return f
}

// Expect registers the aborted transactions of the upcoming batches; see Txns.
func (f *Filter) Expect(list []producer.Aborted) { f.txns.Expect(list) }

// Stats returns the statistics so far.
func (f *Filter) Stats() Stats { return f.stats }

// Next compacts the next batch and returns the part to keep.
func (f *Filter) Next(b batch.Batch) (Result, error) {
	f.stats.Batches++
	f.stats.Records += int64(b.Count())
	f.stats.Bytes += int64(len(b))
	r, err := f.filterBatch(b)
	if r.Batch != nil {
		f.stats.BatchesKept++
		f.stats.RecordsKept += int64(r.Batch.Count())
		f.stats.BytesKept += int64(len(r.Batch))
	}
	return r, err
}

func (f *Filter) filterBatch(b batch.Batch) (Result, error) {
	var discard, needless bool
	var entry *producer.Aborted
	if b.Control() {
		var err error
		if needless, entry, err = f.txns.Control(b); err != nil {
			return Result{}, err
		}
		discard = needless && b.HasDeleteHorizon() && b.BaseTimestamp() <= f.nowMs
	} else {
		discard = f.txns.Data(b)
	}
	kept, tombstones := int32(0), false
	if !discard {
		var err error
		if kept, tombstones, err = f.chooseRecords(b); err != nil {
			return Result{}, err
		}
	}
	newHorizon := (tombstones || needless) && !b.HasDeleteHorizon()
	switch {
	case kept == 0 && !f.mustKeepEmptyBatch(b):
		return Result{Changed: true}, nil
	case kept == 0 && b.Count() == 0 && !b.HasDeleteHorizon():
		return Result{Batch: b, Aborted: entry}, nil // An earlier compaction emptied this batch.
	case kept == 0:
		empty := batch.Empty(metaOf(b), b.LastOffsetDelta(), b.MaxTimestamp())
		return Result{Batch: empty, Changed: true, Aborted: entry}, nil
	case kept == b.Count() && !newHorizon:
		return Result{Batch: b, Aborted: entry}, nil
	}
	horizonMs := int64(batch.NoTimestamp) // The batch's delete horizon, if it has one.
	if newHorizon {
		horizonMs = f.nowMs + f.retainMs
	}
	smaller, err := b.Retain(func(index int32) bool { return f.keep[index] }, horizonMs)
	return Result{Batch: smaller, Changed: true, Aborted: entry}, err
}

// mustKeepEmptyBatch reports whether a batch must be kept even though compaction removed all its
// records. Few such batches are kept, because librdkafka reports that the next message is too
// large if it receives only empty batches.
func (f *Filter) mustKeepEmptyBatch(b batch.Batch) bool {
	// Keep the batch that ends at the high watermark. Consumers and followers fetch from the
	// end of the last batch that they received, so without this batch they would never reach
	// the high watermark.
	return b.NextOffset() == f.hw || f.neededForProducerSequence(b)
}

// neededForProducerSequence reports whether a producer's next sequence number depends on this batch.
func (f *Filter) neededForProducerSequence(b batch.Batch) bool {
	e, ok := f.producers[b.ProducerID()]
	switch {
	case !ok || b.ProducerID() < 0:
		return false
	case e.LastOffset >= 0:
		return b.LastOffset() == e.LastOffset
	default:
		return b.Control() && b.ProducerEpoch() == e.Epoch
	}
}

// chooseRecords sets f.keep for each record of b. It returns the number of kept records, and
// whether any of them is a tombstone.
func (f *Filter) chooseRecords(b batch.Batch) (kept int32, tombstones bool, err error) {
	f.keep = f.keep[:0]
	s := b.Scan()
	defer s.Close()
	for f.keys.scanNextKey(s) {
		stays := b.Control() || f.keepsRecord(b, s)
		f.keep = append(f.keep, stays)
		if stays {
			kept++
			tombstones = tombstones || !s.HasValue()
		}
	}
	return kept, tombstones, s.Err()
}

// keepsRecord reports whether compaction keeps the scanner's current record, which belongs to
// batch b.
func (f *Filter) keepsRecord(b batch.Batch, s *batch.Scanner) bool {
	switch {
	case s.Offset() >= f.keys.End():
		return true // The key map does not cover this offset.
	case !s.HasKey():
		return false
	case s.Offset() < f.keys.lastOffsetOf(f.keys.hash()):
		return false
	}
	return s.HasValue() || !b.HasDeleteHorizon() || f.nowMs < b.BaseTimestamp()
}

// metaOf returns the header fields of b that are preserved when compaction removes all its
// records.
func metaOf(b batch.Batch) batch.Meta {
	return batch.Meta{
		BaseOffset: b.BaseOffset(), LeaderEpoch: b.LeaderEpoch(), LogAppendTime: b.LogAppendTime(),
		ProducerID: b.ProducerID(), ProducerEpoch: b.ProducerEpoch(), BaseSequence: b.BaseSequence(),
		Transactional: b.Transactional(), Control: b.Control(),
	}
}
