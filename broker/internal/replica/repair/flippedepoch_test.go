package repair

import (
	"slices"
	"testing"

	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// This flips each bit in the epochs 0 to 3 of four batches, at each distance from the end of a segment. The node is then killed
// before it has stored its list of epochs.
func TestEachFlippedEpochIsRepaired(t *testing.T) {
	for digits := range int32(4 * 4 * 4 * 4) {
		four := []int32{digits >> 6, digits >> 4 & 3, digits >> 2 & 3, digits & 3}
		if !slices.IsSorted(four) {
			continue
		}
		for _, before := range []int{0, 4, 5, 6, 7} {
			want := slices.Concat(make([]int32, before), four, []int32{four[3], four[3]})
			for flip := range 4 * 2 {
				at, flipped := before+flip/2, slices.Clone(want)
				flipped[at] ^= 1 << (flip % 2)
				repairFlippedEpoch(t, want, flipped, at, true)
				if !slices.IsSorted(flipped) { // Otherwise only the list in memory shows the fault.
					repairFlippedEpoch(t, want, flipped, at, false)
				}
			}
		}
	}
}

func repairFlippedEpoch(t *testing.T, want, flipped []int32, at int, scrubsFirst bool) {
	all := newReplicas(t, 2, false)
	own, other := all[0], all[1]
	for _, epoch := range want {
		own.add(epoch, false, "a=1")
		other.add(epoch, false, "a=1")
	}
	own.changeBatches(Range{int64(at), int64(at + 1)}, func(b batch.Batch) { b.SetLeaderEpoch(flipped[at]) })
	if scrubsFirst {
		own.scrubEpochs()
	}
	own = own.afterKill()
	must(t, own.CheckEnd(3))
	for range 3 {
		own.scrubEpochs()
		own.repairFrom(other)
	}
	var stored, listed []int32
	for b, err := range own.Batches(0, own.EndOffset()) {
		if err == nil {
			stored, listed = append(stored, b.LeaderEpoch()), append(listed, own.EpochForOffset(b.BaseOffset()))
		}
	}
	if !slices.Equal(stored, want) || !slices.Equal(listed, want) {
		t.Errorf("%v became %v; a scrub came first: %t; the batches now have %v, and the list has %v", want, flipped, scrubsFirst, stored, listed)
	}
}

func (r testReplica) scrubEpochs() {
	for offset := int64(0); offset >= 0; {
		var err error
		offset, err = r.Scrub(offset, logstore.ScrubOptions{Replicated: true})
		must(r.t, err)
	}
}
