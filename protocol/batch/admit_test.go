package batch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/protocol/codec"
)

const nowMs = 1_700_000_000_000

// defaults holds the validation rules of a topic with default settings.
var defaults = ValidationRules{
	NowMs: nowMs, BeforeMaxMs: math.MaxInt64, AfterMaxMs: 3_600_000,
	MaxBytes: 1_048_588, AllowZstd: true,
}

// rulesWith returns the default validation rules after applying change to a copy.
func rulesWith(change func(r *ValidationRules)) ValidationRules {
	r := defaults
	change(&r)
	return r
}

// modifiedBatch builds a valid batch of three records, applies change to it, and updates its CRC.
func modifiedBatch(change func(b Batch)) []byte {
	b := buildBatch(DefaultHeaderFields(0, NoLeaderEpoch), []testRecord{
		{Timestamp: nowMs, Key: []byte("a"), Value: []byte("1")},
		{Timestamp: nowMs - 5, Key: []byte("b"), Value: []byte("2")},
		{Timestamp: nowMs - 1, Key: []byte("c"), Value: []byte("3")},
	})
	change(b)
	b.UpdateCRC()
	return b
}

func setInt32At(at int, v int32) func(Batch) {
	return func(b Batch) { binary.BigEndian.PutUint32(b[at:], uint32(v)) }
}

func addAttributes(set int16) func(Batch) {
	return func(b Batch) { b.setAttributes(b.Attributes() | set) }
}

func combineChanges(changes ...func(Batch)) func(Batch) {
	return func(b Batch) {
		for _, c := range changes {
			c(b)
		}
	}
}

// errorLabel returns a short label for an error of ValidateForAppend, or "ok" for nil.
func errorLabel(err error) string {
	var (
		bad     *CorruptError
		records *InvalidRecordsError
		large   *TooLargeError
		unknown *UnsupportedCodecError
	)
	switch {
	case err == nil:
		return "ok"
	case errors.As(err, &bad):
		return "corrupt"
	case errors.As(err, &records) && records.Timestamp:
		return "timestamp"
	case errors.As(err, &records):
		return "invalid"
	case errors.As(err, &large):
		return "large"
	case errors.As(err, &unknown):
		return "codec"
	case errors.As(err, new(*CompressionError)):
		return "compression"
	default:
		return err.Error()
	}
}

// headerCase is a test case for the validation of batch headers.
type headerCase struct {
	in    []byte
	rules ValidationRules
	want  string
	// apache is Apache Kafka's result if it differs from want. Kafka may report an unknown error, or
	// an error of the request that is outside the scope of ValidateForAppend.
	apache string
}

