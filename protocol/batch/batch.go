// Package batch reads, checks and builds Kafka's record batches (magic 2). A batch is the unit that
// producers send, logs store and consumers read.
//
// A Batch is a byte slice in wire format. Its methods read and write the header in place, and the
// records stay as the client compressed them. The package avoids copying and decoding records,
// because that would take most of a broker's time.
//
// Begin with ParseFirstBatch and ValidateForAppend. ValidateForAppend checks a client's batch with
// the same rules as Kafka's class LogValidator. Batch.Records and Batch.NewRecordScanner read the
// records. Builder creates new batches.
//
// Batches come from untrusted clients. This package never panics on malformed input, and never
// allocates memory based on a length field alone.
//
// Package logstore handles offset assignment, producer sequences and files. The broker's API layer
// chooses the error codes. As in Kafka 4, clients cannot produce the formats before magic 2, but
// logs may hold them; see ParseStored.
package batch

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"math"

	"github.com/moldau-broker/moldau/protocol/codec"
)

// HeaderLen is the length in bytes of a batch's header. A batch without records has no
// other bytes.
const HeaderLen = 61

// Magic is the format version that this package reads and writes.
const Magic = 2

// Header values that mean "none".
const (
	NoProducerID    = -1 // The batch has no producer id.
	NoProducerEpoch = -1 // The batch has no producer epoch.
	NoSequence      = -1 // The batch has no base sequence.
	NoTimestamp     = -1 // The batch or record has no timestamp.
	NoLeaderEpoch   = -1 // The batch has no leader epoch.
)

// Positions of the header's fields, which are big-endian.
const (
	atBaseOffset      = 0  // int64
	atLength          = 8  // int32: the number of bytes after this field.
	atLeaderEpoch     = 12 // int32
	atMagic           = 16 // int8
	atCRC             = 17 // uint32: CRC-32C of all bytes after it.
	atAttributes      = 21 // int16
	atLastOffsetDelta = 23 // int32
	atBaseTimestamp   = 27 // int64
	atMaxTimestamp    = 35 // int64
	atProducerID      = 43 // int64
	atProducerEpoch   = 51 // int16
	atBaseSequence    = 53 // int32
	atCount           = 57 // int32
	lengthOverhead    = 12 // Bytes up to the end of the length field.
)

// Bits of the attributes.
const (
	attrCodec         = 0b0000_0111
	attrLogAppendTime = 1 << 3
	attrTransactional = 1 << 4
	attrControl       = 1 << 5
	attrDeleteHorizon = 1 << 6
)

// smallestLegacyLength is the lowest valid value of the length field. It is the length of the
// smallest message in the oldest format (magic 0). Kafka treats a lower value as corruption, without
// checking the magic byte.
const smallestLegacyLength = 14

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Batch is one record batch, including its header. Methods that access header fields need only the
// first HeaderLen bytes. RawRecords, CheckCRC, UpdateCRC, Records and NewRecordScanner need the whole
// batch. ParseFirstBatch returns whole batches.
type Batch []byte

// ParseFirstBatch returns the first batch of the input, and the remaining bytes. It checks only that the
// batch is complete and has magic 2; it does not verify the CRC. The error is a *CorruptError
// if the input does not start with a batch, and io.ErrUnexpectedEOF if the input is empty or
// ends within the batch.
func ParseFirstBatch(in []byte) (b Batch, rest []byte, err error) {
	if len(in) < lengthOverhead {
		return nil, in, io.ErrUnexpectedEOF
	}
	length := int32(binary.BigEndian.Uint32(in[atLength:]))
	if length < smallestLegacyLength {
		return nil, in, newCorruptError(in, "length field is %d, too small for any batch", length)
	}
	if len(in) <= atMagic {
		return nil, in, io.ErrUnexpectedEOF
	}
	if m := int8(in[atMagic]); m != Magic {
		return nil, in, &CorruptError{
			Offset: Batch(in).BaseOffset(),
			Reason: fmt.Sprintf("magic is %d, only %d is supported", m, Magic),
			Legacy: m == 0 || m == 1,
		}
	}
	size := int(length) + lengthOverhead
	switch {
	case size < HeaderLen:
		return nil, in, newCorruptError(in, "length field is %d, smaller than the header", length)
	case size > len(in):
		return nil, in, io.ErrUnexpectedEOF
	}
	return in[:size:size], in[size:], nil
}

// BaseOffset returns the offset of the batch's first record, even if compaction has removed
// that record. Producers send 0, and the leader assigns the offset.
func (b Batch) BaseOffset() int64 { return int64(binary.BigEndian.Uint64(b[atBaseOffset:])) }

// SetBaseOffset sets the base offset, which the CRC does not cover.
func (b Batch) SetBaseOffset(offset int64) {
	binary.BigEndian.PutUint64(b[atBaseOffset:], uint64(offset))
}

// Size returns the length of the whole batch in bytes, according to the header.
func (b Batch) Size() int {
	return int(int32(binary.BigEndian.Uint32(b[atLength:]))) + lengthOverhead
}

// LeaderEpoch returns the epoch of the leader that appended the batch, or NoLeaderEpoch.
func (b Batch) LeaderEpoch() int32 { return int32(binary.BigEndian.Uint32(b[atLeaderEpoch:])) }

// SetLeaderEpoch sets the leader epoch, which the CRC does not cover.
func (b Batch) SetLeaderEpoch(epoch int32) {
	binary.BigEndian.PutUint32(b[atLeaderEpoch:], uint32(epoch))
}

// Magic returns the format version.
func (b Batch) Magic() int8 { return int8(b[atMagic]) }

