package compact

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/codec"
)

var t0 = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

// keyValue is the key and value of a test record. An empty value means a tombstone, and the key "-" means
// a null key.
type keyValue struct{ key, value string }

func batchAt(offset int64, c codec.Codec, recs ...keyValue) batch.Batch {
	m := batch.DefaultHeaderFields(offset, 1)
	m.Codec = c
	return batchWithHeader(m, recs...)
}

func batchWithHeader(m batch.HeaderFields, recs ...keyValue) batch.Batch {
	bl := batch.NewBuilder(m)
	for i, r := range recs {
		var key, value []byte
		if r.key != "-" {
			key = []byte(r.key)
		}
		if r.value != "" {
			value = []byte(r.value)
		}
		bl.Append(t0.UnixMilli()+int64(i), key, value, batch.RecordHeader{Key: []byte("h"), Value: []byte(r.key + r.value)})
	}
	return bl.Build()
}

func txnBatch(offset, pid int64, seq int32, recs ...keyValue) batch.Batch {
	m := batch.DefaultHeaderFields(offset, 1)
	m.ProducerID, m.ProducerEpoch, m.BaseSequence, m.Transactional = pid, 0, seq, true
	return batchWithHeader(m, recs...)
}

func markerBatch(offset, pid int64, commit bool) batch.Batch {
	m := batch.DefaultHeaderFields(offset, 1)
	m.ProducerID, m.ProducerEpoch = pid, 0
	return batch.NewEndTxnMarker(m, commit, 0, t0.UnixMilli())
}

// formatBatch formats a batch for comparison with an expected string. It also checks the CRC, and that every
// record still has its original header and timestamp.
func formatBatch(t *testing.T, b batch.Batch) string {
	if err := b.CheckCRC(); err != nil {
		t.Error(err)
	}
	s := fmt.Sprintf("[%d-%d", b.BaseOffset(), b.LastOffset())
	if b.HasDeleteHorizon() {
		s += fmt.Sprintf(" until %v", time.UnixMilli(b.BaseTimestamp()).Sub(t0))
	}
	it := b.Records(0)
	defer it.Close()
	for it.Next() {
		r := it.Record()
		if b.IsControl() {
			s += " marker"
			continue
		}
		key := string(r.Key)
		if r.Key == nil {
			key = "-"
		}
		if got := string(r.Headers[0].Value); got != key+string(r.Value) {
			t.Errorf("record %s=%s has the header of %q", key, r.Value, got)
		}
		if ts := it.Timestamp() - t0.UnixMilli(); ts != int64(r.OffsetDelta) {
			t.Errorf("record %s=%s has timestamp %d, offset delta %d", key, r.Value, ts, r.OffsetDelta)
		}
		s += fmt.Sprintf(" %d:%s=%s", it.Offset(), key, r.Value)
	}
	if err := it.Err(); err != nil {
		t.Error(err)
	}
	return s + "]"
}

// compactOnce runs one compaction round over the whole log. It returns the remaining batches and the new
// transaction index. hw is the high watermark.
func compactOnce(t *testing.T, log []batch.Batch, now time.Time, hw int64, aborted []producer.AbortedTxn, producers ...producer.SnapshotEntry) (kept []batch.Batch, index []producer.AbortedTxn) {
	t.Helper()
	keys := NewOffsetMap(0, 1<<20, 0.9, [16]byte{1}, allocateOnHeap)
	var txns TxnTracker
	txns.AddAbortedTxns(aborted)
	for _, b := range log {
		if b.IsControl() {
			if _, _, err := txns.TrackControlBatch(b); err != nil {
				t.Fatal(err)
			}
		} else if !txns.TrackDataBatch(b) {
			if ok, err := keys.AddKeysFromBatch(b); !ok || err != nil {
				t.Fatal(ok, err)
			}
		}
		keys.AdvanceNextOffsetToScan(b.NextOffset())
	}
	f := NewRecordFilter(keys, now, time.Hour, producers, hw)
	f.AddAbortedTxns(aborted)
	for _, b := range log {
		r, err := f.CompactBatch(b)
		if err != nil {
			t.Fatal(err)
		}
		if r.Batch != nil {
			kept = append(kept, r.Batch)
		}
		if r.Aborted != nil {
			index = append(index, *r.Aborted)
		}
	}
	return kept, index
}

