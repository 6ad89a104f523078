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

	// zstdWindowBytes is the largest window size with which a decoder starts (see limitWindowSize).
	// The zstd library allocates the window before it decodes any data. So this limit bounds the
	// memory that a malicious frame header can make the library allocate.
	zstdWindowBytes = 8 << 20
	// zstdWindowByte is the window descriptor byte that declares an 8 MiB window in a zstd frame
	// header. Its upper five bits hold the exponent 13, and the window has 2^(10+13) bytes.
	zstdWindowByte = 13 << 3
	// zstdLongestWindowBytes is the largest window that a frame may request. Java consumers could not
	// read a frame with a larger window, because they use libzstd, which has the same limit.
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
	isOwn    bool          // wide does not take zstdWide.
}

// zstdWide ensures that only one decoder of NewReader at a time has a window larger than zstdWindowBytes.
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

// limitWindowSize lowers the window size in the frame header to at most zstdWindowBytes, to save
// memory. High compression levels request a window of up to 128 MiB even for small inputs, but
// decoding only needs a window as long as the longest back-reference. If the reduced window turns out
// to be too small, Read restarts with the original window size.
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
	// Write a new frame header with the smaller window size. Clear the single-segment flag, because a
	// header with this flag has no window size field. Clearing the flag would change the length of
	// the content size field only for content below 256 bytes, and this content is larger.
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
	if err := d.retryWithOriginalWindowSize(); err != nil {
		return 0, err
	}
	return d.wide.Read(p)
}

// retryWithOriginalWindowSize restarts decompression with the window size that the frame requests,
// and skips the output that Read has already returned.
func (d *zstdDecoder) retryWithOriginalWindowSize() error {
	wide := newZstdReader(zstdLongestWindowBytes)
	if !d.isOwn {
		zstdWide.Lock()
	}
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
		if d.wide = nil; !d.isOwn {
			zstdWide.Unlock()
		}
	}
	d.in.rest, d.narrowed = nil, nil
	if d.large || isInSynctestBubble() || d.zr.Reset(nil) != nil {
		d.zr.Close()
		return false
	}
	return true
}

// zstdInputReader supplies the compressed input to the zstd library. If limitWindowSize rewrote the
// frame header, it returns the new header instead of the original.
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

// isInSynctestBubble reports whether the caller runs in a testing/synctest bubble. It recognizes a
// bubble by its fake clock, which starts in the year 2000. Users of package brokertest run the broker
// in such bubbles.
//
// Code in a bubble must not return zstd encoders or decoders to a pool. They contain channels, and
// the process crashes if one bubble uses a channel that another bubble created.
func isInSynctestBubble() bool { return time.Now().UTC().Year() < 2020 }
