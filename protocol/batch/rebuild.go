package batch

import (
	"encoding/binary"
	"errors"
	"io"
	"math"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/moldau-broker/moldau/protocol/codec"
)

// errFull stops the compression of a batch as soon as the output exceeds the size limit.
var errFull = errors.New("batch is full")

// rewriteBatch copies the records of b into a new batch that is compressed with the target codec.
// It renumbers the offset deltas as 0, 1, 2, …. The caller must have validated the records. The
// records are streamed, so the only large allocation is the new batch, which max.message.bytes
// limits.
func rewriteBatch(b Batch, r *ValidationRules, target codec.Codec) (Batch, error) {
	out := boundedWriter{b: append(make([]byte, 0, len(b)), b[:HeaderLen]...), max: r.MaxBytes}
	var base int64
	newest := int64(NoTimestamp)
	err := recompressRecords(&out, target, r.Level, b, func(index int32, rec *timestampAndOffsetDeltas) bool {
		ts := b.recordTimestamp(rec.timestampDelta)
		if index == 0 {
			base = ts
		}
		newest = max(newest, ts)
		rec.offsetDelta, rec.timestampDelta = index, ts-base
		return true
	})
	switch {
	case errors.Is(err, errFull):
		return nil, &TooLargeError{Size: int64(out.size), Max: int64(r.MaxBytes)}
	case err != nil:
		return nil, newInvalidBatchError("%v", err)
	}
	attrs := b.Attributes()&attrTransactional | int16(target)
	if r.LogAppendTime {
		attrs |= attrLogAppendTime
		newest = r.NowMs
	}
	return finalizeHeader(out.b, attrs, base, newest), nil
}

// FilterRecords returns a new batch with the records for which keep returns true. It calls keep once
// for each record, in order. keep must return true at least once. The records keep their offsets and
// timestamps. The header keeps its offset range, its producer fields and its codec.
//
// If deleteHorizonMs is not NoTimestamp, it becomes the delete horizon of the new batch. The delete
// horizon is the earliest time at which compaction may drop the batch's tombstones or transaction
// marker.
//
// FilterRecords streams the records, so it needs little memory apart from the new batch.
func (b Batch) FilterRecords(keep func(index int32) bool, deleteHorizonMs int64) (Batch, error) {
	attrs := b.Attributes() & (attrCodec | attrLogAppendTime | attrTransactional | attrControl | attrDeleteHorizon)
	base := b.BaseTimestamp()
	if deleteHorizonMs != NoTimestamp {
		attrs |= attrDeleteHorizon
		base = deleteHorizonMs
	}
	count, newest := int32(0), int64(NoTimestamp)
	out := boundedWriter{b: append(make([]byte, 0, len(b)), b[:HeaderLen]...), max: math.MaxInt32}
	err := recompressRecords(&out, b.Codec(), codec.DefaultLevel, b, func(index int32, rec *timestampAndOffsetDeltas) bool {
		if !keep(index) {
			return false
		}
		ts := b.recordTimestamp(rec.timestampDelta)
		if count == 0 && attrs&attrDeleteHorizon == 0 {
			base = ts
		}
		count++
		newest = max(newest, ts)
		rec.timestampDelta = ts - base
		return true
	})
	if err != nil {
		return nil, newCorruptRecordError(b, 0, err)
	}
	binary.BigEndian.PutUint32(out.b[atCount:], uint32(count))
	return finalizeHeader(out.b, attrs, base, newest), nil
}

// Tail returns a new batch that begins at offset, which must lie within b, and has the records of b from there on. It encodes
// them again, so the result has no varint with excess bits. maxRecordBytes is as in [Batch.Records].
func (b Batch) Tail(offset, maxRecordBytes int64) (Batch, error) {
	out := boundedWriter{b: append(make([]byte, 0, len(b)), b[:HeaderLen]...), max: math.MaxInt32}
	zw, err := codec.NewWriter(&out, b.Codec(), codec.DefaultLevel)
	if err != nil {
		return nil, err
	}
	it := b.Records(maxRecordBytes)
	defer it.Close()
	var scratch []byte
	count, newest := uint32(0), int64(NoTimestamp)
	for err == nil && it.Next() {
		if r := *it.Record(); it.Offset() >= offset {
			r.OffsetDelta, count, newest = int32(it.Offset()-offset), count+1, max(newest, it.Timestamp())
			scratch = r.appendTo(scratch[:0])
			_, err = zw.Write(scratch)
		}
	}
	if err := errors.Join(err, it.Err(), zw.Close()); err != nil {
		return nil, err
	}
	Batch(out.b).SetBaseOffset(offset)
	binary.BigEndian.PutUint32(out.b[atLastOffsetDelta:], uint32(b.LastOffset()-offset))
	binary.BigEndian.PutUint32(out.b[atCount:], count)
	return finalizeHeader(out.b, b.Attributes(), b.BaseTimestamp(), newest), nil
}

