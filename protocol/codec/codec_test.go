package codec

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"pgregory.net/rapid"
)

// decompressAll returns the decompressed content of src.
func decompressAll(c Codec, src []byte) ([]byte, error) {
	r, err := NewReader(c, src)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

// compress compresses src at the default level, and fails the test on an error.
func compress(t testing.TB, c Codec, src []byte) []byte {
	t.Helper()
	out, err := Compress(nil, c, DefaultLevel, src)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// repeatedText returns n bytes that compress well.
func repeatedText(n int) []byte {
	return []byte(strings.Repeat("the quick brown fox jumps over the lazy dog, ", n/45+1)[:n])
}

func randomBytes(n int) []byte {
	rng := rand.New(rand.NewPCG(1, 2))
	p := make([]byte, n)
	for i := range p {
		p[i] = byte(rng.Uint32())
	}
	return p
}

func TestNames(t *testing.T) {
	for c := None; c <= Zstd; c++ {
		if got, ok := Parse(c.String()); !ok || got != c || !c.IsKnown() {
			t.Errorf("%d is called %q, which is %d", c, c, got)
		}
	}
	if c, ok := Parse("uncompressed"); !ok || c != None {
		t.Errorf("uncompressed is %v", c)
	}
	for _, name := range []string{"", "producer", "GZIP", "lzma"} {
		if c, ok := Parse(name); ok {
			t.Errorf("%q is %v", name, c)
		}
	}
	if Codec(5).IsKnown() || Codec(-1).IsKnown() || Codec(5).String() != "codec(5)" {
		t.Errorf("codec 5 is known as %v", Codec(5))
	}
	if _, err := NewReader(5, nil); !errors.Is(err, ErrUnknown) {
		t.Errorf("open codec 5: %v", err)
	}
	if _, err := Compress(nil, 5, 0, nil); !errors.Is(err, ErrUnknown) {
		t.Errorf("compress with codec 5: %v", err)
	}
}

func TestRoundTrip(t *testing.T) {
	prefix := []byte("kept ")
	for c := None; c <= Zstd; c++ {
		for _, size := range []int{0, 1, 100, xerialChunk - 1, xerialChunk, xerialChunk + 1, 64 << 10, 300_000} {
			for kind, src := range map[string][]byte{"text": repeatedText(size), "noise": randomBytes(size)} {
				t.Run(fmt.Sprintf("%v/%s/%d", c, kind, size), func(t *testing.T) {
					packed, err := Compress(bytes.Clone(prefix), c, DefaultLevel, src)
					if err != nil || !bytes.HasPrefix(packed, prefix) {
						t.Fatalf("%v, begins %.10q", err, packed)
					}
					got, err := decompressAll(c, packed[len(prefix):])
					if err != nil || !bytes.Equal(got, src) {
						t.Errorf("%d bytes came back as %d, %v", len(src), len(got), err)
					}
				})
			}
		}
	}
}

// TestLevels checks that compression works at the levels that Kafka allows, and at levels out of
// range. The levels of a codec must not all give the same size.
func TestLevels(t *testing.T) {
	src := repeatedText(20_000)
	rng := rand.New(rand.NewPCG(3, 4))
	for i := range src {
		if rng.IntN(9) == 0 {
			src[i] = byte(rng.Uint32())
		}
	}
	for c, levels := range map[Codec][]int{
		Gzip: {-1, 1, 2, 3, 4, 5, 6, 7, 8, 9, 99, -99},
		LZ4:  {1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 99, -99},
		Zstd: {-131072, -5, -1, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 12, 15, 19, 22, 99},
	} {
		sizes := map[int]bool{}
		for _, level := range levels {
			packed, err := Compress(nil, c, level, src)
			if err != nil {
				t.Fatalf("%v level %d: %v", c, level, err)
			}
			if got, err := decompressAll(c, packed); err != nil || !bytes.Equal(got, src) {
				t.Errorf("%v level %d: %d bytes, %v", c, level, len(got), err)
			}
			sizes[len(packed)] = true
		}
		if len(sizes) < 2 {
			t.Errorf("%v: all levels give sizes %v", c, sizes)
		}
	}
}

func TestAfterClose(t *testing.T) {
	for c := None; c <= Zstd; c++ {
		r, err := NewReader(c, compress(t, c, repeatedText(100)))
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(r.Close(), r.Close()); err != nil {
			t.Errorf("%v: closing: %v", c, err)
		}
		if n, err := r.Read(make([]byte, 1)); n != 0 || err == nil {
			t.Errorf("%v: read %d bytes after close, %v", c, n, err)
		}
		w, err := NewWriter(io.Discard, c, DefaultLevel)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(w.Close(), w.Close()); err != nil {
			t.Errorf("%v: closing the writer: %v", c, err)
		}
		if _, err := w.Write([]byte("x")); err == nil {
			t.Errorf("%v: wrote after close", c)
		}
	}
}

// failOnceDecoder is a decoder whose first read fails.
type failOnceDecoder struct {
	passthroughDecoder

	failed bool
}

func (d *failOnceDecoder) Read(p []byte) (int, error) {
	if !d.failed {
		d.failed = true
		return 0, errors.New("damaged")
	}
	return len(p), nil
}

// TestErrorsStay checks that a reader repeats its first error, even if the decoder library would
// succeed on the next read.
func TestErrorsStay(t *testing.T) {
	r := &decompressingReader{codec: LZ4, dec: &failOnceDecoder{}}
	_, first := r.Read(make([]byte, 1))
	_, second := r.Read(make([]byte, 1))
	if !errors.Is(first, ErrCorrupt) || !errors.Is(second, first) {
		t.Errorf("first %v, then %v", first, second)
	}
}

// failingWriter is a writer that accepts room bytes and then fails.
type failingWriter struct{ room int }

var errNoRoom = errors.New("no room")

func (f *failingWriter) Write(p []byte) (int, error) {
	if f.room -= len(p); f.room < 0 {
		return 0, errNoRoom
	}
	return len(p), nil
}

// TestWriteError checks that a compressing writer returns the error of its destination, and that the
// pooled encoder works for the next stream.
func TestWriteError(t *testing.T) {
	src := randomBytes(500_000)
	for c := None; c <= Zstd; c++ {
		w, err := NewWriter(&failingWriter{room: 1000}, c, DefaultLevel)
		if err != nil {
			t.Fatal(err)
		}
		_, err = w.Write(src)
		if err := errors.Join(err, w.Close()); !errors.Is(err, errNoRoom) {
			t.Errorf("%v: %v", c, err)
		}
		if got, err := decompressAll(c, compress(t, c, src)); err != nil || !bytes.Equal(got, src) {
			t.Errorf("%v: after a failure %d bytes, %v", c, len(got), err)
		}
	}
}

// TestFranz checks that franz-go and this package can decompress each other's output.
func TestFranz(t *testing.T) {
	ours := map[Codec]kgo.CompressionCodec{
		Gzip: kgo.GzipCompression(), Snappy: kgo.SnappyCompression(), LZ4: kgo.Lz4Compression(), Zstd: kgo.ZstdCompression(),
	}
	theirs := kgo.DefaultDecompressor()
	compressors := map[Codec]kgo.Compressor{}
	for c, k := range ours {
		var err error
		if compressors[c], err = kgo.DefaultCompressor(k); err != nil {
			t.Fatal(err)
		}
	}
	rapid.Check(t, func(t *rapid.T) {
		src := bytes.Repeat(rapid.SliceOfN(rapid.Byte(), 1, 100).Draw(t, "src"), rapid.IntRange(1, 2000).Draw(t, "times"))
		for c, k := range compressors {
			packed, used := k.Compress(new(bytes.Buffer), src)
			if Codec(used) != c {
				t.Fatalf("franz-go used %v for %v", used, c)
			}
			if got, err := decompressAll(c, packed); err != nil || !bytes.Equal(got, src) {
				t.Fatalf("%v of franz-go: %d bytes of %d, %v", c, len(got), len(src), err)
			}
			mine, err := Compress(nil, c, DefaultLevel, src)
			if err != nil {
				t.Fatal(err)
			}
			if got, err := theirs.Decompress(mine, kgo.CompressionCodecType(c)); err != nil || !bytes.Equal(got, src) {
				t.Fatalf("franz-go reads our %v: %d bytes of %d, %v", c, len(got), len(src), err)
			}
		}
	})
}

// TestPools checks that concurrent streams, which share pooled encoders and decoders, do not mix
// their data.
func TestPools(t *testing.T) {
	done := make(chan error)
	const streams = 8
	for i := range streams {
		go func() {
			src := bytes.Repeat([]byte{byte(i)}, 50_000+i)
			var err error
			for n := range 40 {
				c := Codec(n % 5)
				packed, cerr := Compress(nil, c, DefaultLevel, src)
				got, rerr := decompressAll(c, packed)
				if cerr != nil || rerr != nil || !bytes.Equal(got, src) {
					err = fmt.Errorf("%v: %w, %w, %d bytes", c, cerr, rerr, len(got))
				}
			}
			done <- err
		}()
	}
	for range streams {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}
