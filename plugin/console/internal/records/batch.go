package records

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"

	"github.com/moldau-broker/moldau/internal/client/serde"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/codec"
)

const (
	// MaxBatchBytes limits the decompressed size of a batch. It is a little more than the largest request
	// that a broker accepts by default.
	MaxBatchBytes = 128 << 20
	// MaxSearchBytes is how much of each key, value or header a filter searches. The filter ignores
	// all later bytes. A larger key or value is not decoded either.
	MaxSearchBytes = 1 << 20
	maxHeaders     = 1000
	minHeaderBytes = 200 // Enough for the name and the value of a header with a schema id.
)

var (
	errBatchTooLarge = errors.New("it is too large for the console; use a consumer")
	errOffsetOrder   = errors.New("its offsets are out of order")
)

// KeyOrValue holds the bytes of a record's key or value, or of a header's key or value.
type KeyOrValue struct {
	Bytes []byte // The beginning of the field.
	Size  int    // The size of the whole field, or -1 for null.
	// Decoded is nil unless the field claims a format that Query.Decoder knows.
	Decoded *Decoded
}

// IsTruncated reports whether Bytes is only a part of the field.
func (f KeyOrValue) IsTruncated() bool { return len(f.Bytes) < f.Size }

// Truncate returns a copy of the field, truncated to at most maxBytes bytes.
func (f KeyOrValue) Truncate(maxBytes int) KeyOrValue {
	f.Bytes = bytes.Clone(f.Bytes[:min(len(f.Bytes), maxBytes)])
	if f.Decoded != nil {
		f.Decoded = new(*f.Decoded)
		f.Decoded.JSON = bytes.Clone(f.Decoded.JSON[:min(len(f.Decoded.JSON), maxBytes)])
	}
	return f
}

// Header is a record header.
type Header struct{ Key, Value KeyOrValue }

// Record is a Kafka record together with its partition and offset.
type Record struct {
	Partition           int32
	Offset, TimestampMs int64
	Key, Value          KeyOrValue
	Headers             []Header
	Codec               codec.Codec
	Outcome             TransactionOutcome
	// Problem says which data could not be read. If it is set, the record matches every filter, so
	// that the user sees the problem.
	Problem string
}

// copyMatch copies a record out of the reader's memory. It keeps the whole of a key or a value that may be
// decoded, because only the few matches that reach a page are decoded.
func (s *Scanner) copyMatch(r *Record) Record {
	keep := func(part serde.Part, f KeyOrValue) KeyOrValue {
		if _, applies := s.decoderInput(r, part); applies {
			return KeyOrValue{Bytes: bytes.Clone(f.Bytes), Size: f.Size}
		}
		return f.Truncate(s.query.KeepBytes)
	}
	out := *r
	out.Key, out.Value, out.Headers = keep(serde.Key, r.Key), keep(serde.Value, r.Value), slices.Clone(r.Headers)
	for i, h := range out.Headers {
		out.Headers[i] = Header{h.Key.Truncate(max(s.query.KeepBytes, minHeaderBytes)), h.Value.Truncate(max(s.query.KeepBytes, minHeaderBytes))}
	}
	return out
}

// matchingRecords returns the records of a batch that are in the range and match the filter. If the
// rest of the batch cannot be read, it adds one placeholder record that describes the error. It may end
// early if ctx is done. A record is valid only until the next one; see copyMatch.
func (s *Scanner) matchingRecords(ctx context.Context, b Batch, within OffsetRange) iter.Seq[*Record] {
	return func(yield func(*Record) bool) {
		if b.IsControl() || b.RecordCount() == 0 || b.BaseOffset() >= within.End {
			return
		}
		in := &s.reader
		in.open(b, max(s.query.KeepBytes, MaxSearchBytes))
		defer func() { s.spentBytes += in.close() }()
		r := &in.record
		*r = Record{Partition: within.Partition, Offset: b.BaseOffset() - 1, Headers: r.Headers, Codec: b.Codec(), Outcome: b.Outcome}
		for left := b.RecordCount(); left > 0 && r.Offset+1 < min(within.End, b.NextOffset()); left-- {
			firstUnread := max(r.Offset+1, within.Start)
			if in.readRecord(b, r); in.err != nil {
				yield(&Record{
					Partition: r.Partition, Offset: firstUnread, TimestampMs: b.MaxTimestamp(),
					Problem: fmt.Sprintf("The batch up to offset %d cannot be read: %v.", b.LastOffset(), in.err),
				})
				return
			}
			if r.Offset >= within.Start && r.Offset < within.End && (r.Problem != "" || s.matches(ctx, r)) && !yield(r) {
				return
			}
			// The size of a batch does not bound the time to decode it.
			if (r.Key.Decoded != nil || r.Value.Decoded != nil) && ctx.Err() != nil {
				return
			}
		}
	}
}