// finalizeHeader writes the header fields that depend on the records, and the CRC.
func finalizeHeader(b Batch, attrs int16, base, newest int64) Batch {
	b.setAttributes(attrs)
	binary.BigEndian.PutUint64(b[atBaseTimestamp:], uint64(base))
	binary.BigEndian.PutUint64(b[atMaxTimestamp:], uint64(newest))
	b.setLength()
	b.UpdateCRC()
	return b
}

// timestampAndOffsetDeltas holds the leading fields of a record, which are relative to the batch's base
// timestamp and base offset.
type timestampAndOffsetDeltas struct {
	timestampDelta int64
	offsetDelta    int32
}

// recompressRecords compresses the records of b into dst. The edit callback may change each record's
// timestamp and offset deltas, or return false to drop the record.
func recompressRecords(dst io.Writer, c codec.Codec, level int, b Batch, edit func(index int32, rec *timestampAndOffsetDeltas) bool) error {
	win, err := openDecompressingReader(b)
	if err != nil {
		return err
	}
	defer win.close()
	zw, err := codec.NewWriter(dst, c, level)
	if err != nil {
		return err
	}
	var scratch []byte
	for index := int32(0); index < b.RecordCount() && err == nil; index++ {
		scratch, err = win.copyRecord(zw, scratch, func(rec *timestampAndOffsetDeltas) bool { return edit(index, rec) })
	}
	return errors.Join(err, zw.Close())
}

// copyRecord reads one record and writes it to dst. The callback may change the record's timestamp
// and offset deltas, or return false to drop the record. copyRecord returns the scratch buffer for
// reuse.
func (w *decompressingReader) copyRecord(dst io.Writer, scratch []byte, edit func(*timestampAndOffsetDeltas) bool) ([]byte, error) {
	size, ok := w.readVarint32()
	end := w.consumed + int64(size)
	ok = ok && w.skip(1) // Skip the unused record attributes.
	timestampDelta, okTimestamp := w.readVarint64()
	offsetDelta, okOffset := w.readVarint32()
	rest := end - w.consumed
	if !ok || !okTimestamp || !okOffset || rest < 0 {
		return scratch, w.preferReadError(errRecordIncomplete)
	}
	rec := timestampAndOffsetDeltas{timestampDelta, offsetDelta}
	if !edit(&rec) {
		if !w.skip(rest) {
			return scratch, w.preferReadError(errRecordIncomplete)
		}
		return scratch, nil
	}
	length := 1 + int64(kbin.VarlongLen(rec.timestampDelta)+kbin.VarlongLen(int64(rec.offsetDelta))) + rest
	if length > math.MaxInt32 {
		return scratch, errRecordLength
	}
	scratch = append(binary.AppendVarint(scratch[:0], length), 0)
	scratch = binary.AppendVarint(scratch, rec.timestampDelta)
	scratch = binary.AppendVarint(scratch, int64(rec.offsetDelta))
	if rest <= int64(len(w.buf)) && w.fillBuffer(int(rest)) {
		// If the whole record is buffered, write it in one call, because many short writes
		// slow down the compressor.
		scratch = append(scratch, w.unreadBytes()[:rest]...)
		w.consumeBufferedBytes(int(rest))
		rest = 0
	}
	if _, err := dst.Write(scratch); err != nil {
		return scratch, err
	}
	if !w.copyTo(dst, rest) {
		return scratch, w.preferReadError(errRecordIncomplete)
	}
	return scratch, nil
}

// setLength sets the header's length field to the batch's final length.
func (b Batch) setLength() {
	binary.BigEndian.PutUint32(b[atLength:], uint32(len(b)-lengthOverhead))
}

// boundedWriter is a writer that appends to b, up to max bytes. Zero means no bound.
type boundedWriter struct {
	b    []byte
	size int // Length of b including the last write, even if it was rejected.
	max  int
}

func (w *boundedWriter) Write(p []byte) (int, error) {
	w.size = len(w.b) + len(p)
	if w.max > 0 && w.size > w.max {
		return 0, errFull
	}
	w.b = append(w.b, p...)
	return len(p), nil
}
