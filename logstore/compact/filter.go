package compact

import (
	"time"

	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// Filter decides what remains of each batch of a log. It must get the batches in order.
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

// Stats are the statistics of a round.
type Stats struct {
	Batches, BatchesKept int64
	Records, RecordsKept int64
	Bytes, BytesKept     int64
}

// Result is what remains of a batch.
type Result struct {
	Batch   batch.Batch       // The new batch, or nil if nothing remains.
	Changed bool              // The batch was changed or removed.
	Aborted *producer.Aborted // New entry of the transaction index, if the marker needs one.
}

// NewFilter returns the filter of a round. producers are the current producers of the log; the
// batches that their next sequence number depends on must stay. The batch that ends at the high
// watermark must stay, too; see staysEmpty.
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

// Expect adds aborted transactions of the batches to come; see Txns.
func (f *Filter) Expect(list []producer.Aborted) { f.txns.Expect(list) }

// Stats returns the statistics so far.
func (f *Filter) Stats() Stats { return f.stats }

// Next returns what remains of the next batch.
func (f *Filter) Next(b batch.Batch) (Result, error) {
	f.stats.Batches++
	f.stats.Records += int64(b.Count())
	f.stats.Bytes += int64(len(b))
	r, err := f.decide(b)
	if r.Batch != nil {
		f.stats.BatchesKept++
		f.stats.RecordsKept += int64(r.Batch.Count())
		f.stats.BytesKept += int64(len(r.Batch))
	}
	return r, err
}

func (f *Filter) decide(b batch.Batch) (Result, error) {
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
	case kept == 0 && !f.staysEmpty(b):
		return Result{Changed: true}, nil
	case kept == 0 && b.Count() == 0 && !b.HasDeleteHorizon():
		return Result{Batch: b, Aborted: entry}, nil // Emptied by an earlier round.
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

// staysEmpty reports whether a batch without remaining records stays. Only few do: if
// librdkafka receives only empty batches, it reports that the next message is too large.
func (f *Filter) staysEmpty(b batch.Batch) bool {
	// Consumers and followers continue at the end of the last batch that they received. Without
	// this batch they would never reach the high watermark.
	return b.NextOffset() == f.hw || f.holdsSequence(b)
}

// holdsSequence reports whether a producer's next sequence number depends on this batch.
func (f *Filter) holdsSequence(b batch.Batch) bool {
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

// chooseRecords sets f.keep for each record. It returns how many records stay, and whether
// one of them has no value.
func (f *Filter) chooseRecords(b batch.Batch) (kept int32, tombstones bool, err error) {
	f.keep = f.keep[:0]
	s := b.Scan()
	defer s.Close()
	for f.keys.scan(s) {
		stays := b.Control() || f.keepsRecord(b, s)
		f.keep = append(f.keep, stays)
		if stays {
			kept++
			tombstones = tombstones || !s.HasValue()
		}
	}
	return kept, tombstones, s.Err()
}

// keepsRecord reports whether the current record of s, in batch b, stays.
func (f *Filter) keepsRecord(b batch.Batch, s *batch.Scanner) bool {
	switch {
	case s.Offset() >= f.keys.End():
		return true // The map has no offsets from here on.
	case !s.HasKey():
		return false
	case s.Offset() < f.keys.last(f.keys.hash()):
		return false
	}
	return s.HasValue() || !b.HasDeleteHorizon() || f.nowMs < b.BaseTimestamp()
}

// metaOf returns the header fields that b keeps when it is emptied.
func metaOf(b batch.Batch) batch.Meta {
	return batch.Meta{
		BaseOffset: b.BaseOffset(), LeaderEpoch: b.LeaderEpoch(), LogAppendTime: b.LogAppendTime(),
		ProducerID: b.ProducerID(), ProducerEpoch: b.ProducerEpoch(), BaseSequence: b.BaseSequence(),
		Transactional: b.Transactional(), Control: b.Control(),
	}
}
