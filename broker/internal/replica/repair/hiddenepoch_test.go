package repair

import "testing"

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