func headerCases() map[string]headerCase {
	none := func(Batch) {}
	good := modifiedBatch(none)
	old := rulesWith(func(r *ValidationRules) { r.AllowZstd = false })
	return map[string]headerCase{
		"good":                            {good, defaults, "ok", ""},
		"nothing":                         {[]byte{}, defaults, "invalid", ""},
		"half a batch":                    {good[:70], defaults, "invalid", ""},
		"magic 1":                         {modifiedBatch(func(b Batch) { b[atMagic] = 1 }), defaults, "invalid", ""},
		"magic 7":                         {modifiedBatch(func(b Batch) { b[atMagic] = 7 }), defaults, "corrupt", ""},
		"length 13":                       {modifiedBatch(setInt32At(atLength, 13)), defaults, "corrupt", ""},
		"two batches":                     {slices.Concat(good, good), defaults, "invalid", ""},
		"a message of magic 0 follows":    {slices.Concat(good, modifiedBatch(func(b Batch) { b[atMagic] = 0 })), defaults, "invalid", ""},
		"garbage follows":                 {slices.Concat(good, make([]byte, 20)), defaults, "corrupt", ""},
		"part of a batch follows":         {slices.Concat(good, good[:40]), defaults, "ok", ""},
		"a few bytes follow":              {slices.Concat(good, good[:5]), defaults, "ok", ""},
		"base offset":                     {modifiedBatch(func(b Batch) { b.SetBaseOffset(1) }), defaults, "invalid", ""},
		"damaged":                         {flipBit(good, 70), defaults, "corrupt", ""},
		"damaged, base offset":            {flipBit(modifiedBatch(func(b Batch) { b.SetBaseOffset(1) }), 70), defaults, "invalid", ""},
		"exactly max.message.bytes":       {good, rulesWith(func(r *ValidationRules) { r.MaxBytes = len(good) }), "ok", ""},
		"a byte too large":                {good, rulesWith(func(r *ValidationRules) { r.MaxBytes = len(good) - 1 }), "large", ""},
		"too large and damaged":           {flipBit(good, 70), rulesWith(func(r *ValidationRules) { r.MaxBytes = 80 }), "large", ""},
		"no size limit":                   {good, rulesWith(func(r *ValidationRules) { r.MaxBytes = 0 }), "ok", ""},
		"unknown codec":                   {modifiedBatch(addAttributes(5)), defaults, "compression", "unknown"},
		"unknown codec, damaged":          {flipBit(modifiedBatch(addAttributes(5)), 70), defaults, "corrupt", ""},
		"zstd in an old request":          {sampleBatch(codec.Zstd, 1, 1), old, "codec", ""},
		"zstd in an old request, damaged": {flipBit(sampleBatch(codec.Zstd, 1, 1), 65), old, "codec", ""},
		"zstd":                            {sampleBatch(codec.Zstd, 1, 1), defaults, "ok", ""},
		"negative last offset":            {modifiedBatch(setInt32At(atLastOffsetDelta, -1)), defaults, "invalid", ""},
		"count too small":                 {modifiedBatch(setInt32At(atCount, 2)), defaults, "invalid", ""},
		"no records":                      {modifiedBatch(combineChanges(setInt32At(atCount, 0), setInt32At(atLastOffsetDelta, 0))), defaults, "invalid", ""},
		"an empty batch":                  {NewEmptyBatch(DefaultHeaderFields(0, 0), 0, 0), defaults, "invalid", ""},
		"last offset too large":           {modifiedBatch(setInt32At(atLastOffsetDelta, 3)), defaults, "invalid", ""},
		"last offset 2^31-1":              {modifiedBatch(setInt32At(atLastOffsetDelta, math.MaxInt32)), defaults, "invalid", ""},
		"control":                         {modifiedBatch(addAttributes(attrControl)), defaults, "invalid", ""},
		"producer without sequence":       {modifiedBatch(func(b Batch) { binary.BigEndian.PutUint64(b[atProducerID:], 7) }), defaults, "invalid", ""},
		"producer with sequence": {modifiedBatch(combineChanges(func(b Batch) { binary.BigEndian.PutUint64(b[atProducerID:], 7) },
			setInt32At(atBaseSequence, 0))), defaults, "ok", ""},
		"producer -2 is none":      {modifiedBatch(func(b Batch) { binary.BigEndian.PutUint64(b[atProducerID:], math.MaxUint64-1) }), defaults, "ok", ""},
		"transactional":            {modifiedBatch(addAttributes(attrTransactional)), defaults, "ok", "transactional"},
		"attributes of no meaning": {modifiedBatch(addAttributes(0x700)), defaults, "ok", ""},
	}
}

// TestAdmitHeader checks the validation of batch headers. If a batch has several faults,
// ValidateForAppend must report the same one as Kafka.
func TestAdmitHeader(t *testing.T) {
	for name, tc := range headerCases() {
		t.Run(name, func(t *testing.T) {
			for _, headerOnly := range []bool{false, true} {
				in := bytes.Clone(tc.in)
				tc.rules.HeaderOnly = headerOnly
				b, err := ValidateForAppend(in, tc.rules)
				if got := errorLabel(err); got != tc.want {
					t.Errorf("header only %v: %s, %v; want %s", headerOnly, got, err, tc.want)
				}
				if err != nil && (b != nil || !bytes.Equal(in, tc.in)) {
					t.Error("a refused input was changed, or returned")
				}
			}
		})
	}
}

