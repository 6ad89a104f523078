package protocol

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"testing"
	"testing/iotest"

	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// frameOf returns a frame of size bytes, preceded by its size field. The API key is that of Produce,
// so that the largest size limit applies.
func frameOf(size int, fill byte) []byte {
	f := binary.BigEndian.AppendUint32(nil, uint32(size))
	f = append(f, 0, 0)
	return append(f, bytes.Repeat([]byte{fill}, size-2)...)
}

// readWholeFrame reads a whole frame, as a server does. The result is valid until the next use of r.
func readWholeFrame(r *FrameReader, l FrameSizeLimits) ([]byte, error) {
	if _, err := r.NextFrame(l, true); err != nil {
		return nil, err
	}
	frame, err := r.Peek(r.RemainingFrameBytes())
	if err != nil {
		return nil, err
	}
	r.DiscardPeekedBytes(len(frame))
	return frame, nil
}

// TestReaderTakesEveryFrame checks that a FrameReader returns all frames in order, for many frame
// sizes and network read sizes. At the end, it must hold no memory.
func TestReaderTakesEveryFrame(t *testing.T) {
	var pool BufferPool
	limits := FrameSizeLimits{}.WithDefaults()
	rapid.Check(t, func(t *rapid.T) {
		sizes := rapid.SliceOfN(rapid.OneOf(
			rapid.IntRange(MinRequestBytes, 200),
			rapid.SampledFrom([]int{508, 509, 44, 4091, 4092, 4093, 4096, 16<<10 - 4, 16 << 10, 64<<10 - 4, 64 << 10, 64<<10 + 1, 300_000}),
		), 1, 8).Draw(t, "sizes")
		var stream []byte
		for i, n := range sizes {
			stream = append(stream, frameOf(n, byte(i+1))...)
		}
		src := &chunkedReader{rest: stream, next: func() int { return rapid.SampledFrom([]int{1, 3, 511, 512, 513, 5000, 1 << 20}).Draw(t, "chunk") }}
		reserved := 0
		r := NewFrameReader(src, &pool, func(step, _ int) (int, error) { reserved = step; return step, nil })
		for i, n := range sizes {
			frame, err := readWholeFrame(r, limits)
			if err != nil {
				t.Fatalf("frame %d: %v", i, err)
			}
			if want := frameOf(n, byte(i+1))[sizeBytes:]; !bytes.Equal(frame, want) {
				t.Fatalf("frame %d has %d bytes or other content, want %d", i, len(frame), n)
			}
			r.ReleaseBuffer()
		}
		if _, err := readWholeFrame(r, limits); !errors.Is(err, io.EOF) {
			t.Fatalf("after the last frame: %v", err)
		}
		if r.buf != nil {
			t.Fatal("holds a buffer with nothing in it")
		}
		if reserved != 0 {
			t.Fatalf("still has %d bytes reserved", reserved)
		}
	})
}

// TestReaderByPieces reads frames in pieces of random sizes, and leaves some frames unfinished. It
// checks the bytes, and that the buffer size depends on the largest piece and not on the frame size.
func TestReaderByPieces(t *testing.T) {
	var pool BufferPool
	rapid.Check(t, func(t *rapid.T) {
		sizes := rapid.SliceOfN(rapid.SampledFrom([]int{MinRequestBytes, 100, 5000, 100_000, 1_000_000}), 1, 4).Draw(t, "sizes")
		var stream []byte
		for i, n := range sizes {
			stream = append(stream, frameOf(n, byte(i+1))...)
		}
		chunk := rapid.SampledFrom([]int{7_000, 50_000, 1 << 20}).Draw(t, "chunk")
		r := NewFrameReader(&chunkedReader{rest: stream, next: func() int { return chunk }}, &pool, nil)
		largest := 0
		for i, size := range sizes {
			if _, err := r.NextFrame(FrameSizeLimits{}.WithDefaults(), true); err != nil {
				t.Fatalf("frame %d: %v", i, err)
			}
			if r.RemainingFrameBytes() != size {
				t.Fatalf("frame %d has %d bytes, want %d", i, r.RemainingFrameBytes(), size)
			}
			want := frameOf(size, byte(i+1))[sizeBytes:]
			for r.RemainingFrameBytes() > 0 && rapid.IntRange(0, 20).Draw(t, "go on") > 0 {
				n := min(r.RemainingFrameBytes(), rapid.SampledFrom([]int{1, 9, 60, 4096, 30_000, 200_000}).Draw(t, "piece"))
				largest = max(largest, n)
				got, err := r.Peek(n)
				if err != nil || !bytes.Equal(got, want[:n]) {
					t.Fatalf("frame %d: %d bytes, %v", i, len(got), err)
				}
				if held := len(r.buf.B); held > max(freeBytes, 4*largest) {
					t.Fatalf("holds %d bytes for pieces of %d", held, largest)
				}
				skip := rapid.IntRange(0, n).Draw(t, "skip")
				r.DiscardPeekedBytes(skip)
				want = want[skip:]
			}
			if _, err := r.Peek(r.RemainingFrameBytes() + 1); !errors.Is(err, ErrFrameEnd) {
				t.Fatalf("beyond the frame: %v", err)
			}
		}
		if _, err := r.NextFrame(FrameSizeLimits{}.WithDefaults(), true); !errors.Is(err, io.EOF) {
			t.Fatalf("after the last frame: %v", err)
		}
	})
}