// CRC returns the stored CRC-32C. CheckCRC verifies it.
func (b Batch) CRC() uint32 { return binary.BigEndian.Uint32(b[atCRC:]) }

// Attributes returns the header's flags.
func (b Batch) Attributes() int16 { return int16(binary.BigEndian.Uint16(b[atAttributes:])) }

func (b Batch) setAttributes(a int16) { binary.BigEndian.PutUint16(b[atAttributes:], uint16(a)) }

// Codec returns the compression codec. A batch from a client may have an invalid codec number, so
// check the result with IsKnown.
func (b Batch) Codec() codec.Codec { return codec.Codec(b.Attributes() & attrCodec) }

// UsesLogAppendTime reports whether the batch's timestamp type is LogAppendTime. If so, MaxTimestamp is
// the time of the append and applies to all records.
func (b Batch) UsesLogAppendTime() bool { return b.Attributes()&attrLogAppendTime != 0 }

// IsTransactional reports whether the batch belongs to a transaction.
func (b Batch) IsTransactional() bool { return b.Attributes()&attrTransactional != 0 }

// IsControl reports whether the batch holds control records, which consumers do not
// deliver; see ParseControlType.
func (b Batch) IsControl() bool { return b.Attributes()&attrControl != 0 }

// HasDeleteHorizon reports whether BaseTimestamp holds the delete horizon: the earliest time,
// in ms, at which compaction may drop the batch's tombstones or transaction marker. Record
// timestamps are still relative to BaseTimestamp.
func (b Batch) HasDeleteHorizon() bool { return b.Attributes()&attrDeleteHorizon != 0 }

// ClearDeleteHorizon removes the delete horizon from a batch that enters another log. The cleaner of that log would otherwise
// remove a tombstone together with its value, and a reader between the two would keep the key. A corrupt batch stays as it is.
func (b Batch) ClearDeleteHorizon() {
	if b.HasDeleteHorizon() && b.CheckCRC() == nil {
		b.setAttributes(b.Attributes() &^ attrDeleteHorizon)
		b.UpdateCRC()
	}
}

// LastOffsetDelta returns the offset of the batch's last record, relative to BaseOffset. The value
// stays the same if compaction removes that record.
func (b Batch) LastOffsetDelta() int32 {
	return int32(binary.BigEndian.Uint32(b[atLastOffsetDelta:]))
}

// LastOffset returns the offset of the batch's last record, even if compaction has removed
// that record.
func (b Batch) LastOffset() int64 { return b.BaseOffset() + int64(b.LastOffsetDelta()) }

// NextOffset returns the first offset after the batch.
func (b Batch) NextOffset() int64 { return b.LastOffset() + 1 }

// BaseTimestamp returns the time in ms to which the records' timestamps are relative.
func (b Batch) BaseTimestamp() int64 { return int64(binary.BigEndian.Uint64(b[atBaseTimestamp:])) }

// MaxTimestamp returns the largest timestamp of the batch in ms, or NoTimestamp. With
// LogAppendTime it is the timestamp of all records.
func (b Batch) MaxTimestamp() int64 { return int64(binary.BigEndian.Uint64(b[atMaxTimestamp:])) }

// ShiftTimestamps adds milliseconds to the timestamp of each record, and updates the CRC. It ignores a batch whose
// records have no timestamps.
func (b Batch) ShiftTimestamps(ms int64) {
	if b.MaxTimestamp() >= 0 {
		binary.BigEndian.PutUint64(b[atBaseTimestamp:], uint64(b.BaseTimestamp()+ms))
		binary.BigEndian.PutUint64(b[atMaxTimestamp:], uint64(b.MaxTimestamp()+ms))
		b.UpdateCRC()
	}
}

// ProducerID returns the id of the idempotent producer, or NoProducerID.
func (b Batch) ProducerID() int64 { return int64(binary.BigEndian.Uint64(b[atProducerID:])) }

// ProducerEpoch returns the producer's epoch, or NoProducerEpoch.
func (b Batch) ProducerEpoch() int16 { return int16(binary.BigEndian.Uint16(b[atProducerEpoch:])) }

// BaseSequence returns the producer's sequence number of the first record, or NoSequence.
func (b Batch) BaseSequence() int32 { return int32(binary.BigEndian.Uint32(b[atBaseSequence:])) }

// LastSequence returns the producer's sequence number of the last record, or NoSequence
// if the batch has no sequence.
func (b Batch) LastSequence() int32 {
	if b.BaseSequence() == NoSequence {
		return NoSequence
	}
	return IncrementSequence(b.BaseSequence(), b.LastOffsetDelta())
}

// IncrementSequence returns the sequence number seq+n, wrapping around to 0 after 2^31-1.
func IncrementSequence(seq, n int32) int32 { return (seq + n) & math.MaxInt32 }

// RecordCount returns the number of records according to the header. It is 0 if compaction
// removed all records.
func (b Batch) RecordCount() int32 { return int32(binary.BigEndian.Uint32(b[atCount:])) }

// RawRecords returns the records, still compressed.
func (b Batch) RawRecords() []byte { return b[HeaderLen:] }

func (b Batch) computeCRC() uint32 { return crc32.Checksum(b[atAttributes:], castagnoli) }

// CheckCRC returns a *CorruptError if the CRC does not match the batch.
func (b Batch) CheckCRC() error {
	if want, got := b.CRC(), b.computeCRC(); want != got {
		return newCorruptError(b, "CRC is %08x, the header says %08x", got, want)
	}
	return nil
}

// UpdateCRC recomputes the CRC. Call it after changing any bytes that follow the CRC field.
// Changing the base offset or the leader epoch does not require it.
func (b Batch) UpdateCRC() { binary.BigEndian.PutUint32(b[atCRC:], b.computeCRC()) }
