package protocol

import (
	"encoding/binary"
	"errors"
	"io"
	"math/bits"
)

// sizeBytes is the length of a frame's size field.
const sizeBytes = 4

// freeBytes is the buffer size that every connection may use without reserving memory. A FrameReader
// allocates at most this much for a frame before the frame's data arrives. The size is large enough
// to receive a typical Produce request in one read.
const freeBytes = 64 << 10

// aheadBytes is how many extra bytes a FrameReader may read from the connection when Peek asks for
// more than SmallBuffer bytes. The extra bytes are enough to hold the fields between two batches of a
// Produce request. The value is small because the FrameReader must later copy the extra bytes to the
// start of its buffer.
const aheadBytes = 64

// ErrFrameEnd reports that the frame has fewer bytes than requested.
var ErrFrameEnd = errors.New("the request has fewer bytes than its fields need")

// FrameReader reads request frames from a connection. NextFrame starts the next frame, Peek waits for
// some or all bytes of that frame, and Skip consumes them.
//
// While the client sends nothing, the FrameReader holds no pooled buffer. It reads the first bytes of
// a frame into its own array of at most 4 KiB, and only then takes a buffer from the pool. The buffer
// may grow to 64 KiB at once. Beyond 64 KiB, it grows only when it is full, and then by a factor of
// four, unless the ReserveMemoryFunc grants more. So a client cannot force a large allocation just by
// announcing a large frame.
//
// Only one goroutine at a time may use a FrameReader.
type FrameReader struct {
	src     io.Reader
	pool    *BufferPool
	reserve ReserveMemoryFunc
	small   [512]byte // Large enough for most requests without records.
	first   []byte    // Buffer for a frame's first read: f.small, or a larger one from growInitialReadBuffer.

	buf  *PooledBuffer // From the pool; nil while nothing is buffered.
	r, w int           // buf.B[r:w] is buffered and not consumed.
	left int           // Bytes of the current frame that are not consumed.
	err  error         // Read error from src; returned once the buffered bytes are consumed.
}

// ReserveMemoryFunc is a callback that accounts for buffer memory beyond the first 64 KiB (freeBytes). A
// FrameReader calls it before its buffer grows. It needs step bytes to read on, and whole bytes to finish
// the current Peek. The callback returns one of the two, which replaces the earlier reservation. It may
// block or return an error, which Peek then returns. A call with two zeros releases the memory.
//
// After a grant of whole, the FrameReader releases the memory before it asks again, provided that its
// caller has discarded the peeked bytes.
type ReserveMemoryFunc func(step, whole int) (granted int, err error)

// NewFrameReader returns a FrameReader of the frames in src, with buffers from pool. If reserve is nil,
// buffer memory is not limited.
func NewFrameReader(src io.Reader, pool *BufferPool, reserve ReserveMemoryFunc) *FrameReader {
	if reserve == nil {
		reserve = func(step, _ int) (int, error) { return step, nil }
	}
	f := &FrameReader{src: src, pool: pool, reserve: reserve}
	f.first = f.small[:]
	return f
}

// Buffered returns the number of bytes that have arrived and are not consumed.
func (f *FrameReader) Buffered() int { return f.w - f.r }

// HasCompleteFrame reports whether a whole frame is buffered, so that NextFrame and Peek do not block.
func (f *FrameReader) HasCompleteFrame() bool {
	return f.Buffered() >= sizeBytes && int64(f.Buffered()-sizeBytes) >= f.peekFrameSize()
}

// NextFrame waits for the next frame and returns its API key. It first skips any unread part of
// the previous frame. The size limit depends on whether the client is authenticated.
//
// The error is io.EOF at the end of the stream, or io.ErrUnexpectedEOF if the stream ends
// inside a frame.
func (f *FrameReader) NextFrame(l FrameSizeLimits, authenticated bool) (key int16, err error) {
	if err := f.SkipFrame(); err != nil {
		return 0, err
	}
	f.ReleaseBuffer()
	if err := f.waitUntilBuffered(sizeBytes); err != nil {
		return 0, err
	}
	size := f.peekFrameSize()
	if err := l.CheckOverallLimit(size, authenticated); err != nil {
		return 0, err
	}
	if err := f.waitUntilBuffered(sizeBytes + 2); err != nil {
		return 0, err
	}
	key = int16(binary.BigEndian.Uint16(f.buf.B[f.r+sizeBytes:]))
	if err := l.CheckPerAPILimit(key, size); err != nil {
		return 0, err
	}
	f.r += sizeBytes
	f.left = int(size)
	f.growInitialReadBuffer(sizeBytes + f.left)
	return key, nil
}

