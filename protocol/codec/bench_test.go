package codec

import (
	"bytes"
	"fmt"
	"io"
	"testing"

	"github.com/pierrec/lz4/v4"
)

// benchmarkSize is the uncompressed size of a large producer batch.
const benchmarkSize = 100 << 10

// benchmarkPayload returns data that resembles the records of a batch: half is repeated text, and half is
// random letters.
func benchmarkPayload() []byte {
	words, random := repeatedText(benchmarkSize), randomBytes(benchmarkSize)
	for i := range words {
		if i/16%2 == 0 {
			words[i] = 'a' + random[i]%16
		}
	}
	return words
}

func BenchmarkCompress(b *testing.B) {
	src := benchmarkPayload()
	for c := Gzip; c <= Zstd; c++ {
		b.Run(c.String(), func(b *testing.B) {
			b.ReportAllocs()
			b.SetBytes(int64(len(src)))
			dst, err := Compress(nil, c, DefaultLevel, src)
			if err != nil {
				b.Fatal(err)
			}
			for b.Loop() {
				if dst, err = Compress(dst[:0], c, DefaultLevel, src); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(len(src))/float64(len(dst)), "ratio")
		})
	}
}

// BenchmarkDecompressSummedLZ4 decompresses an LZ4 frame with a content checksum. Go producers write
// that checksum, and Java producers do not.
func BenchmarkDecompressSummedLZ4(b *testing.B) {
	var out bytes.Buffer
	zw := lz4.NewWriter(&out)
	if _, err := zw.Write(benchmarkPayload()); err != nil {
		b.Fatal(err)
	}
	if err := zw.Close(); err != nil {
		b.Fatal(err)
	}
	b.SetBytes(benchmarkSize)
	buf := make([]byte, 32<<10)
	for b.Loop() {
		r, err := NewReader(LZ4, out.Bytes())
		if err != nil {
			b.Fatal(err)
		}
		if _, err := io.CopyBuffer(struct{ io.Writer }{io.Discard}, r, buf); err != nil {
			b.Fatal(err)
		}
		r.Close()
	}
}

func BenchmarkDecompress(b *testing.B) {
	for _, size := range []int{1000, benchmarkSize} {
		src := benchmarkPayload()[:size]
		for c := Gzip; c <= Zstd; c++ {
			packed := compress(b, c, src)
			b.Run(fmt.Sprintf("%v/%d", c, size), func(b *testing.B) {
				b.ReportAllocs()
				b.SetBytes(int64(size))
				buf := make([]byte, 32<<10)
				for b.Loop() {
					r, err := NewReader(c, packed)
					if err != nil {
						b.Fatal(err)
					}
					for err == nil {
						_, err = r.Read(buf)
					}
					if err != io.EOF { //nolint:errorlint // A loop's end, as readers give it.
						b.Fatal(err)
					}
					r.Close()
				}
			})
		}
	}
}
