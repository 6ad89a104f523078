package codec

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"runtime"
	"slices"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// TestCorruption checks that a truncated stream, or one with trailing garbage, gives ErrCorrupt. A stream
// with a changed byte must give ErrCorrupt or no error, and never a panic. If gzip or zstd gives no
// error, the data must be unchanged. Snappy has no checksum, and the LZ4 decoder ignores the content
// checksum, so these two codecs may return other data.
func TestCorruption(t *testing.T) {
	src := append(repeatedText(300), randomBytes(200)...)
	for c := Gzip; c <= Zstd; c++ {
		packed := compress(t, c, src)
		for n := range packed {
			if got, err := decompressAll(c, packed[:n]); err == nil {
				// Xerial snappy framing has no end marker, so a stream without chunks is valid. The
				// other codecs must detect every truncation.
				if c != Snappy || (n != 0 && n != xerialHeaderLen) || len(got) != 0 {
					t.Errorf("%v: the first %d of %d bytes are %d bytes of data", c, n, len(packed), len(got))
				}
			} else if !errors.Is(err, ErrCorrupt) {
				t.Errorf("%v: the first %d of %d bytes: %v", c, n, len(packed), err)
			}
		}
		for at := range packed {
			corrupt := bytes.Clone(packed)
			corrupt[at] ^= 0xff
			got, err := decompressAll(c, corrupt)
			if err != nil && !errors.Is(err, ErrCorrupt) {
				t.Errorf("%v: byte %d changed: %v", c, at, err)
			}
			if err == nil && (c == Gzip || c == Zstd) && !bytes.Equal(got, src) {
				t.Errorf("%v: byte %d changed: got other data and no error", c, at)
			}
		}
		if _, err := decompressAll(c, append(bytes.Clone(packed), "garbage"...)); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%v: garbage after the stream: %v", c, err)
		}
	}
}

// allocatedBytes returns the number of bytes that call allocates.
func allocatedBytes(call func()) int64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	call()
	runtime.ReadMemStats(&after)
	return int64(after.TotalAlloc - before.TotalAlloc)
}

// zeroReader is a reader of n zero bytes.
type zeroReader struct{ n int64 }

func (z *zeroReader) Read(p []byte) (int, error) {
	if z.n == 0 {
		return 0, io.EOF
	}
	n := int(min(int64(len(p)), z.n))
	clear(p[:n])
	z.n -= int64(n)
	return n, nil
}

