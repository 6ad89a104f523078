package repair

import (
	"slices"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// A start after a crash gives a hole the leader epoch before it. Here the batch in the hole had epoch 2, which no other has.
func TestHoleThatHidesAnEpoch(t *testing.T) {
	for _, isKnownCommitted := range []bool{false, true} {
		all := newReplicas(t, 3, false)
		own, diverged, intact := all[0], all[1], all[2]
		for _, r := range all {
			r.add(1, false, "a=1")
			r.SetHighWatermark(1)
		}
		own.add(1, false, "b=damaged")
		own.add(3, false, "c=3")
		own.harm(Range{1, 2})
		diverged.add(1, false, "b=diverged")
		intact.add(2, false, "b=committed")
		if isKnownCommitted {
			intact.SetHighWatermark(2)
		}
		got := own.repairAs(2, diverged, intact)
		if own.SetHighWatermark(3); got.Filled != 1 || own.table()["b"] != "committed" || own.EpochForOffset(1) != 2 {
			t.Errorf("got %+v, the table %v and epoch %d", got, own.table(), own.EpochForOffset(1))
		}
	}
}

// The hole could hide epoch 2, but the replica that has committed epoch 2 has other records before it. With its batch in the
// hole, our log would seem to agree with that replica up to there.
func TestHoleIsNotFilledFromAnotherHistory(t *testing.T) {
	for _, compact := range []bool{false, true} {
		all := newReplicas(t, 2, compact)
		own, leader := all[0], all[1]
		for _, r := range all {
			r.add(1, false, "a=1")
		}
		own.add(1, false, "b=diverged")
		own.add(1, false, "c=damaged")
		own.add(3, false, "d=diverged")
		own.harm(Range{2, 3})
		leader.add(2, false, "e=committed")
		leader.add(2, false, "f=committed")
		leader.SetHighWatermark(3)
		if got := own.repairFrom(leader); got.Filled != 0 || !got.LeaderDiffers {
			t.Errorf("compacted: %t: got %+v and epoch %d", compact, got, own.EpochForOffset(2))
		}
	}
}

// An unclean election has overruled what the first of the other replicas has committed in epoch 2.
func TestProvenBatchGoesBeforeOneOfAHiddenEpoch(t *testing.T) {
	all := newReplicas(t, 3, false)
	own, overruled, leader := all[0], all[1], all[2]
	for _, r := range all {
		r.add(1, false, "a=1")
	}
	for _, r := range []testReplica{own, leader} {
		r.add(1, false, "b=ours")
		r.add(3, false, "c=3")
	}
	own.harm(Range{1, 2})
	overruled.add(2, false, "b=overruled")
	overruled.SetHighWatermark(2)
	own.repairAs(2, overruled, leader)
	if own.SetHighWatermark(3); own.table()["b"] != "ours" {
		t.Errorf("the log has %v", own.table())
	}
}

// Nothing intact follows the hole at once, so the epoch at its end is only the one before it.
func TestHiddenEpochWithoutAnIntactNeighbor(t *testing.T) {
	for name, tc := range map[string]struct {
		compact bool
		after   func(own testReplica) // What our log has after the hole at offset 1.
	}{
		"the end of a leader's log": {false, func(own testReplica) { own.AssignEpoch(3) }},
		"a gap of compaction":       {true, testReplica.addAfterGap},
	} {
		for _, isKnownCommitted := range []bool{false, true} {
			all := newReplicas(t, 2, tc.compact)
			own, intact := all[0], all[1]
			for _, r := range all {
				r.add(1, false, "a=1")
				r.SetHighWatermark(1)
			}
			own.add(1, false, "b=damaged")
			own.harm(Range{1, 2})
			tc.after(own)
			intact.add(2, false, "b=committed")
			if isKnownCommitted {
				intact.SetHighWatermark(2)
			}
			got := own.repairAs(1, intact)
			if got.Filled == 0 || own.EpochForOffset(1) != 2 {
				t.Errorf("%s, known as committed: %t: got %+v and epoch %d", name, isKnownCommitted, got, own.EpochForOffset(1))
			}
		}
	}
}

func TestLogWithoutAnyEpochIsRepaired(t *testing.T) {
	all := newReplicas(t, 2, false)
	own, leader := all[0], all[1]
	own.add(-1, false, "a=damaged")
	own.harm(Range{0, 1})
	leader.add(2, false, "a=1")
	leader.SetHighWatermark(1)
	if got := own.repairFrom(leader); got.Filled != 1 || own.EpochForOffset(0) != 2 {
		t.Errorf("got %+v and epoch %d", got, own.EpochForOffset(0))
	}
}

// A flipped bit lowers the epoch of the second batch of an epoch to the one before. A scan blames the first, which is intact.
func TestIntactBatchIsBlamedForTheEpochOfItsNeighbor(t *testing.T) {
	for _, isLeader := range []bool{false, true} {
		for more := range 2 {
			all := newReplicas(t, 2, false)
			for _, r := range all {
				r.add(4, false, "a=1")
				for range 2 + more {
					r.add(5, false, "b=2")
				}
			}
			own, leader := all[0], int32(0)
			own.changeBatches(Range{2, 3}, func(b batch.Batch) { b.SetLeaderEpoch(4) })
			if own = own.afterKill(); isLeader {
				own.AssignEpoch(6)
				leader = 1
			}
			if holes := own.Holes(); len(holes) != 1 || holes[0].From != int64(1+more) {
				t.Fatalf("the start has found the holes %v, want the intact batch blamed unless a third one speaks for it", holes)
			}
			for range 3 {
				own.repairAs(leader, all[1])
			}
			var epochs []int32
			for b, err := range own.Batches(0, 3) {
				if err == nil {
					epochs = append(epochs, b.LeaderEpoch(), own.EpochForOffset(b.BaseOffset()))
				}
			}
			if !slices.Equal(epochs, []int32{4, 4, 5, 5, 5, 5}) {
				t.Errorf("leader: %t, %d more batches: the batches and the list have the epochs %v; holes: %v", isLeader, more, epochs, own.Holes())
			}
		}
	}
}

// sameBootFS makes a start take the end of the process before it for a kill, and not for a power cut.
type sameBootFS struct{ *vfs.MemFS }

func (sameBootFS) BootID() string { return "the only boot" }

func (r testReplica) afterKill() testReplica {
	r.disk = r.disk.SimulateCrash(nil, vfs.CrashKeepAll)
	s, err := logstore.Open(logstore.Options{Dir: "/data", FS: sameBootFS{r.disk}})
	must(r.t, err)
	must(r.t, s.Load(r.t.Context(), func(string, int32, [16]byte) (logstore.Config, logstore.PartitionDirAction) {
		return logstore.Config{SegmentBytes: 600, RetentionAge: -1}, logstore.KeepLog
	}))
	r.Log = s.Logs()[0]
	return r
}

// addAfterGap appends offset 5 in leader epoch 3.
func (r testReplica) addAfterGap() {
	b := batch.NewBuilder(batch.DefaultHeaderFields(5, 3))
	b.Append(time.Now().UnixMilli(), []byte("c"), []byte("3"))
	p, err := r.BeginPatch() // It seals the segment, so that the hole ends before the gap.
	must(r.t, err)
	p.Close()
	must(r.t, r.AppendAsFollower(time.Now(), b.Build()))
}
