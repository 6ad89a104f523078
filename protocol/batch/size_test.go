package batch

import (
	"encoding/binary"
	"io"
	"runtime"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/moldau-broker/moldau/protocol/codec"
)

// TestAdmitRecordSize checks that max.decompressed.message.bytes limits each record of a compressed
// batch. It must not limit the batch as a whole, or uncompressed records.
func TestAdmitRecordSize(t *testing.T) {
	for _, size := range recordSizes {
		for c := codec.None; c <= codec.Zstd; c++ {
			in := twoRecordBatch(t, c, size)
			r := rulesWith(func(r *ValidationRules) { r.MaxBytes, r.MaxRecordBytes = 0, recordBodySize(size) })
			if _, err := ValidateForAppend(in, r); err != nil {
				t.Errorf("%v, exactly the limit: %v", c, err)
			}
			r.MaxRecordBytes--
			want := "invalid"
			if c == codec.None {
				want = "ok"
			}
			if _, err := ValidateForAppend(in, r); errorLabel(err) != want {
				t.Errorf("%v, a byte over the limit: %v, want %s", c, err, want)
			}
		}
	}
}

// recordSizes holds the value sizes for twoRecordBatch: one that fits in the decompression buffer, and
// one that does not.
var recordSizes = []int{100, 1 << 20}

// twoRecordBatch returns a batch with two records, whose values are size bytes long.
func twoRecordBatch(t *testing.T, c codec.Codec, size int) Batch {
	value := strings.Repeat("x", size)
	return batchOfRawRecords(t, c, 2, rawRecord(byte(0), 0, 0, -1, size, value, 0), rawRecord(byte(0), 0, 1, -1, size, value, 0))
}

// recordBodySize returns the encoded size of one record of twoRecordBatch, without its length field.
func recordBodySize(size int) int64 { return int64(5 + kbin.VarlongLen(int64(size)) + size) }

// compressionBomb returns a compressed batch with one record, whose key and value are size zero bytes each.
func compressionBomb(t *testing.T, c codec.Codec, size int64) Batch {
	out := boundedWriter{b: make([]byte, HeaderLen)}
	zw, err := codec.NewWriter(&out, c, codec.DefaultLevel)
	if err != nil {
		t.Fatal(err)
	}
	length := binary.AppendVarint(nil, size)
	start := binary.AppendVarint(nil, 4+2*int64(len(length))+2*size)
	write := func(p []byte) {
		if _, err := zw.Write(p); err != nil {
			t.Fatal(err)
		}
	}
	zeros := make([]byte, 1<<20)
	write(append(start, 0, 0, 0))
	for range 2 {
		write(length)
		for left := size; left > 0; left -= int64(len(zeros)) {
			write(zeros[:min(left, int64(len(zeros)))])
		}
	}
	write([]byte{0})
	if err := zw.Close(); err != nil {
		t.Fatal(err)
	}
	m := DefaultHeaderFields(0, NoLeaderEpoch)
	m.Codec = c
	b := Batch(out.b)
	b.writeHeader(m, 0, 1, 1000, 1000)
	return b
}

// TestBombs validates, recompresses, scans and filters a small batch that decompresses to 32 MiB. It
// checks that none of these operations holds the whole record in memory.
func TestBombs(t *testing.T) {
	const size, most = 16 << 20, 24 << 20
	recompress := rulesWith(func(r *ValidationRules) { r.Recompress, r.Codec = true, codec.Gzip })
	for c := codec.Gzip; c <= codec.Zstd; c++ {
		if c == codec.Snappy {
			continue // Snappy expands data by a factor of at most 22.
		}
		in := compressionBomb(t, c, size)
		for name, run := range map[string]func() error{
			"admit":      func() error { _, err := ValidateForAppend(in, defaults); return err },
			"recompress": func() error { _, err := ValidateForAppend(in, recompress); return err },
			"scan": func() error {
				s := in.NewRecordScanner()
				defer s.Close()
				for s.Next(io.Discard) {
				}
				return s.Err()
			},
			"retain": func() error { _, err := in.FilterRecords(func(int32) bool { return true }, nowMs); return err },
		} {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			if err := run(); err != nil {
				t.Errorf("%v, %s: %v", c, name, err)
			}
			runtime.ReadMemStats(&after)
			if n := after.TotalAlloc - before.TotalAlloc; n > most {
				t.Errorf("%v, %s: %d bytes were allocated for a batch of %d", c, name, n, len(in))
			}
		}
	}
}

func TestAdmitRecompressedTooLarge(t *testing.T) {
	in := batchOfRawRecords(t, codec.Gzip, 1, rawRecord(byte(0), 0, 0, -1, 100_000, strings.Repeat("x", 100_000), 0))
	for want, maxBytes := range map[string]int{"ok": 100_000 + HeaderLen + 11, "large": 100_000 + HeaderLen + 10} {
		r := rulesWith(func(r *ValidationRules) { r.Recompress, r.MaxBytes = true, maxBytes })
		if _, err := ValidateForAppend(in, r); errorLabel(err) != want {
			t.Errorf("%d bytes: %v, want %s", maxBytes, err, want)
		}
	}
}
