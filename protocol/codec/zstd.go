package codec

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"
)

const (
	zstdMagic = 0xFD2FB528
	// zstdSingleSegment is a flag in the frame header. If it is set, the window size equals
	// the content size, and the header has no window descriptor byte.
	zstdSingleSegment = 1 << 5

	// zstdWindowBytes is the initial limit on a decoder's window size; see limitWindowSize. The
	// library allocates the window before it decodes any data, so this limit bounds the memory
	// that a malicious frame can claim.
	zstdWindowBytes = 8 << 20
	// zstdWindowByte is the window descriptor byte of a zstd frame header for an 8 MiB window, which
	// is 2^(10+13) bytes.
	zstdWindowByte = 13 << 3
	// zstdLongestWindowBytes is the largest window that a frame may request. libzstd, and
	// so every Java consumer, rejects larger ones.
	zstdLongestWindowBytes = 128 << 20
	// zstdBlockBytes is the largest decompressed block.
	zstdBlockBytes = 128 << 10
	// zstdKeepWindowBytes is the largest window that a decoder may have and still be returned
	// to the pool. Compression levels up to 9 do not need a larger window.
	zstdKeepWindowBytes = 4 << 20
)

// zstdDecoder reads zstd frames one after another.
type zstdDecoder struct {
	head [6]byte            // The first frame's header, rewritten with a smaller window size.
	at   int                // Number of bytes of head already read.
	in   passthroughDecoder // The rest of the input.

	zr    *zstd.Decoder
	large bool // The window is too large to pool this decoder.

	narrowed []byte        // The original input if limitWindowSize reduced its window, else nil.
	read     int64         // Bytes that Read returned.
	wide     *zstd.Decoder // Full-window decoder; replaces zr if the reduced window is too small.
}

// zstdWide ensures that only one decoder at a time has a window larger than zstdWindowBytes.
// This limits the total memory of such windows to zstdLongestWindowBytes.
var zstdWide sync.Mutex

func newZstdDecoder() *zstdDecoder { return &zstdDecoder{zr: newZstdReader(zstdWindowBytes)} }

func newZstdReader(maxWindowBytes uint64) *zstd.Decoder {
	zr, err := zstd.NewReader(nil,
		zstd.WithDecoderConcurrency(1), // No goroutines.
		zstd.WithDecoderLowmem(true),
		zstd.WithDecoderMaxWindow(maxWindowBytes),
		zstd.WithDecodeBuffersBelow(0), // Always stream, even for small inputs.
	)
	if err != nil {
		panic("BUG: " + err.Error())
	}
	return zr
}

func (d *zstdDecoder) reset(src []byte) error {
	d.at, d.large = len(d.head), false
	d.in.rest, d.narrowed, d.read = src, nil, 0
	var h zstd.Header
	if err := h.Decode(src); err != nil {
		return err
	}
	if !h.Skippable {
		if err := d.limitWindowSize(src, h); err != nil {
			return err
		}
	}
	return d.zr.Reset(zstdInputReader{d})
}

// limitWindowSize reduces the window size in the frame header to zstdWindowBytes if it is larger.
// High compression levels request up to 128 MiB even for small inputs, but the window only has
// to cover the longest back-reference. If a back-reference exceeds zstdWindowBytes, Read
// restarts with the full window.
func (d *zstdDecoder) limitWindowSize(src []byte, h zstd.Header) error {
	window := h.WindowSize
	if h.SingleSegment {
		window = h.FrameContentSize
	}
	d.large = window > zstdKeepWindowBytes
	if window <= zstdWindowBytes {
		return nil
	}
	if window > zstdLongestWindowBytes {
		return fmt.Errorf("%w: window of %d bytes, at most %d are supported", ErrCorrupt, window, zstdLongestWindowBytes)
	}
	// Clear the zstd single-segment flag, because only a header without it can specify a window size.
	// This does not change the length of the content size field, because the content here always has
	// at least 256 bytes.
	binary.LittleEndian.PutUint32(d.head[:], zstdMagic)
	d.head[4] = src[4] &^ zstdSingleSegment
	d.head[5] = zstdWindowByte
	d.at, d.narrowed = 0, src
	d.in.rest = src[6:]
	if h.SingleSegment {
		d.in.rest = src[5:]
	}
	return nil
}

func (d *zstdDecoder) Read(p []byte) (int, error) {
	if d.wide != nil {
		return d.wide.Read(p)
	}
	n, err := d.zr.Read(p)
	d.read += int64(n)
	if err == nil || errors.Is(err, io.EOF) || d.narrowed == nil || d.read < zstdWindowBytes-zstdBlockBytes {
		return n, err // The reduced window has not caused an error.
	}
	if n > 0 {
		return n, nil // The next call gets the error again.
	}
	if err := d.restartWithFullWindow(); err != nil {
		return 0, err
	}
	return d.wide.Read(p)
}

// restartWithFullWindow restarts decompression with the window size that the frame requests,
// and skips the output that Read has already returned.
func (d *zstdDecoder) restartWithFullWindow() error {
	wide := newZstdReader(zstdLongestWindowBytes)
	zstdWide.Lock()
	d.wide = wide
	if err := d.wide.Reset(&passthroughDecoder{d.narrowed}); err != nil {
		return err
	}
	_, err := io.CopyN(io.Discard, struct{ io.Reader }{d.wide}, d.read)
	return err
}

func (d *zstdDecoder) release() bool {
	if d.wide != nil {
		d.wide.Close()
		d.wide = nil
		zstdWide.Unlock()
	}
	d.in.rest, d.narrowed = nil, nil
	if d.large || isInSynctestBubble() || d.zr.Reset(nil) != nil {
		d.zr.Close()
		return false
	}
	return true
}

// zstdInputReader feeds the zstd library: first the rewritten frame header, if there is one, then
// the rest of the input.
type zstdInputReader struct{ *zstdDecoder }

func (in zstdInputReader) Read(p []byte) (int, error) {
	if in.at < len(in.head) {
		n := copy(p, in.head[in.at:])
		in.at += n
		return n, nil
	}
	return in.in.Read(p)
}

func newZstdEncoder(level zstd.EncoderLevel) encoder {
	zw, err := zstd.NewWriter(nil,
		zstd.WithEncoderLevel(level),
		zstd.WithEncoderConcurrency(1),
		zstd.WithLowerEncoderMem(true),
		zstd.WithWindowSize(1<<20), // Few batches exceed 1 MiB, and a larger window costs readers memory.
		zstd.WithZeroFrames(true),  // Write a frame also for an empty input.
	)
	if err != nil {
		panic("BUG: " + err.Error())
	}
	return zw
}

// toZstdLibraryLevel converts compression.zstd.level (-131072 to 22) to one of the library's four
// levels.
func toZstdLibraryLevel(level int) zstd.EncoderLevel {
	if level == DefaultLevel {
		level = 3
	}
	return zstd.EncoderLevelFromZstd(level)
}

// isInSynctestBubble reports whether the caller runs in a testing/synctest bubble, whose clock starts in
// the year 2000. Users run the broker there with package brokertest. The zstd library uses channels,
// and the process crashes if a pool passes a channel from one bubble to another.
func isInSynctestBubble() bool { return time.Now().UTC().Year() < 2020 }
