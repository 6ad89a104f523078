package batch

import (
	"errors"
	"io"
	"sync"

	"github.com/moldau-broker/moldau/protocol/codec"
)

// windowBytes is the initial size of the buffer for decompressed records. Records that fit
// into it are validated in place.
const windowBytes = 32 << 10

// windowKeepBytes is the size of the largest decompression buffer that is returned to the pool
// for reuse.
const windowKeepBytes = 256 << 10

var windows = sync.Pool{New: func() any { return &decompressingReader{buf: make([]byte, windowBytes)} }}

// decompressingReader is a buffered reader over the decompressed records of a batch. buf[pos:end] is
// decompressed and not yet consumed.
type decompressingReader struct {
	buf      []byte
	pos, end int
	consumed int64         // Total number of decompressed bytes consumed so far.
	src      io.ReadCloser // The decompressor; nil if the batch is not compressed.
	err      error         // Error that ended reading; io.EOF at the normal end.
}

// openDecompressingReader starts to read the records of b. Records that are not compressed are
// read in place. codec.NewReader says what the caller must not do before close.
func openDecompressingReader(b Batch) (*decompressingReader, error) {
	return openWith(codec.NewReader, b)
}

func openWith(open func(codec.Codec, []byte) (io.ReadCloser, error), b Batch) (*decompressingReader, error) {
	if b.Codec() == codec.None {
		return &decompressingReader{buf: b.RawRecords(), end: len(b.RawRecords()), err: io.EOF}, nil
	}
	src, err := open(b.Codec(), b.RawRecords())
	if err != nil {
		return nil, err
	}
	w := windows.Get().(*decompressingReader)
	w.pos, w.end, w.consumed, w.src, w.err = 0, 0, 0, src, nil
	return w, nil
}

func (w *decompressingReader) close() {
	if w.src == nil {
		return
	}
	_ = w.src.Close() // Close cannot fail.
	w.src = nil
	if len(w.buf) <= windowKeepBytes {
		windows.Put(w)
	}
}

// unreadBytes returns the decompressed bytes that are not consumed.
func (w *decompressingReader) unreadBytes() []byte { return w.buf[w.pos:w.end] }

// consumeBufferedBytes consumes n buffered bytes.
func (w *decompressingReader) consumeBufferedBytes(n int) {
	w.pos += n
	w.consumed += int64(n)
}

// fillBuffer decompresses until at least n unread bytes are buffered, and reports whether it
// succeeded. n must be at most len(w.buf).
func (w *decompressingReader) fillBuffer(n int) bool {
	for w.end-w.pos < n && w.err == nil {
		if len(w.buf)-w.pos < n {
			w.end = copy(w.buf, w.buf[w.pos:w.end])
			w.pos = 0
		}
		var m int
		m, w.err = w.src.Read(w.buf[w.end:])
		w.end += m
	}
	return w.end-w.pos >= n
}

// growBuffer decompresses until n unread bytes are buffered, and reports whether it succeeded. It
// doubles the buffer if necessary, but only when the buffer is full. So even if n comes from a wrong
// length field, the buffer grows to at most twice the size of the actual data.
func (w *decompressingReader) growBuffer(n int) bool {
	for !w.fillBuffer(min(n, len(w.buf))) || n > len(w.buf) {
		if w.err != nil {
			return false
		}
		buf := make([]byte, min(2*len(w.buf), n))
		w.end = copy(buf, w.unreadBytes())
		w.buf, w.pos = buf, 0
	}
	return true
}

// readVarint32 reads a signed 32-bit varint. It returns false if the varint is missing or invalid.
func (w *decompressingReader) readVarint32() (int32, bool) {
	w.fillBuffer(maxVarint32Len)
	v, n := decodeVarint32(w.unreadBytes())
	w.consumeBufferedBytes(n)
	return v, n > 0
}

// readVarint64 reads a signed 64-bit varint. It returns false if the varint is missing or invalid.
func (w *decompressingReader) readVarint64() (int64, bool) {
	w.fillBuffer(maxVarint64Len)
	v, n := decodeVarint64(w.unreadBytes())
	w.consumeBufferedBytes(n)
	return v, n > 0
}

// skip discards n bytes, which may be more than the buffer holds. It does nothing if n is
// negative.
func (w *decompressingReader) skip(n int64) bool { return w.copyTo(nil, n) }

// copyTo consumes n bytes and writes them to dst, or discards them if dst is nil. If a write fails,
// it stores the error in w.err and returns false.
func (w *decompressingReader) copyTo(dst io.Writer, n int64) bool {
	for n > 0 {
		if !w.fillBuffer(1) {
			return false
		}
		part := w.unreadBytes()
		part = part[:min(n, int64(len(part)))]
		if dst != nil {
			if _, err := dst.Write(part); err != nil {
				w.err = err
				return false
			}
		}
		w.consumeBufferedBytes(len(part))
		n -= int64(len(part))
	}
	return true
}

// preferReadError returns the error that ended reading, such as a decompression error. If there is
// none, or if it is io.EOF, preferReadError returns its argument.
func (w *decompressingReader) preferReadError(cut error) error {
	if w.err != nil && !errors.Is(w.err, io.EOF) {
		return w.err
	}
	return cut
}

// checkNoTrailingBytes returns nil if no bytes are left and the decompressor reports no error.
func (w *decompressingReader) checkNoTrailingBytes() error {
	if w.fillBuffer(1) {
		return errRecordsRemain
	}
	return w.preferReadError(nil)
}

