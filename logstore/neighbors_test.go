package logstore

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// wantCorrupt checks that a scrub refuses exactly the batches [from, to), and that a refill with only those batches mends the log.
func (w writtenLog) wantCorrupt(t *testing.T, when string, from, to int) {
	t.Helper()
	scrubAll(t, w.Log)
	ranges := w.CorruptRanges()
	if len(ranges) != 1 || ranges[0].Position != int64(128*from) || ranges[0].SizeBytes != int64(128*(to-from)) {
		t.Fatalf("%s: the corrupt ranges are %+v, want the batches from %d to %d", when, ranges, from, to)
	}
	for _, b := range slices.Concat(w.batches[:from], w.batches[to:]) {
		span, err := readSpan(w.Log, b.base, 1, ToEnd)
		if err != nil || string(spanBytes(t, span)) != b.bytes {
			t.Fatalf("%s: the read at offset %d returns %d bytes and the error %v", when, b.base, span.Len(), err)
		}
		span.Release()
	}
	if err := (stoppedLog{batches: w.batches[from:to]}).mend(w.Log); err != nil {
		t.Fatalf("%s: %v", when, err)
	}
	if scrubAll(t, w.Log); w.Corruption() != nil || !slices.Equal(readValidBatches(t, w.Log), w.batches) {
		t.Fatalf("%s: after the refill, the corruption is %v", when, w.Corruption())
	}
}

func TestFlippedBitOfAHeaderCostsOneBatch(t *testing.T) {
	slow.Test(t)
	for name, c := range testLayouts {
		for i := range c.offsets {
			for bit := range 8 * 21 {
				w := writeLog(t, c.config, c.offsets...)
				w.flip(t, i, bit)
				w.wantCorrupt(t, fmt.Sprintf("%s, bit %d of batch %d", name, bit, i), i, i+1)
			}
		}
	}
}

func TestBadSectorCostsOnlyItsBatches(t *testing.T) {
	for _, filler := range []byte{0, 0xa5} {
		for name, c := range map[string]struct {
			isCompacted bool
			at, n       int
			from, to    int
		}{
			"at the start":           {false, 0, 200, 0, 2},
			"in the middle":          {false, 3*128 + 70, 300, 3, 6},
			"within one head":        {false, 4*128 + 6, 12, 4, 5},
			"at the end":             {false, 7*128 + 10, 2*128 - 10, 7, 9},
			"where gaps may be open": {true, 4 * 128, 128, 3, 6},
		} {
			w := writeLog(t, Config{Compact: c.isCompacted}, 0, 1, 2, 3, 4, 5, 6, 7, 8)
			w.change(t, int64(c.at), bytes.Repeat([]byte{filler}, c.n))
			w.wantCorrupt(t, fmt.Sprintf("%s, filled with %#x", name, filler), c.from, c.to)
		}
	}
}

func TestNeighborWithAFlippedBitIsNotBelieved(t *testing.T) {
	for name, c := range map[string]struct {
		layout           string
		flipped, bit     int
		zeroed, from, to int
	}{
		"an epoch":                    {"without gaps", 1, 8 * 15, 3, 1, 4},
		"an offset":                   {"without gaps", 4, 8*7 + 3, 2, 2, 5},
		"an offset that closes a gap": {"compacted", 2, 8*7 + 2, 3, 2, 6},
	} {
		w := writeLog(t, testLayouts[c.layout].config, testLayouts[c.layout].offsets...)
		w.flip(t, c.flipped, c.bit)
		w.change(t, int64(128*c.zeroed), make([]byte, 128))
		w.wantCorrupt(t, name, c.from, c.to)
	}
}

// The batches of another partition have valid checksums, and the same offsets and leader epochs.
func TestNoBatchOfAnotherFileIsBelieved(t *testing.T) {
	for _, valueBytes := range []int{57, 70} {
		w := writeLog(t, Config{}, 0, 1, 2)
		var other []byte
		for offset := range int64(3) {
			b := plainBatch(1, t0, string(make([]byte, valueBytes)))
			b.SetBaseOffset(offset)
			b.SetLeaderEpoch(2)
			other = append(other, b...)
		}
		w.change(t, 0, other[:3*128])
		w.wantCorrupt(t, fmt.Sprintf("values of %d bytes", valueBytes), 0, 3)
	}
}

// After a kill, the producer state is rebuilt without the batches of a corrupt range.
func TestRetryOfACorruptBatchIsNotAppendedAgain(t *testing.T) {
	disk := fixedBootIDFS{vfs.NewMemFS()}
	s, l := openLog(t, disk, Config{})
	send := func(producerID int64, sequence int32) (AppendResult, error) {
		return l.Append(t0, producerBatch(producerID, 0, sequence, 1, false, t0), 1, producer.Client)
	}
	for _, b := range [][2]int32{{1, 0}, {1, 1}, {2, 0}} {
		mustAppend(t, l, producerBatch(int64(b[0]), 0, b[1], 1, false, t0))
	}
	batches := readValidBatches(t, l)
	if err := errors.Join(s.RunMaintenance(t0), s.CloseWithoutFlush()); err != nil {
		t.Fatal(err)
	}
	overwrite(t, disk, l.state.Load().segments[0].DataFilePath(), batches[1].position+65, []byte("x"))
	_, l = openLog(t, disk, Config{})
	if a, err := send(1, 1); !errors.As(err, new(*CorruptRangeError)) {
		t.Errorf("the retry gets %+v and the error %v", a, err)
	}
	if _, err := send(2, 1); err != nil {
		t.Errorf("a producer with a later batch gets the error %v", err)
	}
	if err := (stoppedLog{batches: batches}).mend(l); err != nil {
		t.Fatal(err)
	}
	if a, err := send(1, 1); err != nil || !a.Duplicate || a.Base != 1 {
		t.Errorf("after the repair, the retry gets %+v and the error %v", a, err)
	}
}
