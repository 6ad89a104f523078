package batch

import (
	"errors"
	"io"
	"sync"

	"github.com/moldau-broker/moldau/protocol/codec"
)

// windowBytes is the size of a new window. Records that fit are checked in place.
const windowBytes = 32 << 10

// windowKeepBytes is the size of the largest window that is kept for the next batch.
const windowKeepBytes = 256 << 10

var windows = sync.Pool{New: func() any { return &window{buf: make([]byte, windowBytes)} }}

// window is the part of a batch's records that is in memory: buf[pos:end] is
// decompressed and not yet consumed.
type window struct {
	buf      []byte
	pos, end int
	consumed int64         // Bytes before pos, since the beginning of the records.
	src      io.ReadCloser // The decompressor; nil if buf is the batch's own payload.
	err      error         // Why there is nothing after buf[:end]; io.EOF at the end.
}

// openWindow starts to read the records of b. Records that are not compressed are
// read in place.
func openWindow(b Batch) (*window, error) {
	if b.Codec() == codec.None {
		return &window{buf: b.Payload(), end: len(b.Payload()), err: io.EOF}, nil
	}
	src, err := codec.Open(b.Codec(), b.Payload())
	if err != nil {
		return nil, err
	}
	w := windows.Get().(*window)
	w.pos, w.end, w.consumed, w.src, w.err = 0, 0, 0, src, nil
	return w, nil
}

func (w *window) close() {
	if w.src == nil {
		return
	}
	_ = w.src.Close() // Close cannot fail.
	w.src = nil
	if len(w.buf) <= windowKeepBytes {
		windows.Put(w)
	}
}

// unread returns the decompressed bytes that are not consumed.
func (w *window) unread() []byte { return w.buf[w.pos:w.end] }

// advance consumes n bytes of unread.
func (w *window) advance(n int) {
	w.pos += n
	w.consumed += int64(n)
}

