package batch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/protocol/codec"
)

// testRecord is a record with an absolute offset and timestamp, for comparisons in tests.
type testRecord struct {
	Offset, Timestamp int64
	Key, Value        []byte
	Headers           []RecordHeader
}

// readTestRecords returns copies of the records of b.
func readTestRecords(b Batch, limit int64) ([]testRecord, error) {
	it := b.Records(limit)
	defer it.Close()
	var out []testRecord
	for it.Next() {
		r := it.Record()
		e := testRecord{Offset: it.Offset(), Timestamp: it.Timestamp(), Key: bytes.Clone(r.Key), Value: bytes.Clone(r.Value)}
		for _, h := range r.Headers {
			e.Headers = append(e.Headers, RecordHeader{bytes.Clone(h.Key), bytes.Clone(h.Value)})
		}
		out = append(out, e)
	}
	return out, it.Err()
}

// drawBytes returns random bytes: nil, empty, short, or longer than the decompression buffer.
func drawBytes(t *rapid.T, label string) []byte {
	switch rapid.IntRange(0, 90).Draw(t, label+" kind") {
	case 0:
		return nil
	case 70:
		return bytes.Repeat([]byte{byte(rapid.IntRange(0, 255).Draw(t, label))}, rapid.SampledFrom([]int{0, 127, 128, windowBytes - 9, windowBytes, windowBytes + 1, 2*windowBytes + 1}).Draw(t, label+" length"))
	default:
		return rapid.SliceOfN(rapid.Byte(), 0, 40).Draw(t, label)
	}
}

func drawRecords(t *rapid.T) []testRecord {
	n := rapid.IntRange(1, 20).Draw(t, "records")
	base := rapid.Int64Range(-5, 1<<41).Draw(t, "first timestamp")
	out := make([]testRecord, n)
	for i := range out {
		e := testRecord{
			Offset:    int64(i),
			Timestamp: base + rapid.Int64Range(-1000, 100_000).Draw(t, "timestamp"),
			Key:       drawBytes(t, "key"),
			Value:     drawBytes(t, "value"),
		}
		for range rapid.IntRange(0, 3).Draw(t, "headers") {
			key := rapid.SliceOfN(rapid.Byte(), 0, 10).Draw(t, "header key")
			e.Headers = append(e.Headers, RecordHeader{key, drawBytes(t, "header value")})
		}
		out[i] = e
	}
	return out
}

func drawCodec(t *rapid.T) codec.Codec {
	return codec.Codec(rapid.IntRange(0, 4).Draw(t, "codec"))
}

func buildBatch(m HeaderFields, es []testRecord) Batch {
	bl := NewBuilder(m)
	for _, e := range es {
		bl.Append(e.Timestamp, e.Key, e.Value, e.Headers...)
	}
	return bl.Build()
}

// diffRecords describes how got differs from want, or returns "" if they are equal. A null key or
// value differs from an empty one.
func diffRecords(want, got []testRecord) string {
	same := func(a, b []byte) bool { return bytes.Equal(a, b) && (a == nil) == (b == nil) }
	if slices.EqualFunc(want, got, func(a, b testRecord) bool {
		return a.Offset == b.Offset && a.Timestamp == b.Timestamp && same(a.Key, b.Key) && same(a.Value, b.Value) &&
			slices.EqualFunc(a.Headers, b.Headers, func(a, b RecordHeader) bool {
				return bytes.Equal(a.Key, b.Key) && same(a.Value, b.Value)
			})
	}) {
		return ""
	}
	// Use cmp.Diff only for the message, because it is slow for large values.
	return cmp.Diff(want, got) + " "
}

// TestBuildIterate checks that both the record iterator and franz-go's kmsg read back the records
// that a Builder wrote, with every codec.
func TestBuildIterate(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		want := drawRecords(t)
		m := DefaultHeaderFields(rapid.Int64Range(0, 1<<50).Draw(t, "base offset"), 3)
		m.Codec = drawCodec(t)
		b := buildBatch(m, want)
		for i := range want {
			want[i].Offset += m.BaseOffset
		}
		next, rest, err := ParseFirstBatch(b)
		if err != nil || len(rest) != 0 || next.CheckCRC() != nil {
			t.Fatalf("built a batch that is not one: %v, %d left, %v", err, len(rest), next.CheckCRC())
		}
		got, err := readTestRecords(b, 0)
		if err != nil {
			t.Fatal(err)
		}
		if diff := diffRecords(want, got); diff != "" {
			t.Fatalf("built (-), read (+):\n%s", diff)
		}
		if b.NextOffset() != m.BaseOffset+int64(len(want)) {
			t.Fatalf("next offset %d after %d records at %d", b.NextOffset(), len(want), m.BaseOffset)
		}
		if diff := diffRecords(want, decodeWithKmsg(t, b)); diff != "" {
			t.Fatalf("built (-), kmsg reads (+):\n%s", diff)
		}
	})
}

