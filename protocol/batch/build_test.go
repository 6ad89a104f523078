package batch

import (
	"bytes"
	"encoding/hex"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/protocol/codec"
)

func TestBuilder(t *testing.T) {
	if b := NewBuilder(DefaultHeaderFields(0, 0)).Build(); b != nil {
		t.Errorf("a batch of nothing is %d bytes", len(b))
	}
	bl := NewBuilder(DefaultHeaderFields(5, 2))
	if bl.UncompressedSize() != HeaderLen || bl.RecordCount() != 0 {
		t.Errorf("empty: %d bytes, %d records", bl.UncompressedSize(), bl.RecordCount())
	}
	bl.Append(7, []byte("k"), nil)
	bl.Append(3, nil, []byte{})
	size := bl.UncompressedSize()
	if bl.RecordCount() != 2 {
		t.Errorf("%d records of 2", bl.RecordCount())
	}
	b := bl.Build()
	if len(b) != size || b.NextOffset() != 7 || b.RecordCount() != 2 || b.BaseTimestamp() != 7 || b.MaxTimestamp() != 7 {
		t.Errorf("%d bytes of %d, %d records up to %d, times %d to %d", len(b), size, b.RecordCount(), b.NextOffset(), b.BaseTimestamp(), b.MaxTimestamp())
	}
	want := []testRecord{{5, 7, []byte("k"), nil, nil}, {6, 3, nil, []byte{}, nil}}
	got, err := readTestRecords(b, 0)
	if diff := diffRecords(want, got); err != nil || diff != "" {
		t.Errorf("%v, appended (-), read (+):\n%s", err, diff)
	}
}

// TestRetain checks that FilterRecords preserves the selected records and the batch header, with
// every codec.
func TestRetain(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		all := drawRecords(t)
		m := HeaderFields{
			BaseOffset: 70, LeaderEpoch: 3, ProducerID: 9, ProducerEpoch: 2, BaseSequence: 40, Transactional: true,
			Codec: drawCodec(t), LogAppendTime: rapid.Bool().Draw(t, "append time"),
		}
		b := buildBatch(m, all)
		horizon := rapid.SampledFrom([]int64{NoTimestamp, 5, 1 << 41}).Draw(t, "horizon")
		keep := rapid.SliceOfN(rapid.Bool(), len(all), len(all)).Draw(t, "keep")
		keep[rapid.IntRange(0, len(all)-1).Draw(t, "kept at least")] = true
		var want []testRecord
		newest := int64(NoTimestamp)
		for i, e := range all {
			if e.Offset += m.BaseOffset; m.LogAppendTime {
				e.Timestamp = b.MaxTimestamp()
			}
			if keep[i] {
				want, newest = append(want, e), max(newest, e.Timestamp)
			}
		}
		kept, err := b.FilterRecords(func(i int32) bool { return keep[i] }, horizon)
		if err != nil {
			t.Fatal(err)
		}
		got, err := readTestRecords(kept, 0)
		if diff := diffRecords(want, got); err != nil || diff != "" || kept.CheckCRC() != nil {
			t.Fatalf("%v, %v, want (-), got (+):\n%s", err, kept.CheckCRC(), diff)
		}
		if kept.RecordCount() != int32(len(want)) || kept.LastOffset() != b.LastOffset() || kept.MaxTimestamp() != newest ||
			kept.HasDeleteHorizon() != (horizon != NoTimestamp) || kept.HasDeleteHorizon() && kept.BaseTimestamp() != horizon ||
			kept.Codec() != m.Codec || kept.UsesLogAppendTime() != m.LogAppendTime || kept.LeaderEpoch() != 3 ||
			kept.ProducerID() != 9 || kept.LastSequence() != b.LastSequence() || !kept.IsTransactional() {
			t.Fatalf("header %x became %x", b[:HeaderLen], kept[:HeaderLen])
		}
		// A batch that already has a delete horizon keeps it.
		again, err := kept.FilterRecords(func(int32) bool { return true }, NoTimestamp)
		if err != nil || !bytes.Equal(again, kept) {
			t.Fatalf("%x became %x, %v", []byte(kept), []byte(again), err)
		}
	})
}

// TestBuildGolden compares the output of a Builder with bytes that were derived by hand from the
// format specification.
func TestBuildGolden(t *testing.T) {
	m := HeaderFields{BaseOffset: 1, LeaderEpoch: 2, ProducerID: 3, ProducerEpoch: 4, BaseSequence: 5, Transactional: true}
	bl := NewBuilder(m)
	bl.Append(1000, []byte("k"), []byte("v"), RecordHeader{Key: []byte("h")})
	bl.Append(1001, nil, nil)
	b := bl.Build()
	const want = "0000000000000001" + "00000044" + "00000002" + "02" + // Up to the CRC.
		"0010" + "00000001" + "00000000000003e8" + "00000000000003e9" +
		"0000000000000003" + "0004" + "00000005" + "00000002" +
		"16" + "00" + "00" + "00" + "026b" + "0276" + "02" + "0268" + "01" + // Record 0, 11 bytes.
		"0c" + "00" + "02" + "02" + "01" + "01" + "00"
	got := hex.EncodeToString(b[:atCRC]) + hex.EncodeToString(b[atAttributes:])
	if got != want {
		t.Errorf("built\n%s, want\n%s", got, want)
	}
}

