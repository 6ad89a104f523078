package batch

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/moldau-broker/moldau/protocol/codec"
)

// HeaderFields holds the header fields that the creator of a batch chooses. In the zero value,
// ProducerID is 0, which is a real producer id. For a batch without a producer, use
// DefaultHeaderFields.
type HeaderFields struct {
	BaseOffset  int64
	LeaderEpoch int32
	// Codec and Level select the compression; see codec.NewWriter for Level.
	Codec codec.Codec
	Level int
	// LogAppendTime sets the batch's timestamp type to LogAppendTime. All records then have the
	// largest timestamp passed to Builder.Append.
	LogAppendTime bool
	// ProducerID is NoProducerID if the batch is not idempotent. The epoch is then
	// NoProducerEpoch and the sequence NoSequence.
	ProducerID    int64
	ProducerEpoch int16
	BaseSequence  int32
	Transactional bool
	Control       bool
}

// DefaultHeaderFields returns the HeaderFields of an uncompressed batch without a producer.
func DefaultHeaderFields(baseOffset int64, leaderEpoch int32) HeaderFields {
	return HeaderFields{
		BaseOffset:    baseOffset,
		LeaderEpoch:   leaderEpoch,
		ProducerID:    NoProducerID,
		ProducerEpoch: NoProducerEpoch,
		BaseSequence:  NoSequence,
	}
}

// Builder builds one batch. Only one goroutine may use it.
type Builder struct {
	meta    HeaderFields
	buf     []byte // Space for the header, then uncompressed records.
	count   int32
	skipped int32 // Offsets without a record.
	base    int64 // The timestamp of the first record.
	newest  int64 // The largest timestamp.
}

// NewBuilder returns an empty builder.
func NewBuilder(m HeaderFields) *Builder {
	return &Builder{meta: m, buf: make([]byte, HeaderLen, 512), base: NoTimestamp, newest: NoTimestamp}
}

// Append adds a record at the next offset. The timestamp is in ms. A nil key or value is
// null. The caller may reuse the arguments.
func (bl *Builder) Append(timestampMs int64, key, value []byte, hs ...RecordHeader) {
	if bl.count == 0 {
		bl.base = timestampMs
	}
	rec := Record{bl.count + bl.skipped, timestampMs - bl.base, key, value, hs}
	bl.buf = rec.appendTo(bl.buf)
	bl.newest = max(bl.newest, timestampMs)
	bl.count++
}

// Skip leaves n offsets without a record.
func (bl *Builder) Skip(n int32) { bl.skipped += n }

// UncompressedSize returns the size in bytes of the batch so far, before compression.
func (bl *Builder) UncompressedSize() int { return len(bl.buf) }

// RecordCount returns the number of records so far.
func (bl *Builder) RecordCount() int { return int(bl.count) }

// Build returns the finished batch, or nil if it has no records. The builder must not be
// used afterwards.
func (bl *Builder) Build() Batch {
	if bl.count == 0 {
		return nil
	}
	b := Batch(bl.buf)
	if bl.meta.Codec != codec.None {
		out, err := codec.Compress(make([]byte, HeaderLen, len(bl.buf)), bl.meta.Codec, bl.meta.Level, b.RawRecords())
		if err != nil {
			panic(fmt.Sprintf("BUG: compressing %d bytes as %v: %v", len(b), bl.meta.Codec, err))
		}
		b = out
	}
	if len(b) > math.MaxInt32 {
		panic(fmt.Sprintf("BUG: batch of %d bytes", len(b)))
	}
	bl.buf = nil
	b.writeHeader(bl.meta, bl.count+bl.skipped-1, bl.count, bl.base, bl.newest)
	return b
}

// NewEmptyBatch returns a batch without records. When compaction removes all records of a batch, it
// may write an empty batch instead, to preserve the last offset or the producer's sequence number.
// maxTimestampMs is the maximum timestamp of the replaced batch.
func NewEmptyBatch(m HeaderFields, lastOffsetDelta int32, maxTimestampMs int64) Batch {
	m.Codec = codec.None
	b := make(Batch, HeaderLen)
	b.writeHeader(m, lastOffsetDelta, 0, NoTimestamp, maxTimestampMs)
	return b
}

// writeHeader writes the header, including the CRC.
func (b Batch) writeHeader(m HeaderFields, lastDelta, count int32, base, newest int64) {
	attrs := int16(m.Codec) & attrCodec
	if m.LogAppendTime {
		attrs |= attrLogAppendTime
	}
	if m.Transactional {
		attrs |= attrTransactional
	}
	if m.Control {
		attrs |= attrControl
	}
	b.SetBaseOffset(m.BaseOffset)
	b.setLength()
	b.SetLeaderEpoch(m.LeaderEpoch)
	b[atMagic] = Magic
	b.setAttributes(attrs)
	binary.BigEndian.PutUint32(b[atLastOffsetDelta:], uint32(lastDelta))
	binary.BigEndian.PutUint64(b[atBaseTimestamp:], uint64(base))
	binary.BigEndian.PutUint64(b[atMaxTimestamp:], uint64(newest))
	binary.BigEndian.PutUint64(b[atProducerID:], uint64(m.ProducerID))
	binary.BigEndian.PutUint16(b[atProducerEpoch:], uint16(m.ProducerEpoch))
	binary.BigEndian.PutUint32(b[atBaseSequence:], uint32(m.BaseSequence))
	binary.BigEndian.PutUint32(b[atCount:], uint32(count))
	b.UpdateCRC()
}
