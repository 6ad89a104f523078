package replica

import (
	"math"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// Special results of NextRecordTimestamp.
const (
	UnknownRecordTime int64 = -1 // Kafka's value for a record without a timestamp.
	NoNextRecord      int64 = math.MaxInt64
)

// maxSkippedBatches bounds the work of NextRecordTimestamp in a log with many transaction markers.
const maxSkippedBatches = 32

// NextRecordTimestamp returns the timestamp of the batch that a consumer at the given offset reads next.
// That is the timestamp of the batch's first record, because only headers are read. Transaction markers
// are skipped: a consumer that has read all records often commits the offset of a marker.
func (p *Partition) NextRecordTimestamp(offset int64) int64 {
	offset, end := max(offset, p.LogStartOffset()), p.log.HighWatermark()
	if offset >= end.Offset {
		return NoNextRecord
	}
	header := make(batch.Batch, batch.HeaderLen)
	for range maxSkippedBatches {
		span, err := p.log.Read(offset, 0, end, true)
		if err != nil {
			return UnknownRecordTime
		}
		if span.Len() == 0 {
			return NoNextRecord
		}
		n, _ := span.ReadAt(header, 0) // An empty batch ends with io.EOF, so the length decides.
		span.Release()
		switch {
		case n < len(header):
			return UnknownRecordTime
		case header.IsControl() || header.RecordCount() == 0:
			offset = header.NextOffset()
		case header.UsesLogAppendTime() || header.HasDeleteHorizon(): // The base timestamp is not a record's.
			return max(header.MaxTimestamp(), UnknownRecordTime)
		default:
			return max(header.BaseTimestamp(), UnknownRecordTime)
		}
	}
	return UnknownRecordTime
}