func flipBit(in []byte, at int) []byte {
	out := bytes.Clone(in)
	out[at] ^= 1
	return out
}

// recordCase is a test case for the validation of the records in a batch.
type recordCase struct {
	es     []testRecord
	change func(Batch)
	rules  []func(*ValidationRules)
	want   string
	faulty []int32
	max    int64
}

// beforeMs and afterMs are the timestamp limits in recordCases. The cases stay distanceMs away from
// these limits, so that they also hold for a real broker whose clock advances.
const beforeMs, afterMs, distanceMs = 1_000_000, 500_000, 100_000

func recordCases(now int64) map[string]recordCase {
	key := []byte("k")
	bounded := func(r *ValidationRules) { r.BeforeMaxMs, r.AfterMaxMs = beforeMs, afterMs }
	appendTime := func(r *ValidationRules) { r.LogAppendTime = true }
	compacted := func(r *ValidationRules) { r.Compacted = true }
	at := func(ts ...int64) (es []testRecord) {
		for _, ts := range ts {
			es = append(es, testRecord{Timestamp: ts, Key: key})
		}
		return es
	}
	claims := func(b Batch) { b.setAttributes(b.Attributes() | attrLogAppendTime) }
	oldest, newest := now-beforeMs, now+afterMs
	const d = distanceMs
	return map[string]recordCase{
		"within bounds":                {at(oldest+d, newest-d), nil, []func(*ValidationRules){bounded}, "ok", nil, newest - d},
		"too old":                      {at(oldest+d, oldest-d), nil, []func(*ValidationRules){bounded}, "timestamp", []int32{1}, 0},
		"too new":                      {at(newest+d, now, newest+2*d), nil, []func(*ValidationRules){bounded}, "timestamp", []int32{0, 2}, 0},
		"only the second too new":      {at(now, newest+d), nil, []func(*ValidationRules){bounded}, "timestamp", []int32{1}, 0},
		"second too new, no oldest":    {at(now, now+2*3_600_000), nil, nil, "timestamp", []int32{1}, 0},
		"none at all":                  {at(-1, -1), nil, []func(*ValidationRules){bounded}, "ok", nil, -1},
		"before 1970":                  {at(-100, -100), nil, nil, "ok", nil, -1},
		"before 1970, bounded":         {at(-100, -1), nil, []func(*ValidationRules){bounded}, "timestamp", []int32{0}, 0},
		"time 0":                       {at(0), nil, nil, "ok", nil, 0},
		"out of bounds, append time":   {at(5, 2*now), nil, []func(*ValidationRules){bounded, appendTime}, "ok", nil, now},
		"largest is first":             {at(now+9, now, now+3), nil, nil, "ok", nil, now + 9},
		"header lies about the max":    {at(now, now-1), func(b Batch) { binary.BigEndian.PutUint64(b[atMaxTimestamp:], 1) }, nil, "ok", nil, now},
		"no keys, not compacted":       {[]testRecord{{Timestamp: now}}, nil, nil, "ok", nil, now},
		"empty key":                    {[]testRecord{{Timestamp: now, Key: []byte{}}}, nil, []func(*ValidationRules){compacted}, "ok", nil, now},
		"null keys":                    {[]testRecord{{Timestamp: now}, {Timestamp: now, Key: key}, {Timestamp: now}}, nil, []func(*ValidationRules){compacted}, "invalid", []int32{0, 2}, 0},
		"null key and bad time":        {[]testRecord{{Timestamp: now}, {Timestamp: 2 * now, Key: key}}, nil, []func(*ValidationRules){compacted}, "timestamp", []int32{0, 1}, 0},
		"null key of a bad time":       {[]testRecord{{Timestamp: 2 * now}}, nil, []func(*ValidationRules){compacted}, "invalid", []int32{0}, 0},
		"null key, append time":        {[]testRecord{{Timestamp: 2 * now}}, nil, []func(*ValidationRules){compacted, appendTime}, "invalid", []int32{0}, 0},
		"claims append time, in time":  {at(now-7, now), claims, nil, "ok", nil, now},
		"claims append time, too new":  {at(now, 2*now), claims, nil, "timestamp", []int32{0, 1}, 0},
		"claims append time, has none": {at(-1, -1), claims, nil, "timestamp", []int32{0, 1}, 0},
		"claims it where it is rule":   {at(now, now), claims, []func(*ValidationRules){appendTime}, "timestamp", []int32{0, 1}, 0},
		"claims it, null key":          {[]testRecord{{Timestamp: now}}, claims, []func(*ValidationRules){appendTime, compacted}, "invalid", []int32{0}, 0},
	}
}