// ReadHeaderlessFrame reads a size-prefixed frame of at most maxBytes without a request header: a SASL message.
// The previous frame must have been read completely. The result is valid until the next call on the
// FrameReader.
func (f *FrameReader) ReadHeaderlessFrame(maxBytes int) ([]byte, error) {
	if err := f.waitUntilBuffered(sizeBytes); err != nil {
		return nil, err
	}
	size := f.peekFrameSize()
	if size < 0 || size > int64(maxBytes) {
		return nil, &FrameSizeError{Key: -1, Size: size, Max: int64(maxBytes), BeforeAuthentication: true}
	}
	f.r, f.left = f.r+sizeBytes, int(size)
	frame, err := f.Peek(f.left)
	f.DiscardPeekedBytes(len(frame))
	return frame, err
}

// growInitialReadBuffer grows f.first, the buffer for the first read of each frame, to at least n
// bytes. Later frames of up to n bytes then need one read instead of two. The second read would cost
// about 10% of the processing time of a small request. The function does nothing if n exceeds
// SmallBuffer, because such frames need several reads anyway.
func (f *FrameReader) growInitialReadBuffer(n int) {
	if len(f.first) < n && n <= SmallBuffer {
		f.first = make([]byte, 1<<bits.Len(uint(n-1)))
	}
}

// RemainingFrameBytes returns the number of bytes of the frame that are not consumed.
func (f *FrameReader) RemainingFrameBytes() int { return f.left }

// Peek waits for the next n bytes of the frame and returns them without consuming them.
// They are valid until the next Peek. If the frame has fewer bytes, the error is
// ErrFrameEnd.
func (f *FrameReader) Peek(n int) ([]byte, error) {
	if n < 0 || n > f.left {
		return nil, ErrFrameEnd
	}
	if err := f.waitUntilBuffered(n); err != nil {
		if errors.Is(err, io.EOF) && f.left > 0 {
			err = io.ErrUnexpectedEOF
		}
		return nil, err
	}
	if n == 0 {
		return nil, nil
	}
	return f.buf.B[f.r : f.r+n : f.r+n], nil
}

// DiscardPeekedBytes consumes n bytes that Peek has returned.
func (f *FrameReader) DiscardPeekedBytes(n int) {
	if n > f.left || n > f.Buffered() {
		panic("BUG: protocol: bytes were skipped that have not arrived")
	}
	f.r += n
	f.left -= n
}

// SkipFrame reads and discards the rest of the frame.
func (f *FrameReader) SkipFrame() error {
	for f.left > 0 {
		n := min(f.left, freeBytes/2)
		if _, err := f.Peek(n); err != nil {
			return err
		}
		f.DiscardPeekedBytes(n)
	}
	return nil
}

// ReleaseBuffer returns the buffer to the pool if all its bytes are consumed. Slices returned by
// Peek then become invalid. NextFrame also calls ReleaseBuffer, but a caller may call it earlier to
// free the buffer before doing other work.
func (f *FrameReader) ReleaseBuffer() {
	if f.buf != nil && f.r == f.w {
		f.Close()
	}
}

// Close returns the buffer to the pool and discards its content.
func (f *FrameReader) Close() {
	if f.buf == nil {
		return
	}
	f.replaceBuffer(nil)
	f.r, f.w, f.left = 0, 0, 0
}

// Shrink releases the reserved memory, and keeps the buffered bytes in a buffer that needs none. It does
// nothing if they do not fit. Slices returned by Peek become invalid.
func (f *FrameReader) Shrink() {
	if f.buf != nil && len(f.buf.B) > freeBytes && f.Buffered() <= freeBytes {
		f.replaceBuffer(f.pool.Get(freeBytes))
	}
}