// chunkedReader is a reader that returns its bytes in pieces of varying size.
type chunkedReader struct {
	rest []byte
	next func() int
}

func (c *chunkedReader) Read(p []byte) (int, error) {
	if len(c.rest) == 0 {
		return 0, io.EOF
	}
	n := copy(p[:min(len(p), c.next())], c.rest)
	c.rest = c.rest[n:]
	return n, nil
}

func TestReaderErrors(t *testing.T) {
	limits := FrameSizeLimits{}.WithDefaults()
	broken := errors.New("broken")
	for name, tc := range map[string]struct {
		src  io.Reader
		want error
	}{
		"nothing":             {bytes.NewReader(nil), io.EOF},
		"half a size":         {bytes.NewReader([]byte{0, 0}), io.ErrUnexpectedEOF},
		"half a frame":        {bytes.NewReader(frameOf(100, 1)[:50]), io.ErrUnexpectedEOF},
		"half a large frame":  {bytes.NewReader(frameOf(1<<20, 1)[:1<<19]), io.ErrUnexpectedEOF},
		"an error in a frame": {io.MultiReader(bytes.NewReader(frameOf(100, 1)[:50]), iotest.ErrReader(broken)), broken},
	} {
		t.Run(name, func(t *testing.T) {
			r := NewFrameReader(tc.src, new(BufferPool), nil)
			if _, err := readWholeFrame(r, limits); !errors.Is(err, tc.want) {
				t.Errorf("error %v, want %v", err, tc.want)
			}
		})
	}
}

// TestReaderMemoryFollowsArrivedBytes announces a frame of 100 MiB and sends only a part. It checks
// that the buffer size depends on the bytes that arrived, not on the announced size.
func TestReaderMemoryFollowsArrivedBytes(t *testing.T) {
	slow.Test(t)
	for _, arrived := range []int{10, 50, 5_000, 100_000, 1 << 20, 5 << 20} {
		t.Run(fmt.Sprint(arrived), func(t *testing.T) {
			stream := frameOf(100<<20, 1)[:arrived]
			r := NewFrameReader(bytes.NewReader(stream), new(BufferPool), nil)
			_, err := readWholeFrame(r, FrameSizeLimits{}.WithDefaults())
			if !errors.Is(err, io.ErrUnexpectedEOF) {
				t.Fatal(err)
			}
			if held, most := len(r.buf.B), max(freeBytes, 4*arrived); held > most {
				t.Errorf("holds %d bytes, want at most %d", held, most)
			}
		})
	}
}

// TestReaderRefusesBeforeReading checks that the reader rejects an oversized frame after it has read
// at most the size field and the API key.
func TestReaderRefusesBeforeReading(t *testing.T) {
	limits := FrameSizeLimits{Other: 1000}.WithDefaults()
	metadata := binary.BigEndian.AppendUint32(nil, 1001)
	metadata = append(metadata, 0, 3)
	giant := binary.BigEndian.AppendUint32(nil, 1<<31-1)
	for name, in := range map[string][]byte{"for its API": metadata, "for any": giant} {
		t.Run(name, func(t *testing.T) {
			// The stream ends after these bytes, so a reader that needs more returns
			// ErrUnexpectedEOF.
			_, err := readWholeFrame(NewFrameReader(bytes.NewReader(in), new(BufferPool), nil), limits)
			if _, ok := errors.AsType[*FrameSizeError](err); !ok {
				t.Errorf("error %v, want a SizeError", err)
			}
		})
	}
}

func TestReaderReserves(t *testing.T) {
	refused := errors.New("no memory left")
	for name, tc := range map[string]struct {
		size, budget int
		want         error
	}{
		"small frames are free":  {freeBytes, 0, nil},
		"a large one is counted": {freeBytes + 1, 1 << 20, nil},
		"and may be refused":     {freeBytes + 1, 1000, refused},
	} {
		t.Run(name, func(t *testing.T) {
			left := tc.budget
			r := NewFrameReader(bytes.NewReader(frameOf(tc.size, 1)), new(BufferPool), func(step, _ int) (int, error) {
				if step > tc.budget {
					return 0, refused
				}
				left = tc.budget - step
				return step, nil
			})
			if _, err := readWholeFrame(r, FrameSizeLimits{}.WithDefaults()); !errors.Is(err, tc.want) {
				t.Fatalf("error %v, want %v", err, tc.want)
			}
			if r.Close(); left != tc.budget {
				t.Errorf("%d of %d left after all was given back", left, tc.budget)
			}
		})
	}
}

