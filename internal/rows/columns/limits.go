package columns

import (
	"fmt"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// RecordLimits limit the memory for reading one Kafka record. A record that exceeds them becomes a row with an error in _kafka.error.
type RecordLimits struct {
	Bytes   int64 // Of a record in a compressed batch.
	Headers int   // Their memory is 50 times their bytes.
}

// Records returns the iterator that [RecordLimits.Read] needs. The caller must close it.
func (l RecordLimits) Records(b batch.Batch) *batch.RecordIterator {
	it := b.Records(l.Bytes)
	it.PassOversizedRecords()
	it.LimitHeaders(l.Headers + 1)
	return it
}

// Read copies the iterator's current record to r, except for Partition and Offset. The bytes in r are valid until the iterator advances.
func (l RecordLimits) Read(it *batch.RecordIterator, r *Record) {
	in := it.Record()
	r.Timestamp, r.Key, r.Value, r.Headers, r.Err = it.Timestamp(), in.Key, in.Value, r.Headers[:0], nil
	for _, h := range in.Headers {
		r.Headers = append(r.Headers, Header{Key: string(h.Key), Value: h.Value})
	}
	if it.IsOversized() {
		r.Err = fmt.Errorf("the record has more than %d bytes, so its row has none of them", l.Bytes)
	} else if len(r.Headers) > l.Headers {
		r.Err = fmt.Errorf("the record has more than %d headers, so its row has only the first ones", l.Headers)
	}
}