func TestFilter(t *testing.T) {
	a, b, del := keyValue{"a", "1"}, keyValue{"b", "2"}, keyValue{"a", ""}
	abort := []producer.AbortedTxn{{ProducerID: 5, First: 0, Last: 2, LastStable: 3}}
	for name, tc := range map[string]struct {
		log       []batch.Batch
		later     time.Duration // If positive, a second round runs this much later.
		hw        int64
		aborted   []producer.AbortedTxn
		producers []producer.SnapshotEntry
		want      []string
		index     []producer.AbortedTxn
	}{
		"the latest of a key stays": {
			log:  []batch.Batch{batchAt(0, 0, a, b), batchAt(2, 0, keyValue{"a", "3"}), batchAt(3, 0, keyValue{"c", "4"})},
			want: []string{"[0-1 1:b=2]", "[2-2 2:a=3]", "[3-3 3:c=4]"},
		},
		"a batch keeps its span, whichever record goes": {
			log:  []batch.Batch{batchAt(0, 0, b, a, keyValue{"x", "y"}, keyValue{"a", "2"}, keyValue{"b", "3"}), batchAt(5, 0, keyValue{"b", "4"})},
			want: []string{"[0-4 2:x=y 3:a=2]", "[5-5 5:b=4]"},
		},
		"records without a key go": {
			log:  []batch.Batch{batchAt(0, 0, keyValue{"-", "x"}, a), batchAt(2, 0, keyValue{"-", "y"}), batchAt(3, 0, b)},
			want: []string{"[0-1 1:a=1]", "[3-3 3:b=2]"},
		},
		"a batch without records goes, the last one too": {
			log:  []batch.Batch{batchAt(0, 0, a), batchAt(1, 0, keyValue{"-", "y"})},
			want: []string{"[0-0 0:a=1]"},
		},
		"the batch at the high watermark stays without records": {
			log: []batch.Batch{batchAt(0, 0, keyValue{"-", "y"}), batchAt(1, 0, a), batchAt(2, 0, keyValue{"-", "y"})}, hw: 3, later: time.Hour,
			want: []string{"[1-1 1:a=1]", "[2-2]"},
		},
		"and goes when there are more": {
			log:  []batch.Batch{batchAt(0, 0, a), batch.NewEmptyBatch(batch.DefaultHeaderFields(1, 1), 0, 0), batchAt(2, 0, b)},
			hw:   3,
			want: []string{"[0-0 0:a=1]", "[2-2 2:b=2]"},
		},
		"a tombstone gets its horizon": {
			log:  []batch.Batch{batchAt(0, 0, a), batchAt(1, 0, del, b)},
			want: []string{"[1-2 until 1h0m0s 1:a= 2:b=2]"},
		},
		"a tombstone is there until its horizon": {
			log: []batch.Batch{batchAt(0, 0, a), batchAt(1, 0, del, b)}, later: time.Hour - time.Millisecond,
			want: []string{"[1-2 until 1h0m0s 1:a= 2:b=2]"},
		},
		"and gone from then on, while the batch keeps it": {
			log: []batch.Batch{batchAt(0, 0, a), batchAt(1, 0, del, b)}, later: time.Hour,
			want: []string{"[1-2 until 1h0m0s 2:b=2]"},
		},
		"aborted data goes, its marker stays": {
			log:     []batch.Batch{txnBatch(0, 5, 0, a), batchAt(1, 0, b), markerBatch(2, 5, false), batchAt(3, 0, a)},
			aborted: abort, want: []string{"[1-1 1:b=2]", "[2-2 marker]", "[3-3 3:a=1]"}, index: abort,
		},
		"aborted data does not supersede": {
			log:     []batch.Batch{batchAt(0, 0, a), txnBatch(1, 5, 0, keyValue{"a", "x"}), markerBatch(2, 5, false), batchAt(3, 0, b)},
			aborted: []producer.AbortedTxn{{ProducerID: 5, First: 1, Last: 2, LastStable: 3}},
			want:    []string{"[0-0 0:a=1]", "[2-2 marker]", "[3-3 3:b=2]"},
			index:   []producer.AbortedTxn{{ProducerID: 5, First: 1, Last: 2, LastStable: 3}},
		},
		"a marker of nothing gets a horizon in the second round": {
			log: []batch.Batch{txnBatch(0, 5, 0, a), markerBatch(2, 5, false), batchAt(3, 0, a)}, later: time.Minute,
			aborted: abort, want: []string{"[2-2 until 1h1m0s marker]", "[3-3 3:a=1]"},
		},
		"a commit marker stays with its data": {
			log: []batch.Batch{txnBatch(0, 5, 0, a), markerBatch(1, 5, true), batchAt(2, 0, b)}, later: 24 * time.Hour,
			want: []string{"[0-0 0:a=1]", "[1-1 marker]", "[2-2 2:b=2]"},
		},
		"a commit marker whose data went gets a horizon": {
			log: []batch.Batch{txnBatch(0, 5, 0, a), markerBatch(1, 5, true), batchAt(2, 0, a)}, later: time.Minute,
			want: []string{"[1-1 until 1h1m0s marker]", "[2-2 2:a=1]"},
		},
		"the last batch of a producer stays without records": {
			log:       []batch.Batch{txnBatch(0, 5, 0, a, b), markerBatch(2, 5, true), batchAt(3, 0, a, b)},
			producers: []producer.SnapshotEntry{{ProducerID: 5, LastOffset: 1}},
			want:      []string{"[0-1]", "[2-2 marker]", "[3-4 3:a=1 4:b=2]"},
		},
		"the last marker of a producer without data stays": {
			log: []batch.Batch{txnBatch(0, 5, 0, a), markerBatch(1, 5, true), batchAt(2, 0, a)}, later: 48 * time.Hour,
			producers: []producer.SnapshotEntry{{ProducerID: 5, LastOffset: -1, Epoch: 0}},
			want:      []string{"[1-1 until 49h0m0s marker]", "[2-2 2:a=1]"},
		},
		"a key that looks like a marker's is only a key": {
			log: []batch.Batch{
				txnBatch(0, 5, 0, a), markerBatch(1, 5, false),
				batchAt(2, 0, keyValue{string(batch.EncodeControlKey(batch.ControlAbort)), "x"}, keyValue{string(batch.EncodeControlKey(batch.ControlCommit)), "y"}),
			},
			aborted: []producer.AbortedTxn{{ProducerID: 5, First: 0, Last: 1, LastStable: 2}},
			want:    []string{"[1-1 marker]", "[2-3 2:\x00\x00\x00\x00=x 3:\x00\x00\x00\x01=y]"},
			index:   []producer.AbortedTxn{{ProducerID: 5, First: 0, Last: 1, LastStable: 2}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			kept, index := compactOnce(t, tc.log, t0, tc.hw, tc.aborted, tc.producers...)
			if tc.later > 0 {
				kept, index = compactOnce(t, kept, t0.Add(tc.later), tc.hw, index, tc.producers...)
			}
			var got []string
			for _, b := range kept {
				got = append(got, formatBatch(t, b))
			}
			if diff := cmp.Diff(tc.want, got); diff != "" {
				t.Error(diff)
			}
			if diff := cmp.Diff(tc.index, index); diff != "" {
				t.Errorf("transaction index: %s", diff)
			}
		})
	}
}

