package batch

import (
	"io"

	"github.com/moldau-broker/moldau/protocol/codec"
)

// A producer sends 0 as the base offset of a batch. Moldau also accepts conditionMark there, with an offset in
// the lower bits, and then appends the batch only if the log ends at that offset. The condition is in this field
// because Apache Kafka refuses such a batch, whereas it would ignore a tagged field and append.
const (
	conditionMark = 0x4d4c << 48
	// MaxConditionOffset is the highest offset that a condition can name.
	MaxConditionOffset = 1<<48 - 1
)

// SetAppendCondition asks the leader to append the batch only at the given offset. The CRC stays valid.
func (b Batch) SetAppendCondition(offset int64) { b.SetBaseOffset(conditionMark | offset) }

// AppendCondition returns the offset at which a producer's batch must be appended, if it has a condition.
func (b Batch) AppendCondition() (offset int64, ok bool) {
	base := b.BaseOffset()
	return base & MaxConditionOffset, base&^MaxConditionOffset == conditionMark
}

// SkipsOffsets reports whether a batch has a condition, and fewer records than offsets. Such a batch lets a copy of a
// log keep its offsets. It looks like one that compaction has emptied in part or in full.
func (b Batch) SkipsOffsets() bool {
	_, conditional := b.AppendCondition()
	return conditional && int64(b.RecordCount()) <= int64(b.LastOffsetDelta())
}

// MaxSkippingDelta is the highest last offset delta of a batch that skips offsets. The index of a segment has 31 bits.
const MaxSkippingDelta = 1 << 30

// validateSkipping is ValidateForAppend for a batch that skips offsets. It never rewrites the records.
func validateSkipping(b Batch, r *ValidationRules) (Batch, error) {
	if err := checkFrame(b, r); err != nil {
		return nil, err
	}
	switch {
	case b.RecordCount() < 0 || b.LastOffsetDelta() > MaxSkippingDelta:
		return nil, newInvalidBatchError("there are %d records, and the last offset delta is %d", b.RecordCount(), b.LastOffsetDelta())
	case b.Attributes()&^attrCodec != 0 || b.ProducerID() != NoProducerID:
		return nil, newInvalidBatchError("a batch that skips offsets must have no producer and no flags")
	case b.RecordCount() == 0 && (len(b) > HeaderLen || b.Codec() != codec.None):
		return nil, newInvalidBatchError("a batch without records must have only its header")
	case b.RecordCount() > 0 && r.codecForStorage(b.Codec()) != b.Codec():
		return nil, newInvalidBatchError("a batch that skips offsets must have the codec of the topic")
	}
	newest, _, err := checkRecords(b, r)
	if err != nil {
		return nil, err
	}
	records := b.NewRecordScanner()
	defer records.Close()
	for next := b.BaseOffset(); records.Next(io.Discard); next = records.Offset() + 1 {
		if records.Offset() < next || records.Offset() > b.LastOffset() {
			return nil, newInvalidBatchError("the offset deltas of the records do not rise, or exceed the last one")
		}
	}
	if err := records.Err(); err != nil {
		return nil, newInvalidBatchError("%v", err)
	}
	updateHeaderTimestamp(b, r, newest)
	return b, nil
}