// repeatingFrameReader repeats one frame and counts the Read calls. A call never returns parts of two frames,
// as with a client that waits for each response.
type repeatingFrameReader struct {
	frame, rest []byte
	reads       int
}

func (c *repeatingFrameReader) Read(p []byte) (int, error) {
	if len(c.rest) == 0 {
		c.rest = c.frame
	}
	c.reads++
	n := copy(p, c.rest)
	c.rest = c.rest[n:]
	return n, nil
}

// TestReaderLearnsFrameSize checks that the reader adapts its initial buffer to a stream of equal
// small frames, so that each frame after the first needs only one read.
func TestReaderLearnsFrameSize(t *testing.T) {
	for name, tc := range map[string]struct{ size, reads, holds int }{
		"smaller than the array":     {400, 10, 512},
		"a record of a KiB":          {1100, 11, 2048},
		"the largest that is learnt": {SmallBuffer - sizeBytes, 11, SmallBuffer},
		"larger ones are not":        {SmallBuffer, 20, 512},
	} {
		t.Run(name, func(t *testing.T) {
			src := &repeatingFrameReader{frame: frameOf(tc.size, 1)}
			r := NewFrameReader(src, new(BufferPool), nil)
			for range 10 {
				frame, err := readWholeFrame(r, FrameSizeLimits{}.WithDefaults())
				if err != nil || !bytes.Equal(frame, src.frame[sizeBytes:]) {
					t.Fatalf("%d bytes, %v", len(frame), err)
				}
			}
			if src.reads != tc.reads || len(r.first) != tc.holds {
				t.Errorf("%d reads, %d bytes held; want %d, %d", src.reads, len(r.first), tc.reads, tc.holds)
			}
		})
	}
}

func TestReaderUnread(t *testing.T) {
	stream := frameOf(20, 1)
	r := NewFrameReader(bytes.NewReader(stream[1:]), new(BufferPool), nil)
	r.PushBackByte(stream[0])
	frame, err := readWholeFrame(r, FrameSizeLimits{}.WithDefaults())
	if err != nil || !bytes.Equal(frame, stream[sizeBytes:]) {
		t.Errorf("%x, %v", frame, err)
	}
}

// FuzzReader checks that a FrameReader never returns a frame that was not sent, and never buffers
// much more than it received.
func FuzzReader(f *testing.F) {
	f.Add(append(frameOf(20, 1), frameOf(5000, 2)...), uint8(7))
	f.Add([]byte{0x7f, 0xff, 0xff, 0xff, 0, 0}, uint8(1))
	f.Fuzz(func(t *testing.T, in []byte, chunk uint8) {
		src := &chunkedReader{rest: in, next: func() int { return int(chunk) + 1 }}
		r := NewFrameReader(src, new(BufferPool), nil)
		at := 0
		for {
			frame, err := readWholeFrame(r, FrameSizeLimits{}.WithDefaults())
			if r.buf != nil && len(r.buf.B) > max(freeBytes, 4*len(in)) {
				t.Fatalf("holds %d bytes of %d", len(r.buf.B), len(in))
			}
			if err != nil {
				return
			}
			if at+4+len(frame) > len(in) || !bytes.Equal(frame, in[at+4:at+4+len(frame)]) {
				t.Fatalf("frame at %d is not what was sent", at)
			}
			at += 4 + len(frame)
		}
	})
}

// TestReadersDoNotShareBuffers checks that a frame keeps its content while other connections take
// buffers from the same pool.
func TestReadersDoNotShareBuffers(t *testing.T) {
	var pool BufferPool
	var frames [][]byte
	for i := range 20 {
		size := 100 << (i % 10)
		sent := append(binary.BigEndian.AppendUint32(nil, uint32(size)), bytes.Repeat([]byte{byte(i)}, size)...)
		frame, err := NewFrameReader(bytes.NewReader(sent), &pool, nil).ReadHeaderlessFrame(size)
		if err != nil {
			t.Fatal(err)
		}
		frames = append(frames, frame)
	}
	for i, frame := range frames {
		if bytes.Count(frame, []byte{byte(i)}) != len(frame) {
			t.Errorf("the frame of connection %d has bytes of another connection", i)
		}
	}
}
