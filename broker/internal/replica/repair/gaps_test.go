package repair

import (
	"fmt"
	"maps"
	"math"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// replicasWithGap returns two replicas with the batches left at offset 1 and right at offset 4, and a gap between them.
// If inGap is not empty, the batch at offset 2 has this record and stays.
func replicasWithGap(t *testing.T, inGap string, after int) []testReplica {
	all := newReplicas(t, 2, true)
	for _, r := range all {
		r.add(1, false, "first=1")
		r.add(1, false, "a=left")
		r.add(1, false, map[bool]string{true: "b=old", false: inGap}[inGap == ""])
		r.add(1, false, "b=old")
		r.add(1, false, "b=right")
		for i := range after {
			r.add(1, false, fmt.Sprint(i, "=later"))
		}
		r.add(1, false, "filler="+strings.Repeat("x", 500))
		r.SetHighWatermark(math.MaxInt64)
		r.compact()
	}
	return all
}

func repairInTurns(all []testReplica, first int) {
	for i := first; i < first+4; i++ {
		all[i%2].repairFrom(all[1-i%2])
	}
}

// The tests run in a bubble, so that the batches of both replicas get the same timestamps.
func TestGapBetweenTwoHolesIsNoLoss(t *testing.T)   { synctest.Test(t, checkGapIsNoLoss) }
func TestBatchThatBothHaveLostIsNoGap(t *testing.T) { synctest.Test(t, checkLossIsNoGap) }

func checkGapIsNoLoss(t *testing.T) {
	const length, magic, checksum, lastByte = 11, 16, 18, -1
	for _, at := range []int{0, length, magic, checksum, lastByte} {
		for variant := range 4 { // Which replica repairs first, and whether right ends its segment.
			all := replicasWithGap(t, "", variant/2)
			want := all[0].table()
			for i, h := range []Range{{1, 2}, {4, 5}} {
				all[i].harmWith(h, func(b batch.Batch) { b[(at+len(b))%len(b)] ^= 4 })
			}
			if a, b := all[0].Holes(), all[1].Holes(); len(a) != 1 || len(b) != 1 || b[0].From >= a[0].To {
				t.Fatalf("byte %d: the holes %+v and %+v do not share the gap", at, a, b)
			}
			repairInTurns(all, variant%2)
			for i, r := range all {
				if r.Damage() != nil || !maps.Equal(r.table(), want) {
					t.Errorf("byte %d, variant %d: replica %d has the holes %+v", at, variant, i, r.Holes())
				}
			}
		}
	}
}

func checkLossIsNoGap(t *testing.T) {
	for name, change := range map[string]func(batch.Batch){
		"a bit": func(b batch.Batch) { b[len(b)-1] ^= 1 }, "zeros": func(b batch.Batch) { clear(b) },
	} {
		all := replicasWithGap(t, "c=lost", 1)
		all[0].harmWith(Range{1, 3}, change)
		all[1].harmWith(Range{2, 5}, change)
		repairInTurns(all, 0)
		for i, r := range all {
			if d := r.Damage(); d == nil || d.From != 2 {
				t.Errorf("%s: replica %d has the damage %v", name, i, d)
			}
		}
	}
}
