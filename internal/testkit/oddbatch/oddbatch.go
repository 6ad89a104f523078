// Package oddbatch builds a batch that brokers and Kafka's Java consumer accept, and that franz-go cannot decode.
package oddbatch

import (
	"encoding/binary"
	"slices"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// New returns a batch with the values "before", "odd" and "after". The length of the value "odd" has a bit above the 32nd.
func New(timestampMs int64) batch.Batch {
	builder := batch.NewBuilder(batch.DefaultHeaderFields(0, 0))
	for _, value := range []string{"before", "odd", "after"} {
		builder.Append(timestampMs, nil, []byte(value))
	}
	b := builder.Build()
	record := batch.HeaderLen + 1 + int(b[batch.HeaderLen])/2
	length := record + 5 // After the record's length, its attributes, two deltas and the key.
	b = slices.Concat(b[:length], []byte{b[length] | 0x80, 0x80, 0x80, 0x80, 0x10}, b[length+1:])
	b[record] += 2 * 4 // A signed varint holds twice its value.
	binary.BigEndian.PutUint32(b[8:], uint32(len(b)-12))
	b.UpdateCRC()
	return b
}
