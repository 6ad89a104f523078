package batch

import (
	"encoding/binary"
	"hash/crc32"
	"io"
	"os"
	"slices"
	"testing"
)

// FuzzParseStored checks that an accepted old message becomes a readable batch with the same header as
// ParseStoredHeader gives. It corrects the outer CRC first, because the fuzzer cannot guess it.
func FuzzParseStored(f *testing.F) {
	segment, err := os.ReadFile("../../logstore/testdata/old-formats/00000000000000000000.log")
	if err != nil {
		f.Fatal(err)
	}
	for ; len(segment) > 0; segment = segment[Batch(segment).Size():] {
		f.Add(segment[:Batch(segment).Size()])
	}
	f.Fuzz(func(t *testing.T, in []byte) {
		if in = slices.Clone(in); !IsOldMessage(in) || Batch(in).Size() > len(in) {
			return
		}
		binary.BigEndian.PutUint32(in[atOldCRC:], crc32.ChecksumIEEE(in[atMagic:Batch(in).Size()]))
		b, rest, err := ParseStored(in)
		h, _, headerErr := ParseStoredHeader(in)
		if (err == nil) != (headerErr == nil) {
			t.Fatalf("the batch has the error %v, its header %v", err, headerErr)
		}
		if err != nil {
			return
		}
		if h.Size() != len(in)-len(rest) || h.BaseOffset() != b.BaseOffset() || !slices.Equal(h[atAttributes:], b[atAttributes:HeaderLen]) {
			t.Fatalf("header %x, batch %x", h, b)
		}
		s, last := b.NewRecordScanner(), int64(-1)
		defer s.Close()
		for s.Next(io.Discard) {
			last = s.Offset()
		}
		if s.Err() != nil || b.CheckCRC() != nil || h.CheckCRC() != nil || last != Batch(in).BaseOffset() {
			t.Fatalf("the records end at %d: %v", last, s.Err())
		}
	})
}
