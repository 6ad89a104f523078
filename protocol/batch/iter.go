package batch

import (
	"cmp"
	"errors"
	"math"

	"github.com/moldau-broker/moldau/protocol/codec"
)

// RecordIterator iterates over the records of a batch and decompresses them incrementally. Unlike a
// RecordScanner, it holds the whole current record in memory. Only one goroutine may use it. Use it
// like this:
//
//	it := b.Records(maxRecordBytes)
//	defer it.Close()
//	for it.Next() {
//		use(it.Offset(), it.Record())
//	}
//	return it.Err()
type RecordIterator struct {
	batch                      Batch  // Only the batch header.
	flat                       []byte // The unread records of an uncompressed batch.
	win                        *decompressingReader
	left                       int32 // The number of unread records.
	maxRecordBytes             int64 // Size limit for one record of a compressed batch.
	passOversized, isOversized bool
	keepHeader                 func(RecordHeader) bool
	rec                        Record
	err                        error
}

// Records returns an iterator over the records of b, which must be a complete batch.
// RecordIterator.Err reports all errors.
//
// If b is compressed, the iterator fails at a record larger than maxRecordBytes. This limits memory
// use. 0 means no limit. The caller may wait between records, and must bound the number of its iterators; see codec.NewOwnReader.
//
// Like Kafka, the iterator reads as many records as the header declares, and treats any bytes after
// them as corruption. If the header declares 0 records, the iterator reads nothing.
func (b Batch) Records(maxRecordBytes int64) *RecordIterator {
	it := &RecordIterator{batch: b[:HeaderLen], left: b.RecordCount(), maxRecordBytes: cmp.Or(maxRecordBytes, math.MaxInt32)}
	switch {
	case it.left < 0:
		it.setError(errCount)
	case it.left == 0:
	case b.Codec() == codec.None:
		it.flat = b.RawRecords()
	default:
		var err error
		if it.win, err = openWith(codec.NewOwnReader, b); err != nil {
			it.setError(err)
		}
	}
	return it
}

// PassOversizedRecords makes Next go on at a record that exceeds the size limit. Such a record has its offset and timestamp,
// but no key, value or headers.
func (it *RecordIterator) PassOversizedRecords() { it.passOversized = true }

// IsOversized reports whether the current record is one of those.
func (it *RecordIterator) IsOversized() bool { return it.isOversized }

// LimitHeaders makes each record have only its first n headers. Without a limit, the headers of a record can take 24
// times its size.
func (it *RecordIterator) LimitHeaders(n int) {
	it.keepHeader = func(RecordHeader) bool { return len(it.rec.Headers) < n }
}

// Next moves to the next record. It returns false at the end and after an error; see Err.
func (it *RecordIterator) Next() bool {
	if it.left <= 0 || it.err != nil {
		return false
	}
	body, err := it.readRecordBody()
	if it.isOversized = false; err == nil {
		err = it.rec.parse(body, it.keepHeader)
	} else if oversized, ok := errors.AsType[*recordSizeError](err); ok && it.passOversized {
		var s recordDeltasAndKeyLength
		s, _, err = it.win.scanLargeRecord(oversized.size, nil)
		it.rec, it.isOversized = Record{OffsetDelta: s.offsetDelta, TimestampDelta: s.timestampDelta}, true
	}
	it.left--
	if err == nil && it.left == 0 {
		err = it.checkNoTrailingBytes()
	}
	if err != nil {
		it.setError(err)
		return false
	}
	return true
}

// readRecordBody reads the next record's length and bytes.
func (it *RecordIterator) readRecordBody() ([]byte, error) {
	if it.win == nil {
		size, n := decodeVarint32(it.flat)
		if n == 0 || size < 0 || int(size) > len(it.flat)-n {
			return nil, errRecordIncomplete
		}
		body := it.flat[n : n+int(size)]
		it.flat = it.flat[n+int(size):]
		return body, nil
	}
	return it.win.readRecordBody(it.maxRecordBytes)
}

// readRecordBody consumes the next record. The result is valid until the next read.
func (w *decompressingReader) readRecordBody(maxBytes int64) ([]byte, error) {
	size, ok := w.readVarint32()
	if ok && int64(size) > maxBytes {
		return nil, &recordSizeError{int64(size), maxBytes}
	}
	if !ok || size < 0 || !w.growBuffer(int(size)) {
		return nil, w.preferReadError(errRecordIncomplete)
	}
	body := w.unreadBytes()[:size]
	w.consumeBufferedBytes(int(size))
	return body, nil
}

func (it *RecordIterator) checkNoTrailingBytes() error {
	if it.win != nil {
		// Do not refill the buffer here, because that could overwrite the last record, which
		// the caller still needs.
		if it.win.end > it.win.pos {
			return errRecordsRemain
		}
		var one [1]byte
		for it.win.err == nil {
			var n int
			if n, it.win.err = it.win.src.Read(one[:]); n > 0 {
				return errRecordsRemain
			}
		}
		return it.win.preferReadError(nil)
	}
	if len(it.flat) > 0 {
		return errRecordsRemain
	}
	return nil
}

func (it *RecordIterator) setError(err error) { it.err = newCorruptRecordError(it.batch, it.left, err) }

// Record returns the current record. It is valid until the next call of Next or Close.
func (it *RecordIterator) Record() *Record { return &it.rec }

// Offset returns the current record's offset.
func (it *RecordIterator) Offset() int64 { return it.batch.BaseOffset() + int64(it.rec.OffsetDelta) }

// Timestamp returns the current record's timestamp in ms: its create time, or the log append
// time if the batch uses LogAppendTime.
func (it *RecordIterator) Timestamp() int64 { return it.batch.recordTimestamp(it.rec.TimestampDelta) }

// Err returns the *CorruptError that ended the iteration, or nil.
func (it *RecordIterator) Err() error { return it.err }

// Close returns the decompressor to its pool. It may be called more than once. Calling Close
// is optional for an uncompressed batch.
func (it *RecordIterator) Close() {
	if it.win != nil {
		it.win.close()
		it.win = nil
		it.left = 0
	}
}