// replaceBuffer moves the buffered bytes to b, which may be nil. If b needs no reservation, it releases the old one.
func (f *FrameReader) replaceBuffer(b *PooledBuffer) {
	releases := len(f.buf.B) > freeBytes
	if b != nil {
		f.r, f.w = 0, copy(b.B, f.buf.B[f.r:f.w])
		releases = releases && len(b.B) <= freeBytes
	}
	f.pool.Put(f.buf)
	if f.buf = b; releases {
		_, _ = f.reserve(0, 0) // Releasing memory cannot fail.
	}
}

// PushBackByte makes b the next byte that the FrameReader returns. Use it for a byte that the caller
// read directly from the connection. The FrameReader's buffer must be empty.
func (f *FrameReader) PushBackByte(b byte) {
	f.ReleaseBuffer()
	if f.buf != nil {
		panic("BUG: protocol: a byte read past buffered ones")
	}
	f.buf = f.pool.Get(SmallBuffer)
	f.buf.B[0] = b
	f.r, f.w = 0, 1
}

func (f *FrameReader) peekFrameSize() int64 {
	return int64(int32(binary.BigEndian.Uint32(f.buf.B[f.r:])))
}

// waitUntilBuffered waits until n bytes are buffered.
func (f *FrameReader) waitUntilBuffered(n int) error {
	if f.buf != nil && n > len(f.buf.B) {
		f.Shrink() // The reader may have to wait for a larger buffer, and must not hold the old one meanwhile.
	}
	for f.Buffered() < n {
		if err := f.fillBuffer(n); err != nil {
			if errors.Is(err, io.EOF) && f.Buffered() > 0 {
				return io.ErrUnexpectedEOF
			}
			return err
		}
	}
	return nil
}

// fillBuffer reads more input into the buffer. The caller needs n bytes, but one call may read fewer.
func (f *FrameReader) fillBuffer(n int) error {
	if f.err != nil {
		return f.err
	}
	if f.buf == nil {
		got, err := f.src.Read(f.first)
		if got > 0 {
			f.buf = f.pool.Get(SmallBuffer)
			f.r, f.w = 0, copy(f.buf.B, f.first[:got])
		}
		return f.handleReadError(got, err)
	}
	if f.r == f.w {
		f.r, f.w = 0, 0 // Reuse the start of the buffer, which is in the CPU cache.
	}
	if err := f.compactOrGrowBuffer(n); err != nil {
		return err
	}
	// If the caller needs many bytes, read at most aheadBytes more than it needs, because the extra
	// bytes must later be copied to the start of the buffer. Otherwise read no more than Shrink can keep.
	most := freeBytes
	if n > SmallBuffer {
		most = n + aheadBytes
	}
	got, err := f.src.Read(f.buf.B[f.w:min(f.r+most, len(f.buf.B))])
	f.w += got
	return f.handleReadError(got, err)
}

// handleReadError returns the error to report for a Read from the connection. If the Read returned
// both data and io.EOF, it returns nil and saves io.EOF for the next read.
func (f *FrameReader) handleReadError(got int, err error) error {
	if got == 0 {
		if err == nil {
			err = io.ErrNoProgress
		}
		return err
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	f.err = err
	return nil
}

// compactOrGrowBuffer compacts or grows the buffer so that at least one more byte can be read into it. n
// is the total number of unconsumed bytes that the caller needs.
func (f *FrameReader) compactOrGrowBuffer(n int) error {
	switch {
	case f.r+n <= len(f.buf.B):
	case n <= len(f.buf.B):
		f.w = copy(f.buf.B, f.buf.B[f.r:f.w])
		f.r = 0
	case f.w == len(f.buf.B) || len(f.buf.B) < freeBytes:
		return f.growBuffer(min(n, max(freeBytes, len(f.buf.B)<<classStep)), n)
	}
	return nil
}

// growBuffer replaces the buffer with one of at least step bytes, on the way to one of whole bytes.
func (f *FrameReader) growBuffer(step, whole int) error {
	if step > freeBytes {
		granted, err := f.reserve(bufferSize(step)-freeBytes, bufferSize(whole)-freeBytes)
		if err != nil {
			return err
		}
		step = freeBytes + granted
	}
	f.replaceBuffer(f.pool.Get(step))
	return nil
}
