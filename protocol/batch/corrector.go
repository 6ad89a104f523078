package batch

import "fmt"

// NewOffsetCorrector returns a function for the offsets of the batch's records, which must get each once and in their order.
// It makes them ascend within the batch. Apache Kafka stores an uncompressed batch whose records claim other offsets, also those
// of later batches.
func (b Batch) NewOffsetCorrector() func(claimed int64) int64 {
	lowest, highest := b.BaseOffset(), b.NextOffset()-int64(b.RecordCount())
	return func(claimed int64) int64 {
		offset := max(lowest, min(claimed, highest))
		lowest, highest = offset+1, highest+1
		return offset
	}
}

// CheckRoomForRecords returns an error if the batch has more records than offsets. NewOffsetCorrector then gives some of them the offsets of
// later batches. No broker of today stores such a batch.
func (b Batch) CheckRoomForRecords() error {
	if offsets := b.NextOffset() - b.BaseOffset(); int64(b.RecordCount()) > offsets {
		return fmt.Errorf("the batch at offset %d has %d records, but only %d offsets", b.BaseOffset(), b.RecordCount(), offsets)
	}
	return nil
}