// faultyRecords returns the indexes of the records that err reports as invalid.
func faultyRecords(err error) (faulty []int32) {
	if bad, ok := errors.AsType[*InvalidRecordsError](err); ok {
		for _, r := range bad.Records {
			faulty = append(faulty, r.Index)
		}
	}
	return faulty
}

// batch builds the batch of the test case, compressed with c.
func (tc recordCase) batch(c codec.Codec) Batch {
	m := DefaultHeaderFields(0, NoLeaderEpoch)
	m.Codec = c
	in := buildBatch(m, tc.es)
	if tc.change != nil {
		tc.change(in)
		in.UpdateCRC()
	}
	return in
}

// TestAdmitRecords checks the validation of record keys and timestamps with each codec.
func TestAdmitRecords(t *testing.T) {
	for name, tc := range recordCases(nowMs) {
		for c := codec.None; c <= codec.Zstd; c++ {
			for _, headerOnly := range []bool{false, true} {
				if headerOnly && name == "header lies about the max" {
					continue // Header-only validation trusts the maximum timestamp in the header.
				}
				t.Run(fmt.Sprintf("%s/%v/%v", name, c, headerOnly), func(t *testing.T) {
					r := defaults
					r.HeaderOnly = headerOnly
					for _, change := range tc.rules {
						change(&r)
					}
					b, err := ValidateForAppend(tc.batch(c), r)
					if got := errorLabel(err); got != tc.want {
						t.Fatalf("%s, %v; want %s", got, err, tc.want)
					}
					if diff := cmp.Diff(tc.faulty, faultyRecords(err)); diff != "" {
						t.Errorf("records at fault, want (-), got (+):\n%s", diff)
					}
					if err != nil {
						return
					}
					if err := b.CheckCRC(); err != nil {
						t.Error(err)
					}
					if b.MaxTimestamp() != tc.max || b.UsesLogAppendTime() != r.LogAppendTime {
						t.Errorf("max timestamp %d, append time %v; want %d, %v", b.MaxTimestamp(), b.UsesLogAppendTime(), tc.max, r.LogAppendTime)
					}
				})
			}
		}
	}
}

// TestAdmitBounds checks that the timestamp limits are inclusive, and that they work if their
// calculation would overflow 64 bits.
func TestAdmitBounds(t *testing.T) {
	for name, tc := range map[string]struct {
		before, after int64
		ts            int64
		want          string
	}{
		"oldest":                {1000, 500, nowMs - 1000, "ok"},
		"too old":               {1000, 500, nowMs - 1001, "timestamp"},
		"newest":                {1000, 500, nowMs + 500, "ok"},
		"too new":               {1000, 500, nowMs + 501, "timestamp"},
		"only now":              {0, 0, nowMs, "ok"},
		"not a ms later":        {0, 0, nowMs + 1, "timestamp"},
		"farthest future":       {0, math.MaxInt64, math.MaxInt64, "ok"},
		"as old as can be told": {math.MaxInt64, 0, nowMs - math.MaxInt64, "ok"},
	} {
		t.Run(name, func(t *testing.T) {
			r := rulesWith(func(r *ValidationRules) { r.BeforeMaxMs, r.AfterMaxMs = tc.before, tc.after })
			_, err := ValidateForAppend(recordCase{es: []testRecord{{Timestamp: tc.ts}}}.batch(codec.None), r)
			if got := errorLabel(err); got != tc.want {
				t.Errorf("%v, want %s", err, tc.want)
			}
		})
	}
}