func TestEmpty(t *testing.T) {
	m := DefaultHeaderFields(40, 1)
	m.Codec, m.ProducerID, m.BaseSequence = codec.Zstd, 9, 2
	b, rest, err := ParseFirstBatch(NewEmptyBatch(m, 4, 77))
	if err != nil || len(rest) != 0 || b.CheckCRC() != nil {
		t.Fatalf("%v, CRC %v", err, b.CheckCRC())
	}
	if b.NextOffset() != 45 || b.LastSequence() != 6 || b.RecordCount() != 0 || b.MaxTimestamp() != 77 || b.BaseTimestamp() != NoTimestamp || b.Codec() != codec.None {
		t.Errorf("%x", []byte(b))
	}
	if got, err := readTestRecords(b, 0); err != nil || len(got) != 0 {
		t.Errorf("%d records of none, %v", len(got), err)
	}
}

func TestEndTxn(t *testing.T) {
	for _, commit := range []bool{true, false} {
		m := HeaderFields{BaseOffset: 3, LeaderEpoch: 4, ProducerID: 5, ProducerEpoch: 6, BaseSequence: 7, Codec: codec.Gzip}
		b := NewEndTxnMarker(m, commit, 88, 99)
		if !b.IsControl() || !b.IsTransactional() || b.BaseSequence() != NoSequence || b.Codec() != codec.None ||
			b.ProducerID() != 5 || b.ProducerEpoch() != 6 || b.BaseOffset() != 3 || b.LeaderEpoch() != 4 {
			t.Errorf("header %x", []byte(b[:HeaderLen]))
		}
		got, err := readTestRecords(b, 0)
		if err != nil || len(got) != 1 {
			t.Fatal(got, err)
		}
		var key kmsg.ControlRecordKey
		var marker kmsg.EndTxnMarker
		if err := key.ReadFrom(got[0].Key); err != nil {
			t.Fatal(err)
		}
		if err := marker.ReadFrom(got[0].Value); err != nil {
			t.Fatal(err)
		}
		want := kmsg.ControlRecordKeyTypeAbort
		if commit {
			want = kmsg.ControlRecordKeyTypeCommit
		}
		if key.Version != 0 || key.Type != want || marker.Version != 0 || marker.CoordinatorEpoch != 88 || got[0].Timestamp != 99 {
			t.Errorf("%+v, %+v at %d", key, marker, got[0].Timestamp)
		}
		typ, ok := ParseControlType(got[0].Key)
		if epoch, ok2 := ParseEndTxnMarker(got[0].Value); !ok || !ok2 || epoch != 88 || (typ == ControlCommit) != commit {
			t.Errorf("read as type %d, epoch %d, %v %v", typ, epoch, ok, ok2)
		}
	}
}

func TestControl(t *testing.T) {
	recs := []ControlRecord{{2, []byte("a")}, {5, []byte("b")}, {6, []byte("c")}}
	b := NewControlBatch(DefaultHeaderFields(8, 9), 1, recs...)
	it := b.Records(0)
	for _, want := range recs {
		if !it.Next() {
			t.Fatal(it.Err())
		}
		if typ, ok := ParseControlType(it.Record().Key); !ok || typ != want.Type || !bytes.Equal(it.Record().Value, want.Value) {
			t.Errorf("type %d, value %q, want %+v", typ, it.Record().Value, want)
		}
	}
	if it.Next() || b.IsTransactional() || !b.IsControl() || NewControlBatch(DefaultHeaderFields(0, 0), 0) != nil {
		t.Error("one record too many, transactional, no control or not nothing")
	}
	for name, tc := range map[string]struct {
		key  []byte
		want int16
		ok   bool
	}{
		"short":            {[]byte{0, 0, 1}, 0, false},
		"negative version": {[]byte{0xff, 0xff, 0, 1}, 0, false},
		"newer version":    {[]byte{0, 9, 0, 1, 5}, 1, true},
		"unknown type":     {[]byte{0, 0, 0, 99}, 99, true},
	} {
		if typ, ok := ParseControlType(tc.key); typ != tc.want || ok != tc.ok {
			t.Errorf("%s: %d, %v", name, typ, ok)
		}
	}
	if _, ok := ParseEndTxnMarker([]byte{0, 0, 0, 0, 1}); ok {
		t.Error("a marker of five bytes")
	}
	if _, ok := ParseEndTxnMarker([]byte{0x80, 0, 0, 0, 0, 1}); ok {
		t.Error("a marker of a negative version")
	}
}