// decodeWithKmsg decodes the records of b with franz-go's kmsg package.
func decodeWithKmsg(t *rapid.T, b Batch) []testRecord {
	raw := decompressRecords(t, b)
	var out []testRecord
	for len(raw) > 0 {
		size, n := decodeVarint32(raw)
		var r kmsg.Record
		if err := r.ReadFrom(raw[:n+int(size)]); err != nil {
			t.Fatal(err)
		}
		raw = raw[n+int(size):]
		e := testRecord{Offset: b.BaseOffset() + int64(r.OffsetDelta), Timestamp: b.BaseTimestamp() + r.TimestampDelta64, Key: r.Key, Value: r.Value}
		for _, h := range r.Headers {
			e.Headers = append(e.Headers, RecordHeader{[]byte(h.Key), h.Value})
		}
		out = append(out, e)
	}
	return out
}

// fataler is implemented by *testing.T and *rapid.T.
type fataler interface{ Fatal(args ...any) }

// decompressRecords returns the decompressed record bytes of b.
func decompressRecords(t fataler, b Batch) []byte {
	r, err := codec.NewReader(b.Codec(), b.RawRecords())
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	var out bytes.Buffer
	if _, err := out.ReadFrom(r); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// batchOfRawRecords returns a batch with the given encoded records, compressed with c. Its header claims n
// records.
func batchOfRawRecords(t fataler, c codec.Codec, n int32, records ...[]byte) Batch {
	b := Batch(make([]byte, HeaderLen))
	m := DefaultHeaderFields(0, NoLeaderEpoch)
	m.Codec = c
	b, err := codec.Compress(b, c, codec.DefaultLevel, bytes.Join(records, nil))
	if err != nil {
		t.Fatal(err)
	}
	b.writeHeader(m, n-1, n, 1000, 1000)
	return b
}

// rawRecord encodes a record from arbitrary fields, and prefixes its length. An int becomes a varint. A
// byte or a string is copied unchanged.
func rawRecord(fields ...any) []byte {
	var body []byte
	for _, f := range fields {
		switch f := f.(type) {
		case byte:
			body = append(body, f)
		case int:
			body = binary.AppendVarint(body, int64(f))
		case string:
			body = append(body, f...)
		}
	}
	return append(binary.AppendVarint(nil, int64(len(body))), body...)
}

// badRecords returns malformed record payloads, keyed by a description of the fault.
func badRecords() map[string]struct {
	count   int32
	payload []byte
	why     string
} {
	good := rawRecord(byte(0), 0, 0, 1, "k", 1, "v", 0)
	large := strings.Repeat("x", 2*windowBytes)
	largest := strings.Repeat("x", windowKeepBytes+1) // Larger than any pooled decompression buffer.
	type bad = struct {
		count   int32
		payload []byte
		why     string
	}
	return map[string]bad{
		"no records at all":           {1, nil, errRecordIncomplete.Error()},
		"one too few":                 {2, good, errRecordIncomplete.Error()},
		"one too many":                {1, bytes.Repeat(good, 2), errRecordsRemain.Error()},
		"a byte too many":             {1, append(bytes.Clone(good), 0), errRecordsRemain.Error()},
		"cut in the middle":           {1, good[:5], errRecordIncomplete.Error()},
		"negative length":             {1, binary.AppendVarint(nil, -1), errRecordIncomplete.Error()},
		"length without end":          {1, bytes.Repeat([]byte{0x80}, 12), errRecordIncomplete.Error()},
		"length of 2 GiB":             {1, binary.AppendVarint(nil, math.MaxInt32), errRecordIncomplete.Error()},
		"empty record":                {1, rawRecord(), errRecordFields.Error()},
		"attributes alone":            {1, rawRecord(byte(0)), errRecordFields.Error()},
		"timestamp without end":       {1, rawRecord(byte(0), strings.Repeat("\x80", 11), 0, -1, -1, 0), errRecordFields.Error()},
		"key past the end":            {1, rawRecord(byte(0), 0, 0, 100, "k", -1, 0), errRecordFields.Error()},
		"key of 2 GiB":                {1, rawRecord(byte(0), 0, 0, math.MaxInt32, "k", -1, 0), errRecordFields.Error()},
		"value past the end":          {1, rawRecord(byte(0), 0, 0, -1, 2, "v"), errRecordFields.Error()},
		"value past, in next record":  {2, append(rawRecord(byte(0), 0, 0, -1, 9, "v"), good...), errRecordFields.Error()},
		"no header count":             {1, rawRecord(byte(0), 0, 0, 1, "k", 1, "v"), errRecordFields.Error()},
		"negative header count":       {1, rawRecord(byte(0), 0, 0, -1, -1, -1), errHeaderCount.Error()},
		"header count beyond the end": {1, rawRecord(byte(0), 0, 0, -1, -1, 3, 0), errHeaderCount.Error()},
		"header count of 2^31-1":      {1, rawRecord(byte(0), 0, 0, -1, -1, math.MaxInt32, 0, 0, 0), errHeaderCount.Error()},
		"null header key":             {1, rawRecord(byte(0), 0, 0, -1, -1, 1, -1, -1), errHeaderKey.Error()},
		"header key past the end":     {1, rawRecord(byte(0), 0, 0, -1, -1, 1, 5, "h"), errRecordFields.Error()},
		"header value past the end":   {1, rawRecord(byte(0), 0, 0, -1, -1, 1, 1, "h", 2, "v"), errRecordFields.Error()},
		"bytes after the headers":     {1, rawRecord(byte(0), 0, 0, -1, -1, 1, 1, "h", 1, "v", 0), errRecordLength.Error()},
		"bytes after no headers":      {1, rawRecord(byte(0), 0, 0, -1, -1, 0, 0), errRecordLength.Error()},
		"long value, bytes after it":  {1, rawRecord(byte(0), 0, 0, -1, len(large), large, 0, 0), errRecordLength.Error()},
		"long value, cut":             {1, rawRecord(byte(0), 0, 0, -1, len(large), large, 0)[:windowBytes+99], errRecordIncomplete.Error()},
		"long key, null header key":   {1, rawRecord(byte(0), 0, 0, len(large), large, -1, 1, -1, -1), errHeaderKey.Error()},
		"long key, no header count":   {1, rawRecord(byte(0), 0, 0, len(large), large, -1), errRecordFields.Error()},
		"long key, absurd headers":    {1, rawRecord(byte(0), 0, 0, len(large), large, -1, math.MaxInt32, 0), errHeaderCount.Error()},
		"long record, then a byte":    {1, append(rawRecord(byte(0), 0, 0, -1, len(largest), largest, 0), 0), errRecordsRemain.Error()},
		"long header past the end":    {1, rawRecord(byte(0), 0, 0, -1, -1, 1, 1, "h", len(large)+1, large), errRecordFields.Error()},
	}
}

func TestBadRecords(t *testing.T) {
	for name, tc := range badRecords() {
		for c := codec.None; c <= codec.Zstd; c++ {
			t.Run(name+"/"+c.String(), func(t *testing.T) {
				_, err := readTestRecords(batchOfRawRecords(t, c, tc.count, tc.payload), 0)
				bad, ok := errors.AsType[*CorruptError](err)
				if !ok || bad.Err == nil || bad.Err.Error() != tc.why {
					t.Errorf("error %v, want corrupt: %s", err, tc.why)
				}
			})
		}
	}
}

func TestOddButGoodRecords(t *testing.T) {
	for name, tc := range map[string]struct {
		count   int32
		payload []byte
		want    []testRecord
	}{
		"no records, bytes ignored": {0, []byte("anything"), nil},
		"negative lengths are null": {1, rawRecord(byte(0), 0, 0, -7, -9, 1, 1, "h", -3), []testRecord{{0, 1000, nil, nil, []RecordHeader{{Key: []byte("h")}}}}},
		"attributes are ignored":    {1, rawRecord(byte(0xff), 5, 0, 0, 0, 0), []testRecord{{0, 1005, []byte{}, []byte{}, nil}}},
		"long varints":              {1, rawRecord(byte(0), "\x82\x80\x80\x00", "\x84\x80\x00", "\x82\x80\x80\x80\x00", "k", "\x81\x80\x00", "\x80\x00"), []testRecord{{2, 1001, []byte("k"), nil, nil}}},
		"delta beyond 64 bits":      {1, rawRecord(byte(0), "\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x7f", 0, -1, -1, 0), []testRecord{{0, math.MinInt64 + 999, nil, nil, nil}}},
	} {
		for c := codec.None; c <= codec.Zstd; c++ {
			t.Run(name+"/"+c.String(), func(t *testing.T) {
				got, err := readTestRecords(batchOfRawRecords(t, c, tc.count, tc.payload), 0)
				if err != nil {
					t.Fatal(err)
				}
				if diff := diffRecords(tc.want, got); diff != "" {
					t.Errorf("want (-), got (+):\n%s", diff)
				}
			})
		}
	}
}

func TestRecordsNegativeCount(t *testing.T) {
	_, err := readTestRecords(batchOfRawRecords(t, codec.None, -1), 0)
	if !errors.Is(err, errCount) {
		t.Errorf("error %v, want %v", err, errCount)
	}
}

func TestRecordsLogAppendTime(t *testing.T) {
	m := DefaultHeaderFields(10, 0)
	m.LogAppendTime = true
	got, err := readTestRecords(buildBatch(m, []testRecord{{Timestamp: 5}, {Timestamp: 9}}), 0)
	if diff := diffRecords([]testRecord{{Offset: 10, Timestamp: 9}, {Offset: 11, Timestamp: 9}}, got); err != nil || diff != "" {
		t.Errorf("%v, want (-), got (+):\n%s", err, diff)
	}
}

func TestRecordsLimit(t *testing.T) {
	for c := codec.Gzip; c <= codec.Zstd; c++ {
		record := rawRecord(byte(0), 0, 0, -1, 100_000, strings.Repeat("x", 100_000), 0)
		b := batchOfRawRecords(t, c, 2, record, record) // The limit applies to each record, not to the batch.
		size := int64(len(record) - kbin.VarlongLen(int64(len(record))))
		if _, err := readTestRecords(b, size); err != nil {
			t.Errorf("%v: exactly the limit: %v", c, err)
		}
		_, err := readTestRecords(b, size-1)
		if _, ok := errors.AsType[*recordSizeError](err); !ok {
			t.Errorf("%v: a byte over the limit: %v", c, err)
		}
	}
}

// TestRecordsReuse checks that an iteration over 1000 uncompressed records allocates at most once.
func TestRecordsReuse(t *testing.T) {
	b := sampleBatch(codec.None, 1000, 50)
	if n := testing.AllocsPerRun(10, func() {
		it := b.Records(0)
		for it.Next() {
		}
	}); n > 1 {
		t.Errorf("%v allocations for 1000 records", n)
	}
}

func TestCloseTwice(t *testing.T) {
	it := sampleBatch(codec.LZ4, 5, 5).Records(0)
	it.Next()
	it.Close()
	it.Close()
	if it.Next() {
		t.Error("a closed iterator goes on")
	}
}

// FuzzRecords checks that the record iterator and checkRecords agree on whether any bytes are valid
// records, and that neither panics.
func FuzzRecords(f *testing.F) {
	for name, bad := range badRecords() {
		if !strings.HasPrefix(name, "long") {
			f.Add(bad.payload, bad.count, uint8(0))
			f.Add(bad.payload, bad.count, uint8(3))
		}
	}
	f.Add(sampleBatch(codec.None, 4, 9).RawRecords(), int32(4), uint8(4))
	f.Fuzz(func(t *testing.T, payload []byte, count int32, c uint8) {
		b := batchOfRawRecords(t, codec.Codec(c%5), max(count, 1), payload)
		_, iterErr := readTestRecords(b, 1<<20)
		_, _, checkErr := checkRecords(b, &ValidationRules{LogAppendTime: true, MaxRecordBytes: 1 << 20})
		if (iterErr == nil) != (checkErr == nil) {
			t.Fatalf("the iterator says %v, the check says %v", iterErr, checkErr)
		}
	})
}

// FuzzCompressed checks that the record iterator and checkRecords agree on whether arbitrary
// compressed bytes are valid records.
func FuzzCompressed(f *testing.F) {
	for c := codec.Gzip; c <= codec.Zstd; c++ {
		f.Add(sampleBatch(c, 4, 30).RawRecords(), int32(4), uint8(c))
	}
	f.Fuzz(func(t *testing.T, payload []byte, count int32, c uint8) {
		b := Batch(append(make([]byte, HeaderLen), payload...))
		m := DefaultHeaderFields(0, 0)
		m.Codec = codec.Codec(c % 8)
		count = max(count, 1)
		b.writeHeader(m, count-1, count, 0, 0)
		_, iterErr := readTestRecords(b, 1<<20)
		_, _, checkErr := checkRecords(b, &ValidationRules{LogAppendTime: true, MaxRecordBytes: 1 << 20})
		if (iterErr == nil) != (checkErr == nil) {
			t.Fatalf("the iterator says %v, the check says %v", iterErr, checkErr)
		}
	})
}

// TestScans checks that the full parser accepts every record that scanRecordFast accepts, and reads
// the same values. The random input mixes bytes that end a varint with bytes that continue one.
func TestScans(t *testing.T) {
	rng := rand.New(rand.NewPCG(5, 6))
	alphabet := []byte{0, 0, 0, 1, 2, 4, 6, 0x80, 0x81, 0x82}
	taken := 0
	for range 300_000 {
		p := make([]byte, 9+rng.IntN(12))
		for i := range p {
			p[i] = alphabet[rng.IntN(len(alphabet))]
		}
		p[0] = byte(2 * (6 + rng.IntN(8)))
		s, k, n := scanRecordFast(p)
		if n == 0 {
			continue
		}
		taken++
		var r Record
		size, at := decodeVarint32(p)
		if err := r.parse(p[at:n], nil); err != nil || n != at+int(size) {
			t.Fatalf("%x: took %d bytes, %v", p, n, err)
		}
		if s.timestampDelta != r.TimestampDelta || s.offsetDelta != r.OffsetDelta || (s.keyLen < 0) != (r.Key == nil) {
			t.Fatalf("%x: scanned %+v, parsed %+v", p, s, r)
		}
		if key := p[k.keyEnd-max(s.keyLen, 0) : k.keyEnd]; string(key) != string(r.Key) || k.hasValue != (r.Value != nil) {
			t.Fatalf("%x: scanned the key %x and %+v, parsed %+v", p, key, k, r)
		}
	}
	if taken < 1000 {
		t.Errorf("only %d records of the shape", taken)
	}
}

// TestVarints checks that the decoders read what encoding/binary writes.
func TestVarints(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		v := rapid.Int64().Draw(t, "v")
		p := binary.AppendVarint(nil, v)
		if got, n := decodeVarint64(p); got != v || n != len(p) {
			t.Fatalf("%d: read %d, %d bytes of %d", v, got, n, len(p))
		}
		p = binary.AppendVarint(nil, int64(int32(v)))
		if got, n := decodeVarint32(p); got != int32(v) || n != len(p) {
			t.Fatalf("%d: read %d, %d bytes of %d", int32(v), got, n, len(p))
		}
		if u, at := readUvarint32(p, 0); decodeZigzag32(u) != int32(v) || at != len(p) {
			t.Fatalf("%d: read %d, %d bytes of %d", int32(v), decodeZigzag32(u), at, len(p))
		}
	})
}