// batchReader decompresses and parses one batch at a time, as a stream. Unlike batch.RecordIterator,
// it keeps only the beginning of a large key, value or header in memory. After the first error, every
// read returns a zero value.
type batchReader struct {
	stream    io.ReadCloser
	buffered  bufio.Reader
	record    Record // The current one.
	fields    []byte // The memory of the current record's fields.
	keepBytes int
	costBytes int64
	err       error
}

func (in *batchReader) open(b Batch, keepBytes int) {
	in.stream, in.keepBytes, in.costBytes = nil, keepBytes, 0
	if in.err = b.CheckCRC(); in.err == nil {
		in.stream, in.err = codec.NewReader(b.Codec(), b.RawRecords())
	}
	in.buffered.Reset(in.stream)
	in.fields = slices.Grow(in.fields, 1) // An empty field must not be nil, which means null.
}

func (in *batchReader) close() (costBytes int64) {
	if in.stream != nil {
		_ = in.stream.Close() // It only returns the decoder to its pool.
	}
	return in.costBytes
}

// readRecord reads the next record of the batch into r. The bytes of r's key, value and headers are
// valid only until the next call.
func (in *batchReader) readRecord(b Batch, r *Record) {
	in.fields, r.Headers, r.Problem = in.fields[:0], r.Headers[:0], ""
	in.readVarint() // The length of the record.
	in.skipBytes(1) // The attributes.
	if r.TimestampMs = b.BaseTimestamp() + in.readVarintOf(true); b.UsesLogAppendTime() {
		r.TimestampMs = b.MaxTimestamp()
	}
	offset := b.BaseOffset() + in.readVarint()
	if in.err == nil && (offset <= r.Offset || offset > b.LastOffset()) {
		in.err = errOffsetOrder
	}
	r.Offset, r.Key, r.Value = offset, in.readKeyOrValue(), in.readKeyOrValue()
	count := in.readVarint()
	if count > maxHeaders {
		r.Problem = fmt.Sprintf("Only %d of %d headers were read.", maxHeaders, count)
	}
	for ; count > 0 && in.err == nil; count-- {
		if h := (Header{in.readKeyOrValue(), in.readKeyOrValue()}); len(r.Headers) < maxHeaders {
			r.Headers = append(r.Headers, h)
		}
	}
}

func (in *batchReader) readKeyOrValue() KeyOrValue {
	size := int(min(max(in.readVarint(), -1), MaxBatchBytes))
	if in.costBytes += fieldCostBytes + int64(size); in.costBytes > MaxBatchBytes {
		in.err = errBatchTooLarge
	}
	if size < 0 || in.err != nil {
		return KeyOrValue{Size: -1}
	}
	start, kept := len(in.fields), min(size, in.keepBytes)
	in.fields = slices.Grow(in.fields, kept)[:start+kept]
	_, in.err = io.ReadFull(&in.buffered, in.fields[start:])
	in.skipBytes(size - kept)
	return KeyOrValue{Bytes: in.fields[start:], Size: size}
}

func (in *batchReader) readVarint() int64 { return in.readVarintOf(false) }

func (in *batchReader) readVarintOf(is64Bits bool) int64 {
	if in.err != nil {
		return 0
	}
	// Most varints have one byte, so spare them the longer way.
	first, err := in.buffered.ReadByte()
	if in.err = err; first < 0x80 {
		return int64(first>>1) ^ -int64(first&1)
	}
	_ = in.buffered.UnreadByte() // It cannot fail after ReadByte.
	ahead, err := in.buffered.Peek(binary.MaxVarintLen64)
	value, size := batch.DecodeVarint(ahead, is64Bits)
	if in.skipBytes(size); size == 0 {
		in.err = cmp.Or(err, errors.New("a varint is too long"))
	}
	return value
}

func (in *batchReader) skipBytes(n int) {
	if in.err == nil {
		_, in.err = in.buffered.Discard(n)
	}
}