// TestAdmitBadRecords checks that a record that cannot be parsed makes the whole batch invalid. The
// error must not list single records, even if some have a bad key or timestamp.
func TestAdmitBadRecords(t *testing.T) {
	for name, tc := range badRecords() {
		for c := codec.None; c <= codec.Zstd; c++ {
			t.Run(name+"/"+c.String(), func(t *testing.T) {
				in := batchOfRawRecords(t, c, tc.count, tc.payload)
				r := rulesWith(func(r *ValidationRules) { r.Compacted, r.BeforeMaxMs = true, 1 })
				_, err := ValidateForAppend(in, r)
				bad, ok := errors.AsType[*InvalidRecordsError](err)
				if !ok || bad.Timestamp || len(bad.Records) != 0 || !strings.Contains(bad.Message, tc.why) {
					t.Errorf("error %v, want an invalid batch: %s", err, tc.why)
				}
			})
		}
	}
}

// TestAdmitUndecodable checks that a batch that does not decompress is reported as invalid, not as
// corrupt. Clients resend a corrupt batch, which cannot help here.
func TestAdmitUndecodable(t *testing.T) {
	for c := codec.Gzip; c <= codec.Zstd; c++ {
		whole := sampleBatch(c, 50, 100)
		for name, payload := range map[string][]byte{
			"garbage": []byte("this was never compressed by anything"),
			"cut":     whole.RawRecords()[:len(whole.RawRecords())/2],
			"more":    append(bytes.Clone(whole.RawRecords()), 0),
			"nothing": nil,
		} {
			in := Batch(append(bytes.Clone(whole[:HeaderLen]), payload...))
			in.setLength()
			in.UpdateCRC()
			if _, err := ValidateForAppend(in, defaults); errorLabel(err) != "compression" {
				t.Errorf("%v, %s: %v", c, name, err)
			}
			r := rulesWith(func(r *ValidationRules) { r.HeaderOnly = true; r.AfterMaxMs = math.MaxInt64 })
			if _, err := ValidateForAppend(in, r); err != nil {
				t.Errorf("%v, %s, header only: %v", c, name, err)
			}
		}
	}
}

func TestHeaderWithoutTheNewestTimestampIsFilledIn(t *testing.T) {
	bl := NewBuilder(DefaultHeaderFields(0, NoLeaderEpoch))
	bl.Append(nowMs, nil, nil)
	in := bl.Build()
	copy(in[atBaseTimestamp+8:], bytes.Repeat([]byte{0xff}, 8))
	in.UpdateCRC()
	if b, err := ValidateForAppend(in, rulesWith(func(r *ValidationRules) { r.HeaderOnly = true })); err != nil || b.MaxTimestamp() != nowMs {
		t.Errorf("got %v, %v", b, err)
	}
}

// Consumers see the records' own timestamps once the flag is cleared.
func TestFlagOfAppendTimeHidesNoTimestamp(t *testing.T) {
	bl := NewBuilder(DefaultHeaderFields(0, NoLeaderEpoch))
	bl.Append(nowMs, nil, nil)
	in := bl.Build()
	updateHeaderTimestamp(in, &ValidationRules{LogAppendTime: true, NowMs: nowMs - 5}, NoTimestamp)
	if b, err := ValidateForAppend(in, rulesWith(func(*ValidationRules) {})); err != nil || b.MaxTimestamp() != nowMs || b.UsesLogAppendTime() {
		t.Errorf("got %v, %v", b, err)
	}
}