// fill decompresses until n bytes are unread, and reports whether there are as many. n
// must be at most len(w.buf).
func (w *window) fill(n int) bool {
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

// grow is fill for any n. The buffer doubles only when it is full, so a wrong length
// field costs at most twice the memory of the existing bytes.
func (w *window) grow(n int) bool {
	for !w.fill(min(n, len(w.buf))) || n > len(w.buf) {
		if w.err != nil {
			return false
		}
		buf := make([]byte, min(2*len(w.buf), n))
		w.end = copy(buf, w.unread())
		w.buf, w.pos = buf, 0
	}
	return true
}

// varint32 consumes a 32-bit number; false if there is no valid one.
func (w *window) varint32() (int32, bool) {
	w.fill(maxVarint32Len)
	v, n := varint32(w.unread())
	w.advance(n)
	return v, n > 0
}

// varint64 consumes a 64-bit number; false if there is no valid one.
func (w *window) varint64() (int64, bool) {
	w.fill(maxVarint64Len)
	v, n := varint64(w.unread())
	w.advance(n)
	return v, n > 0
}

// skip consumes n bytes, however many; none if n is negative.
func (w *window) skip(n int64) bool { return w.copyTo(nil, n) }

// copyTo consumes n bytes as skip does and writes them to dst, unless dst is nil. An
// error of dst is reported by failure.
func (w *window) copyTo(dst io.Writer, n int64) bool {
	for n > 0 {
		if !w.fill(1) {
			return false
		}
		part := w.unread()
		part = part[:min(n, int64(len(part)))]
		if dst != nil {
			if _, err := dst.Write(part); err != nil {
				w.err = err
				return false
			}
		}
		w.advance(len(part))
		n -= int64(len(part))
	}
	return true
}

// failure returns the error of the decompressor if there is one, else cut.
func (w *window) failure(cut error) error {
	if w.err != nil && !errors.Is(w.err, io.EOF) {
		return w.err
	}
	return cut
}

// atEnd returns nil if no bytes are left and the decompressor reports no error.
func (w *window) atEnd() error {
	if w.fill(1) {
		return errRecordsRemain
	}
	return w.failure(nil)
}

// scan consumes one record of at most maxBytes bytes, without its length, and checks
// it like scanRecord.
func (w *window) scan(maxBytes int64) (scannedRecord, error) {
	if s, n := scanShort(w.unread()); n > 0 && int64(n) <= maxBytes {
		w.advance(n)
		return s, nil
	}
	size, ok := w.varint32()
	if !ok || size < 0 {
		return scannedRecord{}, w.failure(errRecordCut)
	}
	if int64(size) > maxBytes {
		return scannedRecord{}, &recordSizeError{int64(size), maxBytes}
	}
	if int(size) > len(w.buf) {
		s, _, err := w.scanLarge(int64(size), nil)
		return s, err
	}
	if !w.fill(int(size)) {
		return scannedRecord{}, w.failure(errRecordCut)
	}
	s, err := scanRecord(w.unread()[:size])
	w.advance(int(size))
	return s, err
}

// scanWithKey is scan without a size limit. It writes the record's key to key and
// reports whether the record has a value.
func (w *window) scanWithKey(key io.Writer) (s scannedRecord, hasValue bool, err error) {
	size, ok := w.varint32()
	if !ok || size < 0 {
		return s, false, w.failure(errRecordCut)
	}
	if int(size) > len(w.buf) {
		return w.scanLarge(int64(size), key)
	}
	if !w.fill(int(size)) {
		return s, false, w.failure(errRecordCut)
	}
	body := w.unread()[:size]
	w.advance(int(size))
	if s, err = scanRecord(body); err != nil {
		return s, false, err
	}
	c := cursor{p: body[1:]}
	c.varint64()
	c.varint32()
	if _, err := key.Write(c.bytes(c.varint32())); err != nil {
		return s, false, err
	}
	return s, c.varint32() >= 0, nil
}

// scanLarge scans a record of size bytes that does not fit the window, field by field.
// It writes the record's key to key, unless that is nil.
func (w *window) scanLarge(size int64, key io.Writer) (s scannedRecord, hasValue bool, err error) {
	end := w.consumed + size
	s, hasValue, err = w.scanFields(end, key)
	if err != nil && w.consumed < end && !w.fill(1) {
		err = errRecordCut // The data ended before the record.
	}
	if err != nil {
		err = w.failure(err)
	}
	return s, hasValue, err
}

// scanFields scans the fields of a record that ends at end.
func (w *window) scanFields(end int64, key io.Writer) (s scannedRecord, hasValue bool, err error) {
	var ok [5]bool
	var valueLen, headers int32
	ok[0] = w.skip(1)
	s.timestampDelta, ok[1] = w.varint64()
	s.offsetDelta, ok[2] = w.varint32()
	s.keyLen, ok[3] = w.varint32()
	if ok[0] && ok[1] && ok[2] && ok[3] && w.consumed+int64(s.keyLen) <= end && w.copyTo(key, int64(s.keyLen)) {
		valueLen, ok[4] = w.varint32()
	}
	if !ok[4] || !w.skipIn(valueLen, end) {
		return s, false, errRecordFields
	}
	headers, okHeaders := w.varint32()
	if !okHeaders || w.consumed > end {
		return s, false, errRecordFields
	}
	if headers < 0 || int64(headers) > end-w.consumed {
		return s, false, errHeaderCount
	}
	for range headers {
		if err := w.scanHeader(end); err != nil {
			return s, false, err
		}
	}
	if w.consumed != end {
		return s, false, errRecordLength
	}
	return s, valueLen >= 0, nil
}

// scanHeader consumes one record header in a record that ends at end.
func (w *window) scanHeader(end int64) error {
	keyLen, ok := w.varint32()
	if ok && keyLen < 0 {
		return errHeaderKey
	}
	if !ok || !w.skipIn(keyLen, end) {
		return errRecordFields
	}
	valueLen, ok := w.varint32()
	if !ok || !w.skipIn(valueLen, end) {
		return errRecordFields
	}
	return nil
}

// skipIn skips n bytes if they are within the record, which ends at end.
func (w *window) skipIn(n int32, end int64) bool {
	return w.consumed+int64(n) <= end && w.skip(int64(n))
}