func TestLimitHeaders(t *testing.T) {
	it := buildBatch(DefaultHeaderFields(0, 0), []testRecord{{Headers: make([]RecordHeader, 1000)}, {Headers: make([]RecordHeader, 1)}}).Records(0)
	it.LimitHeaders(2)
	for _, want := range []int{2, 1} {
		if !it.Next() || len(it.Record().Headers) != want || cap(it.Record().Headers) > 10 {
			t.Fatalf("got %d headers and %v, want %d", len(it.Record().Headers), it.Err(), want)
		}
	}
}

// TestIteratorsDoNotWaitForEachOther reads two batches side by side that need the large window of zstd, and scans a third meanwhile.
func TestIteratorsDoNotWaitForEachOther(t *testing.T) {
	far := make([]byte, 2000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(far)
	// The frame has three records: far, 9 MiB of zeros with the timestamp 7, and far again, as a match with the first.
	frame, err := os.ReadFile("testdata/wide.zst")
	if err != nil {
		t.Fatal(err)
	}
	builder := NewBuilder(HeaderFields{})
	for range 3 {
		builder.Append(0, nil, nil)
	}
	b := slices.Concat(builder.Build()[:HeaderLen], Batch(frame))
	b[atAttributes+1] |= byte(codec.Zstd)
	binary.BigEndian.PutUint32(b[atLength:], uint32(len(b)-atLength-4))
	for range 2 {
		it := b.Records(1 << 20)
		defer it.Close()
		it.PassOversizedRecords()
		for i, want := range [][]byte{far, nil, far} {
			if !it.Next() || it.Offset() != int64(i) || !bytes.Equal(it.Record().Value, want) || it.IsOversized() != (want == nil) || (it.Record().TimestampDelta == 7) != (want == nil) {
				t.Fatalf("record %d is wrong: %v", i, it.Err())
			}
		}
	}
	s := b.NewRecordScanner()
	defer s.Close()
	for range 3 {
		if !s.Next(io.Discard) {
			t.Fatal(s.Err())
		}
	}
}