// scanRecord consumes one record and checks that it is well-formed. maxBytes limits the record's size,
// excluding its length field.
func (w *decompressingReader) scanRecord(maxBytes int64) (recordDeltasAndKeyLength, error) {
	if s, _, n := scanRecordFast(w.unreadBytes()); n > 0 && int64(n) <= maxBytes {
		w.consumeBufferedBytes(n)
		return s, nil
	}
	size, ok := w.readVarint32()
	if !ok || size < 0 {
		return recordDeltasAndKeyLength{}, w.preferReadError(errRecordIncomplete)
	}
	if int64(size) > maxBytes {
		return recordDeltasAndKeyLength{}, &recordSizeError{int64(size), maxBytes}
	}
	if int(size) > len(w.buf) {
		s, _, err := w.scanLargeRecord(int64(size), nil)
		return s, err
	}
	if !w.fillBuffer(int(size)) {
		return recordDeltasAndKeyLength{}, w.preferReadError(errRecordIncomplete)
	}
	s, err := scanRecord(w.unreadBytes()[:size])
	w.consumeBufferedBytes(int(size))
	return s, err
}

// scanRecordAndCopyKey consumes and validates one record of any size. It writes the record's key to the
// given writer, if that is not nil, and reports whether the record has a value.
func (w *decompressingReader) scanRecordAndCopyKey(key io.Writer) (s recordDeltasAndKeyLength, hasValue bool, err error) {
	p := w.unreadBytes()
	if s, k, n := scanRecordFast(p); n > 0 {
		if w.consumeBufferedBytes(n); key != nil && s.keyLen > 0 {
			_, err = key.Write(p[k.keyEnd-s.keyLen : k.keyEnd])
		}
		return s, k.hasValue, err
	}
	size, ok := w.readVarint32()
	if !ok || size < 0 {
		return s, false, w.preferReadError(errRecordIncomplete)
	}
	if int(size) > len(w.buf) {
		return w.scanLargeRecord(int64(size), key)
	}
	if !w.fillBuffer(int(size)) {
		return s, false, w.preferReadError(errRecordIncomplete)
	}
	body := w.unreadBytes()[:size]
	w.consumeBufferedBytes(int(size))
	if s, err = scanRecord(body); err != nil {
		return s, false, err
	}
	c := recordFieldReader{p: body[1:]}
	c.readVarint64()
	c.readVarint32()
	if keyBytes := c.readBytes(c.readVarint32()); key != nil {
		_, err = key.Write(keyBytes)
	}
	return s, c.readVarint32() >= 0, err
}

// scanLargeRecord scans, field by field, a record that is too large for the buffer. It writes the
// record's key to the given writer, if that is not nil.
func (w *decompressingReader) scanLargeRecord(size int64, key io.Writer) (s recordDeltasAndKeyLength, hasValue bool, err error) {
	end := w.consumed + size
	s, hasValue, err = w.scanRecordFields(end, key)
	if err != nil && w.consumed < end && !w.fillBuffer(1) {
		err = errRecordIncomplete // The data ended in the middle of the record.
	}
	if err != nil {
		err = w.preferReadError(err)
	}
	return s, hasValue, err
}

// scanRecordFields scans the fields of one record. end is the record's end position in the
// decompressed stream.
func (w *decompressingReader) scanRecordFields(end int64, key io.Writer) (s recordDeltasAndKeyLength, hasValue bool, err error) {
	var ok [5]bool
	var valueLen, headers int32
	ok[0] = w.skip(1)
	s.timestampDelta, ok[1] = w.readVarint64()
	s.offsetDelta, ok[2] = w.readVarint32()
	s.keyLen, ok[3] = w.readVarint32()
	if ok[0] && ok[1] && ok[2] && ok[3] && w.consumed+int64(s.keyLen) <= end && w.copyTo(key, int64(s.keyLen)) {
		valueLen, ok[4] = w.readVarint32()
	}
	if !ok[4] || !w.skipBytesWithinRecord(valueLen, end) {
		return s, false, errRecordFields
	}
	headers, okHeaders := w.readVarint32()
	if !okHeaders || w.consumed > end {
		return s, false, errRecordFields
	}
	if headers < 0 || int64(headers) > end-w.consumed {
		return s, false, errHeaderCount
	}
	for range headers {
		if err := w.scanRecordHeader(end); err != nil {
			return s, false, err
		}
	}
	if w.consumed != end {
		return s, false, errRecordLength
	}
	return s, valueLen >= 0, nil
}

// scanRecordHeader consumes one record header. end is the record's end position in the decompressed
// stream.
func (w *decompressingReader) scanRecordHeader(end int64) error {
	keyLen, ok := w.readVarint32()
	if ok && keyLen < 0 {
		return errHeaderKey
	}
	if !ok || !w.skipBytesWithinRecord(keyLen, end) {
		return errRecordFields
	}
	valueLen, ok := w.readVarint32()
	if !ok || !w.skipBytesWithinRecord(valueLen, end) {
		return errRecordFields
	}
	return nil
}

// skipBytesWithinRecord skips n bytes. It returns false if they extend past the record's end position.
func (w *decompressingReader) skipBytesWithinRecord(n int32, end int64) bool {
	return w.consumed+int64(n) <= end && w.skip(int64(n))
}