// TestBombs checks that reading a small input that decompresses to 32 MiB allocates at most 24 MiB,
// which leaves room for the decoder but not for the output.
func TestBombs(t *testing.T) {
	const size, most = 32 << 20, 24 << 20
	for c := Gzip; c <= Zstd; c++ {
		var out sliceWriter
		w, err := NewWriter(&out, c, DefaultLevel)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.Copy(w, &zeroReader{size}); err != nil {
			t.Fatal(err)
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		var n int64
		got := allocatedBytes(func() {
			r, err2 := NewReader(c, out.b)
			if err = err2; err == nil {
				n, err = io.Copy(io.Discard, r)
				r.Close()
			}
		})
		t.Logf("%v: %d bytes for %d, %d allocated", c, len(out.b), size, got)
		if err != nil || n != size {
			t.Errorf("%v: %d bytes came out, %v", c, n, err)
		}
		if got > most {
			t.Errorf("%v: %d bytes allocated", c, got)
		}
	}
}

// TestLies checks that inputs with false sizes or invalid blocks give ErrCorrupt, and do not cause
// large allocations.
func TestLies(t *testing.T) {
	frame := func(window byte, rest ...byte) []byte {
		return append(binary.LittleEndian.AppendUint32(nil, zstdMagic), append([]byte{0, window}, rest...)...)
	}
	single := func(size uint64) []byte {
		head := append(binary.LittleEndian.AppendUint32(nil, zstdMagic), 0b1110_0000)
		return append(binary.LittleEndian.AppendUint64(head, size), 1, 0, 0)
	}
	chunk := func(size uint32, block ...byte) []byte {
		head := append([]byte(xerialMagic), 0, 0, 0, 1, 0, 0, 0, 1)
		return append(binary.BigEndian.AppendUint32(head, size), block...)
	}
	// This block has "abcd", a copy of it, and a repeat of that copy. Repeats exist in S2 but not in
	// snappy.
	s2Repeat := []byte("\x0c\x0cabcd\x01\x04\x01\x00")
	if got, err := s2.Decode(nil, s2Repeat); err != nil || string(got) != "abcdabcdabcd" {
		t.Fatalf("the S2 block decodes to %q, %v", got, err)
	}
	for name, tc := range map[string]struct {
		codec Codec
		src   []byte
		want  error
	}{
		"snappy block of 4 GiB":        {Snappy, []byte{0xff, 0xff, 0xff, 0xff, 0x0f, 0, 0}, ErrCorrupt},
		"snappy block of 1 GiB":        {Snappy, append(binary.AppendUvarint(nil, 1<<30), make([]byte, 1000)...), ErrCorrupt},
		"xerial chunk longer than all": {Snappy, chunk(100, 1, 0, 'x'), ErrCorrupt},
		"xerial chunk of 4 GiB":        {Snappy, chunk(0xffff_ffff, 1, 0, 'x'), ErrCorrupt},
		"xerial chunk claims 1 GiB":    {Snappy, chunk(7, append(binary.AppendUvarint(nil, 1<<30), 0, 0)...), ErrCorrupt},
		"an s2 block":                  {Snappy, s2Repeat, ErrCorrupt},
		"a snappy literal of 4 GiB":    {Snappy, []byte{40, 63 << 2, 0xff, 0xff, 0xff, 0xff, 0, 0}, ErrCorrupt},
		"a snappy literal length cut":  {Snappy, []byte{10, 63 << 2, 0xff}, ErrCorrupt},
		"xerial header cut":            {Snappy, []byte(xerialMagic + "\x00\x00"), ErrCorrupt},
		"zstd window of 3 TiB":         {Zstd, frame(0xff, 1, 0, 0), ErrCorrupt},
		"zstd window of 256 MiB":       {Zstd, frame(18<<3, 1, 0, 0), ErrCorrupt},
		"zstd content of 1 GiB":        {Zstd, single(1 << 30), ErrCorrupt},
		"zstd content of 2^64-1":       {Zstd, single(1<<64 - 1), ErrCorrupt},
		"zstd content of 100 MiB":      {Zstd, single(100 << 20), ErrCorrupt},
		"lz4 block of 2 GiB":           {LZ4, []byte("\x04\x22\x4d\x18\x60\x70\x73\xff\xff\xff\x7f"), ErrCorrupt},
	} {
		t.Run(name, func(t *testing.T) {
			var err error
			got := allocatedBytes(func() { _, err = decompressAll(tc.codec, tc.src) })
			if !errors.Is(err, tc.want) {
				t.Errorf("error %v, want %v", err, tc.want)
			}
			if got > 12<<20 {
				t.Errorf("%d bytes allocated", got)
			}
		})
	}
}

// TestZstdWindows checks that the reader accepts a zstd frame that declares a window of up to 128
// MiB, as Kafka's producers do at level 22. It must reject a larger window.
func TestZstdWindows(t *testing.T) {
	src := append(randomBytes(200_000), randomBytes(200_000)...) // The second half is one distant match.
	var out bytes.Buffer
	zw, err := zstd.NewWriter(&out, zstd.WithWindowSize(1<<20), zstd.WithEncoderConcurrency(1))
	if err != nil {
		t.Fatal(err)
	}
	// Use two writes, so that the frame header has no content size.
	_, err1 := zw.Write(src[:100])
	if err := errors.Join(err1, zw.Flush()); err != nil {
		t.Fatal(err)
	}
	_, err1 = zw.Write(src[100:])
	if err := errors.Join(err1, zw.Close()); err != nil {
		t.Fatal(err)
	}
	frame := out.Bytes()
	if frame[5] != 10<<3 {
		t.Fatalf("frame begins %x, expected a window of 1 MiB", frame[:8])
	}
	for log := 20; log <= 28; log++ {
		frame[5] = byte(log-10) << 3
		before := bytes.Clone(frame)
		got, err := decompressAll(Zstd, frame)
		if log == 28 {
			if !errors.Is(err, ErrCorrupt) {
				t.Errorf("window 2^%d: %v", log, err)
			}
		} else if err != nil || !bytes.Equal(got, src) {
			t.Errorf("window 2^%d: %d bytes, %v", log, len(got), err)
		}
		if !bytes.Equal(before, frame) {
			t.Errorf("window 2^%d: the input was changed", log)
		}
	}
	// A single-segment frame uses its content size as its window size.
	large := bytes.Repeat(randomBytes(1000), 10_000)
	zw, err = zstd.NewWriter(nil, zstd.WithSingleSegment(true), zstd.WithEncoderConcurrency(1))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := decompressAll(Zstd, zw.EncodeAll(large, nil)); err != nil || !bytes.Equal(got, large) {
		t.Errorf("single segment of %d: %d bytes, %v", len(large), len(got), err)
	}
}

// TestZstdFarMatches checks that the reader handles a match that is further back than the decoder's
// initial window. Kafka's producers write such matches for large batches at level 22.
func TestZstdFarMatches(t *testing.T) {
	far := randomBytes(50_000)
	src := slices.Concat(far, make([]byte, zstdWindowBytes), far)
	var out bytes.Buffer
	zw, err := zstd.NewWriter(&out, zstd.WithWindowSize(2*zstdWindowBytes), zstd.WithEncoderConcurrency(1))
	if err != nil {
		t.Fatal(err)
	}
	// Use two writes, so that the frame header has no content size.
	_, err1 := zw.Write(src[:100])
	_, err2 := zw.Write(src[100:])
	if err := errors.Join(err1, err2, zw.Close()); err != nil {
		t.Fatal(err)
	}
	if out.Len() > len(far)*3/2 {
		t.Fatalf("%d bytes: the frame has no far match", out.Len())
	}
	for range 2 {
		if got, err := decompressAll(Zstd, out.Bytes()); err != nil || !bytes.Equal(got, src) {
			t.Errorf("%d bytes of %d, %v", len(got), len(src), err)
		}
	}
	corrupt := bytes.Clone(out.Bytes())
	corrupt[len(corrupt)/2] ^= 0xff
	corrupt = corrupt[:len(corrupt)-20]
	if _, err := decompressAll(Zstd, corrupt); !errors.Is(err, ErrCorrupt) {
		t.Errorf("damaged: %v", err)
	}
}

func TestSnappyForms(t *testing.T) {
	a, b := repeatedText(1000), randomBytes(1000)
	block := s2.EncodeSnappy(nil, a)
	framedA, framedB := compress(t, Snappy, a), compress(t, Snappy, b)
	both := append(bytes.Clone(a), b...)
	for name, tc := range map[string]struct{ src, want []byte }{
		"a bare block":           {block, a},
		"an empty bare block":    {s2.EncodeSnappy(nil, nil), nil},
		"framed":                 {framedA, a},
		"two streams":            {append(bytes.Clone(framedA), framedB...), both},
		"chunks of one stream":   {append(bytes.Clone(framedA), framedB[xerialHeaderLen:]...), both},
		"a header and no chunks": {framedA[:xerialHeaderLen], nil},
	} {
		t.Run(name, func(t *testing.T) {
			if got, err := decompressAll(Snappy, tc.src); err != nil || !bytes.Equal(got, tc.want) {
				t.Errorf("%d bytes, want %d: %v", len(got), len(tc.want), err)
			}
		})
	}
	if _, err := decompressAll(Snappy, nil); !errors.Is(err, ErrCorrupt) {
		t.Errorf("nothing at all: %v", err)
	}
}

// TestLZ4Frames checks that the reader accepts the same LZ4 frames as Kafka's reader. It must reject
// all others, because Java consumers could not read them.
func TestLZ4Frames(t *testing.T) {
	src := append(repeatedText(100_000), randomBytes(100_000)...)
	frame := func(opts ...lz4.Option) []byte {
		var out bytes.Buffer
		zw := lz4.NewWriter(&out)
		if err := zw.Apply(opts...); err != nil {
			t.Fatal(err)
		}
		_, err := zw.Write(src)
		if err := errors.Join(err, zw.Close()); err != nil {
			t.Fatal(err)
		}
		return out.Bytes()
	}
	change := func(src []byte, at int, b byte) []byte {
		src = bytes.Clone(src)
		src[at] = b
		return src
	}
	plain, summed := compress(t, LZ4, src), frame(lz4.ChecksumOption(true))
	if plain[4] != 0x60 || plain[5] != 0x40 {
		t.Errorf("our frames have flags %x and %x, Java's 60 and 40", plain[4], plain[5])
	}
	for name, tc := range map[string]struct {
		src  []byte
		want bool
	}{
		"as Java writes it":        {plain, true},
		"blocks of 4 MiB":          {frame(lz4.BlockSizeOption(lz4.Block4Mb)), true},
		"block checksums":          {frame(lz4.BlockChecksumOption(true)), true},
		"content checksum":         {summed, true},
		"wrong content checksum":   {change(summed, len(summed)-1, summed[len(summed)-1]^1), true},
		"no content checksum":      {summed[:len(summed)-4], false},
		"size and checksum":        {frame(lz4.SizeOption(uint64(len(src))), lz4.ChecksumOption(true)), true},
		"content size":             {frame(lz4.SizeOption(uint64(len(src)))), true},
		"legacy frame":             {frame(lz4.LegacyOption(true)), false},
		"two frames":               {append(bytes.Clone(plain), plain...), false},
		"wrong header checksum":    {change(plain, 6, plain[6]^1), false},
		"dependent blocks":         {change(plain, 4, 0x40), false},
		"dictionary":               {change(plain, 4, 0x61), false},
		"version 0":                {change(plain, 4, 0x20), false},
		"block size of no meaning": {change(plain, 5, 0x30), false},
		"no end mark":              {plain[:len(plain)-4], false},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := decompressAll(LZ4, tc.src)
			if tc.want && (err != nil || !bytes.Equal(got, src)) {
				t.Errorf("%d bytes, %v", len(got), err)
			}
			if !tc.want && !errors.Is(err, ErrCorrupt) {
				t.Errorf("%d bytes, %v", len(got), err)
			}
		})
	}
}

func TestGzipMembers(t *testing.T) {
	a, b := repeatedText(1000), randomBytes(1000)
	two := append(compress(t, Gzip, a), compress(t, Gzip, b)...)
	if got, err := decompressAll(Gzip, two); err != nil || !bytes.Equal(got, append(a, b...)) {
		t.Errorf("two members: %d bytes, %v", len(got), err)
	}
}

// FuzzDecompress checks that any input decompresses or gives ErrCorrupt, and never causes a panic.
func FuzzDecompress(f *testing.F) {
	for c := Gzip; c <= Zstd; c++ {
		f.Add(compress(f, c, repeatedText(500)), uint8(c))
		f.Add(compress(f, c, randomBytes(100)), uint8(c))
	}
	f.Add(s2.EncodeSnappy(nil, repeatedText(500)), uint8(Snappy))
	f.Fuzz(func(t *testing.T, src []byte, c uint8) {
		_, err := decompressAll(Codec(c%5), src)
		if err != nil && !errors.Is(err, ErrCorrupt) {
			t.Fatalf("an error of no kind: %v", err)
		}
		if bytes.Contains([]byte(errText(err)), []byte("panicked")) {
			t.Fatal(err)
		}
	})
}

func errText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}
