package repair

import (
	"bytes"
	"io/fs"
	"path"
	"slices"
	"testing"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// This flips each bit in the epochs 0 to 3 of four batches, at each distance from the end of a segment. The node is then killed
// before it has stored its list of epochs.
func TestEachFlippedEpochIsRepaired(t *testing.T) {
	slow.Test(t)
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

// The start cuts that batch off, because replicas compare their last epochs. No other replica may have it.
func TestLastBatchWithAFlippedEpochIsKept(t *testing.T) {
	own := newReplicas(t, 1, false)[0]
	for range 8 { // They fill a segment. A truncation removes damaged bytes only if they begin theirs.
		own.add(0, false, "a=1")
	}
	own.add(0, false, "a=only-here")
	own.changeBatches(Range{8, 9}, func(b batch.Batch) { b.SetLeaderEpoch(1) })
	own.scrubEpochs()
	own = own.afterKill()
	if must(t, own.CheckEnd(3)); own.EndOffset() != 8 {
		t.Fatalf("the log ends at %d", own.EndOffset())
	}
	files, err := own.disk.ReadDir(own.Dir())
	must(t, err)
	if !slices.ContainsFunc(files, func(f fs.DirEntry) bool {
		content, _ := vfs.ReadFile(own.disk, path.Join(own.Dir(), f.Name()))
		return bytes.Contains(content, []byte("only-here"))
	}) {
		t.Error("no file has the record")
	}
}

func (r testReplica) scrubEpochs() {
	for offset := int64(0); offset >= 0; {
		var err error
		offset, err = r.Scrub(offset, logstore.ScrubOptions{Replicated: true})
		must(r.t, err)
	}
}