// TestFilterKeepsHeader checks that a batch keeps its offsets, codec, flags and producer fields when
// compaction removes some of its records.
func TestFilterKeepsHeader(t *testing.T) {
	for c := codec.None; c <= codec.Zstd; c++ {
		for _, appendTime := range []bool{false, true} {
			m := batch.HeaderFields{
				BaseOffset: 7, LeaderEpoch: 3, Codec: c, LogAppendTime: appendTime,
				ProducerID: 9, ProducerEpoch: 2, BaseSequence: 40, Transactional: true,
			}
			in := batchWithHeader(m, keyValue{"a", "1"}, keyValue{"b", "2"}, keyValue{"a", ""})
			kept, _ := compactOnce(t, []batch.Batch{in}, t0, 0, nil)
			if len(kept) != 1 {
				t.Fatalf("%d batches", len(kept))
			}
			b := kept[0]
			if b.Codec() != c || b.UsesLogAppendTime() != appendTime || b.LeaderEpoch() != 3 || b.ProducerID() != 9 || b.ProducerEpoch() != 2 ||
				b.BaseSequence() != 40 || b.LastSequence() != 42 || !b.IsTransactional() || b.IsControl() || b.BaseOffset() != 7 || b.LastOffset() != 9 {
				t.Errorf("%v: header %x became %x", c, in[:batch.HeaderLen], b[:batch.HeaderLen])
			}
			if b.RecordCount() != 2 || b.MaxTimestamp() != in.MaxTimestamp() || !b.HasDeleteHorizon() {
				t.Errorf("%v: %d records, newest %d of %d", c, b.RecordCount(), b.MaxTimestamp(), in.MaxTimestamp())
			}
		}
	}
}

