package batch

import (
	"encoding/binary"
	"errors"
	"io"
	"math"

	"github.com/moldau-broker/moldau/protocol/codec"
)

// ValidationRules are the conditions that a client's batch must meet, mostly settings of the topic.
type ValidationRules struct {
	// NowMs is the time of the append, in ms.
	NowMs int64
	// LogAppendTime is true if message.timestamp.type is LogAppendTime. All records then get NowMs as
	// their timestamp.
	LogAppendTime bool
	// BeforeMaxMs and AfterMaxMs bound the difference between a record's timestamp and NowMs:
	// message.timestamp.before.max.ms and message.timestamp.after.max.ms. Both must be set
	// unless LogAppendTime is true. Kafka's defaults are MaxInt64 and one hour.
	BeforeMaxMs, AfterMaxMs int64
	// Compacted rejects records without a key, because cleanup.policy contains compact.
	Compacted bool
	// Recompress stores the batch with Codec and Level, regardless of the client's codec. It
	// is set if compression.type is not "producer".
	Recompress bool
	Codec      codec.Codec
	Level      int
	// MaxBytes bounds the batch, both as sent and as stored: max.message.bytes. Zero
	// means no bound.
	MaxBytes int
	// HeaderOnly limits validation to the batch header and the CRC. This avoids decompression, which
	// is the broker's main cost for compressed batches. The records are still checked if they must be
	// rewritten, if the topic is compacted or has a lower bound for timestamps, or if the header's
	// timestamps are out of bounds.
	HeaderOnly bool
	// AllowZstd accepts zstd, which Produce allows from version 7 on.
	AllowZstd bool
	// MaxRecordBytes bounds each decompressed record of a compressed batch:
	// max.decompressed.message.bytes. Zero means no bound. Like Kafka, ValidateForAppend does not limit
	// the total decompressed size; it holds only a small part of the decompressed data in
	// memory.
	MaxRecordBytes int64
}

// targetCodec returns the codec for storing a batch, given the codec c that the client used.
func (r *ValidationRules) targetCodec(c codec.Codec) codec.Codec {
	if r.Recompress {
		return r.Codec
	}
	return c
}

// ValidateForAppend validates the records that a client sent for one partition, and prepares them
// for the log. The input must contain exactly one batch. If the topic's rules require it,
// ValidateForAppend modifies the batch in place, or returns a new batch if the records must be
// rewritten. The caller must still set the offset and the leader epoch.
//
// Errors are *CorruptError, *InvalidRecordsError, *TooLargeError and *UnsupportedCodecError. ValidateForAppend
// runs its checks in the same order as Kafka, and leaves the input unchanged on error. Like Kafka,
// it ignores an incomplete batch after the first batch.
//
// Where Kafka answers UNKNOWN_SERVER_ERROR, ValidateForAppend returns a more specific error. It
// returns an *InvalidRecordsError for records that cannot be decompressed, and for compressed
// records whose offset deltas are not 0, 1, 2, …. It returns a *UnsupportedCodecError for an unknown codec.
// Kafka stores wrong offset deltas of uncompressed records, so that two records can have the same
// offset; ValidateForAppend corrects them.
func ValidateForAppend(in []byte, r ValidationRules) (Batch, error) {
	b, err := ParseSingleBatch(in, r.AllowZstd)
	if err != nil {
		return nil, err
	}
	if err := checkHeader(b, &r); err != nil {
		return nil, err
	}
	target := r.targetCodec(b.Codec())
	if r.HeaderOnly && target == b.Codec() && !r.Compacted && areHeaderTimestampsInRange(b, &r) {
		updateHeaderTimestamp(b, &r, b.MaxTimestamp())
		return b, nil
	}
	newest, dense, err := checkRecords(b, &r)
	if err != nil {
		return nil, err
	}
	switch {
	case target != b.Codec() || !dense && target == codec.None:
		return recompressBatch(b, &r, target)
	case !dense:
		return nil, newInvalidBatchError("offset deltas of the records are not 0, 1, 2, …")
	}
	updateHeaderTimestamp(b, &r, newest)
	return b, nil
}

