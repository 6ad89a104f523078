package codec

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/klauspost/compress/zstd"
)

const (
	zstdMagic = 0xFD2FB528
	// zstdSingleSegment is a flag in the frame header. If set, the whole content is the
	// window, and there is no window byte.
	zstdSingleSegment = 1 << 5

	// zstdWindowBytes is the largest window that a decoder gets at first; see limitWindow. The
	// library allocates the frame's window before the first byte, so this bounds the memory
	// of a hostile frame.
	zstdWindowBytes = 8 << 20
	// zstdWindowByte encodes zstdWindowBytes in a frame header: 2^(10+13).
	zstdWindowByte = 13 << 3
	// zstdLongestWindowBytes is the largest window that a frame may request. libzstd, and
	// so every Java consumer, rejects larger ones.
	zstdLongestWindowBytes = 128 << 20
	// zstdBlockBytes is the largest decompressed block.
	zstdBlockBytes = 128 << 10
	// zstdKeepWindowBytes is the largest window of a decoder that is kept when idle.
	// Levels up to 9 do not need more.
	zstdKeepWindowBytes = 4 << 20
)

// zstdDecoder reads zstd frames one after another.
type zstdDecoder struct {
	head [6]byte             // The first frame's header, with a smaller window.
	at   int                 // Bytes of head that are read.
	in   uncompressedDecoder // The rest of the input.

	zr    *zstd.Decoder
	large bool // The window is too large for the pool.

	narrowed []byte        // The input, if its window was made smaller.
	read     int64         // Bytes that Read returned.
	wide     *zstd.Decoder // Replaces zr if the smaller window is not enough.
}

// zstdWide is held while a decoder has a window larger than zstdWindowBytes. So all of
// them together take no more than zstdLongestWindowBytes.
var zstdWide sync.Mutex

func newZstdDecoder() *zstdDecoder { return &zstdDecoder{zr: newZstdReader(zstdWindowBytes)} }

func newZstdReader(maxWindowBytes uint64) *zstd.Decoder {
	zr, err := zstd.NewReader(nil,
		zstd.WithDecoderConcurrency(1), // No goroutines.
		zstd.WithDecoderLowmem(true),
		zstd.WithDecoderMaxWindow(maxWindowBytes),
		zstd.WithDecodeBuffersBelow(0), // Never all at once.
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
		if err := d.limitWindow(src, h); err != nil {
			return err
		}
	}
	return d.zr.Reset(zstdInput{d})
}

// limitWindow replaces a window larger than zstdWindowBytes in the frame's header. High
// compression levels request up to 128 MiB even for small inputs, but only the part of
// the window that matches refer to is needed. If a match is further back than
// zstdWindowBytes, Read starts again with the whole window.
func (d *zstdDecoder) limitWindow(src []byte, h zstd.Header) error {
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
	// If the single-segment flag is cleared, a window byte follows. The content size
	// field keeps its length, except that a one-byte field would disappear; a content
	// that small never gets here.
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
		return n, err // Nothing can be too far back yet.
	}
	if n > 0 {
		return n, nil // The next call gets the error again.
	}
	if err := d.restartWithFullWindow(); err != nil {
		return 0, err
	}
	return d.wide.Read(p)
}

// restartWithFullWindow starts again with the window that the frame asks for, and skips what was read.
func (d *zstdDecoder) restartWithFullWindow() error {
	wide := newZstdReader(zstdLongestWindowBytes)
	zstdWide.Lock()
	d.wide = wide
	if err := d.wide.Reset(&uncompressedDecoder{d.narrowed}); err != nil {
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
	if d.large || d.zr.Reset(nil) != nil {
		d.zr.Close()
		return false
	}
	return true
}

// zstdInput is the library's input: the changed header, if there is one, then the rest.
type zstdInput struct{ *zstdDecoder }

func (in zstdInput) Read(p []byte) (int, error) {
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
		zstd.WithWindowSize(1<<20), // Batches are seldom larger, and readers allocate the window.
		zstd.WithZeroFrames(true),  // Write a frame also for an empty input.
	)
	if err != nil {
		panic("BUG: " + err.Error())
	}
	return zw
}

// zstdLevel converts compression.zstd.level (-131072 to 22) to one of the library's four
// levels.
func zstdLevel(level int) zstd.EncoderLevel {
	if level == DefaultLevel {
		level = 3
	}
	return zstd.EncoderLevelFromZstd(level)
}