// TestFilterMemory compacts small batches whose records decompress to a lot. The round
// must not hold a record in memory.
func TestFilterMemory(t *testing.T) {
	slow.Test(t)
	const size, most = 16 << 20, 24 << 20
	zeros := strings.Repeat("\x00", size)
	log := []batch.Batch{
		batchAt(0, codec.Zstd, keyValue{"a", zeros}, keyValue{"b", "1"}),
		batchAt(2, codec.Zstd, keyValue{"a", zeros}, keyValue{"b", ""}),
		batchAt(4, codec.Zstd, keyValue{zeros, "2"}),
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	kept, _ := compactOnce(t, log, t0, 0, nil)
	runtime.ReadMemStats(&after)
	if n := after.TotalAlloc - before.TotalAlloc; n > most {
		t.Errorf("%d bytes were allocated", n)
	}
	if len(kept) != 2 || kept[0].RecordCount() != 2 || kept[1].RecordCount() != 1 {
		t.Errorf("%d batches were kept", len(kept))
	}
}

// allocateOnHeap allocates from the Go heap, so its release function does nothing.
func allocateOnHeap(bytes int) ([]byte, func()) { return make([]byte, bytes), func() {} }

// TestMapMemory checks that an OffsetMap uses at most 1.5 times its memory limit while it grows, and
// that Close frees all its memory.
func TestMapMemory(t *testing.T) {
	for _, slots := range []int{2000, 3000, 4096, 5000, 50_001} {
		held, most := 0, 0
		m := NewOffsetMap(0, int64(slots*slotBytes), 0.9, [16]byte{1}, func(bytes int) ([]byte, func()) {
			held += bytes
			most = max(most, held)
			return make([]byte, bytes), func() { held -= bytes }
		})
		for i := int64(0); !m.IsFull(); i++ {
			if _, err := m.AddKeysFromBatch(batchAt(i, 0, keyValue{fmt.Sprint(i), "x"})); err != nil {
				t.Fatal(err)
			}
		}
		if m.Len() != slots*9/10 {
			t.Errorf("%d of %d slots are used", m.Len(), slots)
		}
		if limit := slots*slotBytes*3/2 + slotBytes; most > limit {
			t.Errorf("a map of %d slots held %d bytes, more than %d", slots, most, limit)
		}
		if held != slots*slotBytes {
			t.Errorf("a map of %d slots holds %d bytes", slots, held)
		}
		if m.Close(); held != 0 {
			t.Errorf("%d bytes are held after the end", held)
		}
	}
}

func TestMap(t *testing.T) {
	m := NewOffsetMap(0, 3000*slotBytes, 0.9, [16]byte{1}, allocateOnHeap)
	next := int64(0)
	key := func(i int64) string { return fmt.Sprint(i % 2000) }
	for ; next < 5000; next += 10 {
		var recs []keyValue
		for i := range int64(10) {
			recs = append(recs, keyValue{key(next + i), "x"})
		}
		if ok, err := m.AddKeysFromBatch(batchAt(next, 0, recs...)); !ok || err != nil {
			t.Fatal(next, ok, err)
		}
	}
	if m.Len() != 2000 || m.NextOffsetToScan() != 5000 || m.IsFull() {
		t.Errorf("%d keys below %d, full %v", m.Len(), m.NextOffsetToScan(), m.IsFull())
	}
	for i := range int64(2000) {
		want := 4000 + i
		if i >= 1000 {
			want -= 2000
		}
		if got := lookupKeyOffset(m, fmt.Sprint(i)); got != want {
			t.Fatalf("key %d at %d, want %d", i, got, want)
		}
	}
	if got := lookupKeyOffset(m, "none"); got != -1 {
		t.Errorf("a key that is not there is at %d", got)
	}
}

// lookupKeyOffset returns the latest offset that m has for key, or -1.
func lookupKeyOffset(m *OffsetMap, key string) int64 {
	m.hasher.reset()
	m.hasher.Write([]byte(key))
	return m.table.get(m.hasher.sum())
}

// TestMapFull checks that a map that becomes full in the middle of a batch stops at the first record
// that does not fit.
func TestMapFull(t *testing.T) {
	m := NewOffsetMap(100, 10*slotBytes, 0.5, [16]byte{1}, allocateOnHeap)
	many := func(from, n int) (recs []keyValue) {
		for i := range n {
			recs = append(recs, keyValue{fmt.Sprint(from + i), "x"})
		}
		return recs
	}
	if ok, err := m.AddKeysFromBatch(batchAt(95, 0, many(0, 8)...)); !ok || err != nil || m.Len() != 3 {
		t.Fatal(ok, err, m.Len()) // The map ignores offsets below 100.
	}
	if ok, err := m.AddKeysFromBatch(batchAt(103, 0, many(5, 6)...)); ok || err != nil || m.NextOffsetToScan() != 108 || !m.IsFull() || m.Len() != 5 {
		t.Fatalf("%v, %v: %d keys below %d", ok, err, m.Len(), m.NextOffsetToScan())
	}
	// Even the smallest map must take one key, so that every round makes progress.
	m = NewOffsetMap(0, 1, 0.1, [16]byte{1}, allocateOnHeap)
	if ok, err := m.AddKeysFromBatch(batchAt(0, codec.Zstd, many(0, 5000)...)); ok || err != nil || m.NextOffsetToScan() != 1 || m.Len() != 1 {
		t.Fatalf("%v, %v: %d keys below %d", ok, err, m.Len(), m.NextOffsetToScan())
	}
}

func TestMake(t *testing.T) {
	ago := func(h int) int64 { return t0.Add(-time.Duration(h) * time.Hour).UnixMilli() }
	segs := []SegmentInfo{
		{Base: 0, End: 10, SizeBytes: 100, NewestMs: ago(9), FirstMs: ago(9)},
		{Base: 10, End: 20, SizeBytes: 200, NewestMs: ago(5), FirstMs: ago(6)},
		{Base: 20, End: 30, SizeBytes: 300, NewestMs: ago(1), FirstMs: ago(2)},
	}
	for name, tc := range map[string]struct {
		rules                           Settings
		checkpoint, start, end, decided int64
		want                            Plan
		due                             bool
	}{
		"nothing compacted before":     {Settings{MinRatio: 0.99}, 0, 0, 35, 35, Plan{0, 30, 600, 600, false}, true},
		"half of it":                   {Settings{MinRatio: 0.5}, 20, 0, 35, 35, Plan{20, 30, 300, 600, false}, false},
		"a little more than half":      {Settings{MinRatio: 0.49}, 20, 0, 35, 35, Plan{20, 30, 300, 600, false}, true},
		"inside a segment":             {Settings{}, 25, 0, 35, 35, Plan{25, 30, 300, 600, false}, true},
		"all of it":                    {Settings{}, 30, 0, 35, 35, Plan{30, 30, 0, 600, false}, false},
		"an open transaction":          {Settings{}, 0, 0, 35, 29, Plan{0, 20, 300, 300, false}, true},
		"open from the first on":       {Settings{}, 0, 0, 35, 5, Plan{0, 0, 0, 0, false}, false},
		"young records wait":           {Settings{MinLag: 3 * time.Hour}, 0, 0, 35, 35, Plan{0, 20, 300, 300, false}, true},
		"exactly as old as they must":  {Settings{MinLag: time.Hour}, 0, 0, 35, 35, Plan{0, 30, 600, 600, false}, true},
		"young ones that were done":    {Settings{MinLag: 3 * time.Hour}, 30, 0, 35, 35, Plan{30, 30, 0, 600, false}, false},
		"overdue":                      {Settings{MinRatio: 1, MaxLag: time.Hour}, 20, 0, 35, 35, Plan{20, 30, 300, 600, true}, true},
		"exactly as old as they may":   {Settings{MinRatio: 1, MaxLag: 2 * time.Hour}, 20, 0, 35, 35, Plan{20, 30, 300, 600, false}, false},
		"the checkpoint is below":      {Settings{}, 5, 12, 35, 35, Plan{12, 30, 500, 600, false}, true},
		"the checkpoint is above":      {Settings{}, 50, 12, 35, 35, Plan{12, 30, 500, 600, false}, true},
		"the start is in the open one": {Settings{}, 5, 33, 35, 35, Plan{33, 33, 0, 600, false}, false},
	} {
		t.Run(name, func(t *testing.T) {
			got := NewPlan(segs, tc.rules, t0, tc.checkpoint, tc.start, tc.end, tc.decided)
			if got != tc.want || got.ShouldRun(tc.rules) != tc.due {
				t.Errorf("%+v, due %v; want %+v", got, got.ShouldRun(tc.rules), tc.want)
			}
		})
	}
}

func TestGroups(t *testing.T) {
	seg := func(base, end, size int64) SegmentInfo {
		return SegmentInfo{Base: base, End: end, SizeBytes: size, IndexBytes: 8, TimesBytes: 12}
	}
	l := SegmentSizeLimits{SizeBytes: 100, IndexBytes: 36}
	for name, tc := range map[string]struct {
		segs []SegmentInfo
		want []int
	}{
		"none":                {nil, nil},
		"as many as fit":      {[]SegmentInfo{seg(0, 1, 50), seg(1, 2, 50), seg(2, 3, 1)}, []int{2, 3}},
		"one is too large":    {[]SegmentInfo{seg(0, 1, 500), seg(1, 2, 50), seg(2, 3, 50)}, []int{1, 3}},
		"the index is full":   {[]SegmentInfo{seg(0, 1, 1), seg(1, 2, 1), seg(2, 3, 1), seg(3, 4, 1)}, []int{3, 4}},
		"offsets just fit":    {[]SegmentInfo{seg(5, 6, 1), seg(6, 1<<31+5, 1)}, []int{2}},
		"offsets are too far": {[]SegmentInfo{seg(5, 6, 1), seg(6, 1<<31+6, 1)}, []int{1, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			if diff := cmp.Diff(tc.want, GroupSegmentsBySize(tc.segs, l)); diff != "" {
				t.Error(diff)
			}
		})
	}
}