// ParseSingleBatch checks that the input holds exactly one batch, and returns that batch. It runs only
// the checks that Kafka applies to a Produce request before it looks up the partition.
// ValidateForAppend includes these checks and uses the same error types. An *InvalidRecordsError
// from ParseSingleBatch lists no individual records.
func ParseSingleBatch(in []byte, allowZstd bool) (Batch, error) {
	b, rest, err := ParseFirstBatch(in)
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF):
		return nil, newInvalidBatchError("there is no whole record batch in %d bytes", len(in))
	case err != nil && isLegacyFormat(err):
		return nil, newInvalidBatchError("message format %d is not supported, only record batches are", in[atMagic])
	case err != nil:
		return nil, err
	}
	if b.Codec() == codec.Zstd && !allowZstd {
		return nil, &UnsupportedCodecError{codec.Zstd}
	}
	switch _, _, err := ParseFirstBatch(rest); {
	case err == nil || isLegacyFormat(err):
		return nil, newInvalidBatchError("there is more than one record batch for the partition")
	case !errors.Is(err, io.ErrUnexpectedEOF):
		return nil, err
	}
	return b, nil
}

func isLegacyFormat(err error) bool {
	bad, ok := errors.AsType[*CorruptError](err)
	return ok && bad.Legacy
}

// checkHeader makes all checks that do not need the records.
func checkHeader(b Batch, r *ValidationRules) error {
	if b.BaseOffset() != 0 {
		return newInvalidBatchError("base offset is %d, a producer sends 0", b.BaseOffset())
	}
	if r.MaxBytes > 0 && len(b) > r.MaxBytes {
		return &TooLargeError{Size: int64(len(b)), Max: int64(r.MaxBytes)}
	}
	if err := b.CheckCRC(); err != nil {
		return err
	}
	if !b.Codec().IsKnown() {
		return &UnsupportedCodecError{b.Codec()}
	}
	count, delta := b.RecordCount(), b.LastOffsetDelta()
	switch {
	case delta < 0:
		return newInvalidBatchError("last offset delta is %d", delta)
	case count <= 0:
		return newInvalidBatchError("record count is %d", count)
	case int64(delta)+1 != int64(count):
		return newInvalidBatchError("record count is %d, but there are %d offsets", count, int64(delta)+1)
	case b.IsControl():
		return newInvalidBatchError("clients may not write control records")
	case b.ProducerID() > NoProducerID && b.BaseSequence() < 0:
		return newInvalidBatchError("sequence is %d with producer id %d", b.BaseSequence(), b.ProducerID())
	}
	return nil
}

// areHeaderTimestampsInRange reports whether the batch header alone shows that all record timestamps
// are in the allowed range. The header does not have the smallest timestamp. So if the oldest
// allowed timestamp is above 0, the caller must check each record.
func areHeaderTimestampsInRange(b Batch, r *ValidationRules) bool {
	if b.UsesLogAppendTime() {
		return false
	}
	lo, hi := r.timestampBounds()
	return r.LogAppendTime || lo <= 0 && b.BaseTimestamp() <= hi && b.MaxTimestamp() <= hi
}

// timestampBounds returns the smallest and the largest allowed timestamp.
func (r *ValidationRules) timestampBounds() (lo, hi int64) {
	if r.LogAppendTime {
		return math.MinInt64, math.MaxInt64
	}
	lo, hi = r.NowMs-r.BeforeMaxMs, r.NowMs+r.AfterMaxMs
	if r.BeforeMaxMs > 0 && lo > r.NowMs {
		lo = math.MinInt64
	}
	if r.AfterMaxMs > 0 && hi < r.NowMs {
		hi = math.MaxInt64
	}
	return lo, hi
}

// SetLogAppendTime sets the timestamp of all records to the time of the append. If a topic uses
// LogAppendTime, the leader calls it for batches that the broker itself creates.
func (b Batch) SetLogAppendTime(nowMs int64) {
	updateHeaderTimestamp(b, &ValidationRules{LogAppendTime: true, NowMs: nowMs}, NoTimestamp)
}

// updateHeaderTimestamp sets the header's timestamp type and maximum timestamp. newest is the largest
// record timestamp. The CRC is recomputed only if the header changed.
func updateHeaderTimestamp(b Batch, r *ValidationRules, newest int64) {
	attrs := b.Attributes() &^ attrLogAppendTime
	if r.LogAppendTime {
		attrs |= attrLogAppendTime
		newest = r.NowMs
	}
	if attrs == b.Attributes() && newest == b.MaxTimestamp() {
		return
	}
	b.setAttributes(attrs)
	binary.BigEndian.PutUint64(b[atMaxTimestamp:], uint64(newest))
	b.UpdateCRC()
}