// TestAdmitManyFaults checks that the error lists at most MaxRecordErrors records, and that a bad
// timestamp in a later record still decides the kind of the error.
func TestAdmitManyFaults(t *testing.T) {
	bl := NewBuilder(DefaultHeaderFields(0, NoLeaderEpoch))
	for range MaxRecordErrors + 10 {
		bl.Append(nowMs, nil, nil)
	}
	bl.Append(nowMs*2, []byte("k"), nil)
	_, err := ValidateForAppend(bl.Build(), rulesWith(func(r *ValidationRules) { r.Compacted = true }))
	bad, ok := errors.AsType[*InvalidRecordsError](err)
	if !ok || len(bad.Records) != MaxRecordErrors || !bad.Timestamp {
		t.Errorf("%d records at fault, %v", len(bad.Records), err)
	}
}

// TestAdmitAllocates checks that ValidateForAppend does not allocate for a valid, uncompressed batch.
func TestAdmitAllocates(t *testing.T) {
	in := modifiedBatch(func(Batch) {})
	if n := testing.AllocsPerRun(100, func() {
		if _, err := ValidateForAppend(in, defaults); err != nil {
			t.Error(err)
		}
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// TestAdmitKeeps checks that ValidateForAppend preserves the records under any codec and timestamp
// rules, and that it accepts its own output.
func TestAdmitKeeps(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		want := drawRecords(t)
		m := DefaultHeaderFields(0, NoLeaderEpoch)
		m.Codec = drawCodec(t)
		if rapid.Bool().Draw(t, "idempotent") {
			m.ProducerID, m.ProducerEpoch, m.BaseSequence, m.Transactional = 77, 3, math.MaxInt32, rapid.Bool().Draw(t, "transactional")
		}
		in := buildBatch(m, want)
		r := ValidationRules{
			NowMs: nowMs, BeforeMaxMs: math.MaxInt64, AfterMaxMs: math.MaxInt64, AllowZstd: true,
			LogAppendTime: rapid.Bool().Draw(t, "append time"),
			Recompress:    rapid.Bool().Draw(t, "recompress"),
			Codec:         drawCodec(t),
			HeaderOnly:    rapid.Bool().Draw(t, "header only"),
		}
		original := bytes.Clone(in)
		b, err := ValidateForAppend(in, r)
		if err != nil {
			t.Fatal(err)
		}
		if err := b.CheckCRC(); err != nil {
			t.Fatal(err)
		}
		largest := int64(NoTimestamp)
		for i := range want {
			largest = max(largest, want[i].Timestamp)
			if r.LogAppendTime {
				want[i].Timestamp, largest = nowMs, nowMs
			}
		}
		got, err := readTestRecords(b, 0)
		if err != nil {
			t.Fatal(err)
		}
		if diff := diffRecords(want, got); diff != "" {
			t.Fatalf("sent (-), stored (+):\n%s", diff)
		}
		if b.MaxTimestamp() != largest || b.Codec() != r.codecForStorage(m.Codec) || b.ProducerID() != m.ProducerID ||
			b.ProducerEpoch() != m.ProducerEpoch || b.BaseSequence() != m.BaseSequence || b.IsTransactional() != m.Transactional {
			t.Fatalf("stored a header that says %v", fmt.Sprint(b[:HeaderLen]))
		}
		if b.Codec() == m.Codec && !r.LogAppendTime && !bytes.Equal(b, original) {
			t.Fatal("a batch that was right was changed")
		}
		b.setAttributes(b.Attributes() &^ attrLogAppendTime) // A client must not set this flag.
		b.UpdateCRC()
		if _, err := ValidateForAppend(b, r); err != nil {
			t.Fatalf("not taken again: %v", err)
		}
	})
}

// TestAdmitOffsetDeltas checks batches whose offset deltas are not 0, 1, 2 and so on.
// ValidateForAppend must renumber the records if the batch is uncompressed or changes its codec, and
// must otherwise reject the batch.
func TestAdmitOffsetDeltas(t *testing.T) {
	for name, deltas := range map[string][]int{"gap": {0, 2}, "all zero": {0, 0}, "backwards": {1, 0}, "negative": {-5, 1}} {
		var records [][]byte
		for i, d := range deltas {
			records = append(records, rawRecord(byte(0), i, d, 1, string(rune('a'+i)), -1, 0))
		}
		for from := codec.None; from <= codec.Zstd; from++ {
			for to := codec.None; to <= codec.Zstd; to++ {
				r := rulesWith(func(r *ValidationRules) { r.Recompress, r.Codec = true, to })
				b, err := ValidateForAppend(batchOfRawRecords(t, from, int32(len(records)), records...), r)
				if from == to && from != codec.None {
					if errorLabel(err) != "compression" {
						t.Errorf("%s, %v: %v", name, from, err)
					}
					continue
				}
				if err != nil {
					t.Fatalf("%s, %v to %v: %v", name, from, to, err)
				}
				want := []testRecord{{0, 1000, []byte("a"), nil, nil}, {1, 1001, []byte("b"), nil, nil}}
				got, err := readTestRecords(b, 0)
				if diff := diffRecords(want, got); err != nil || diff != "" || b.CheckCRC() != nil || b.Codec() != to {
					t.Errorf("%s, %v to %v: %v, %v, want (-), got (+):\n%s", name, from, to, err, b.CheckCRC(), diff)
				}
			}
		}
	}
}

// FuzzAdmit checks that every batch that ValidateForAppend accepts is readable, has offsets 0, 1, 2
// and so on, and is accepted again. Some inputs get a correct length, magic byte and CRC first.
func FuzzAdmit(f *testing.F) {
	for c := codec.None; c <= codec.Zstd; c++ {
		f.Add([]byte(sampleBatch(c, 3, 9)), uint8(0), true)
		f.Add([]byte(sampleBatch(c, 3, 9)), uint8(0xff), false)
	}
	f.Fuzz(func(t *testing.T, in []byte, how uint8, sealed bool) {
		if sealed {
			in = makeValidBatch(in)
			Batch(in).SetBaseOffset(0)
		}
		r := defaults
		r.LogAppendTime, r.Compacted, r.Recompress = how&1 != 0, how&2 != 0, how&4 != 0
		r.Codec = codec.Codec(how>>3&7) % 5
		r.MaxRecordBytes = 1 << 20
		before := bytes.Clone(in)
		b, err := ValidateForAppend(in, r)
		if err != nil {
			if k := errorLabel(err); k == err.Error() || !bytes.Equal(in, before) {
				t.Fatalf("refused an input that it changed, or with %v", err)
			}
			return
		}
		if err := b.CheckCRC(); err != nil {
			t.Fatal(err)
		}
		got, err := readTestRecords(b, 0)
		if err != nil || len(got) != int(b.RecordCount()) {
			t.Fatalf("admitted %d records, %d can be read: %v", b.RecordCount(), len(got), err)
		}
		for i, e := range got {
			if e.Offset != int64(i) {
				t.Fatalf("record %d has offset %d", i, e.Offset)
			}
		}
		b.setAttributes(b.Attributes() &^ attrLogAppendTime)
		b.UpdateCRC()
		r.AfterMaxMs, r.BeforeMaxMs = math.MaxInt64, math.MaxInt64
		if _, err := ValidateForAppend(b, r); err != nil && errorLabel(err) != "timestamp" {
			t.Fatalf("not taken again: %v", err)
		}
	})
}

func TestProducerCannotSetADeleteHorizon(t *testing.T) {
	b := NewBuilder(DefaultHeaderFields(0, NoLeaderEpoch))
	b.Append(1000, []byte("k"), nil)
	sent, err := b.Build().FilterRecords(func(int32) bool { return true }, 5)
	if err != nil {
		t.Fatal(err)
	}
	got, err := ValidateForAppend(sent, defaults)
	if err != nil || got.HasDeleteHorizon() || got.CheckCRC() != nil || got.MaxTimestamp() != 1000 {
		t.Errorf("got %x, %v", []byte(got), err)
	}
}
