package reads

import (
	"fmt"
	"math"
	"slices"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// Special results of BatchTimestampAtOffset.
const (
	UnknownRecordTime int64 = -1 // Kafka's value for a record without a timestamp.
	NoNextRecord      int64 = math.MaxInt64
)

// maxSkippedBatches is the maximum number of transaction markers and empty batches that
// BatchTimestampAtOffset skips before it gives up.
const maxSkippedBatches = 32

// BatchTimestampAtOffset returns the timestamp of the batch that a consumer at the given offset reads
// next. It reads only the batch header, so the result is normally the timestamp of the batch's first
// record.
//
// It skips transaction markers, because the committed offset of a consumer that has read all records
// often points to a marker.
func BatchTimestampAtOffset(p *replica.Partition, offset int64) int64 {
	log := p.Log().View()
	defer log.Release()
	if offset = max(offset, p.Log().StartOffset()); offset >= log.Offset(logstore.ToHighWatermark) {
		return NoNextRecord
	}
	for range maxSkippedBatches {
		switch header, err := headerAt(p, log, offset); {
		case err != nil: // If the batch is being loaded from the bucket, the next call has it.
			return UnknownRecordTime
		case header == nil:
			return NoNextRecord
		case header.IsControl() || header.RecordCount() == 0:
			offset = header.NextOffset()
		case header.UsesLogAppendTime() || header.HasDeleteHorizon(): // The base timestamp is not a record's timestamp.
			return max(header.MaxTimestamp(), UnknownRecordTime)
		default:
			return max(header.BaseTimestamp(), UnknownRecordTime)
		}
	}
	return UnknownRecordTime
}

// headerAt returns the header of the batch that a consumer at offset gets first. It is nil if there is none.
func headerAt(p *replica.Partition, log logstore.View, offset int64) (header batch.Batch, err error) {
	span, _, err := p.Tiered().Read(log, logstore.ReadRequest{From: offset, UpTo: logstore.ToHighWatermark, MinOne: true})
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
