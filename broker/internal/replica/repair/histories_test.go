package repair

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// drawHistories returns the leader epoch of each offset in some replicas, and their high watermarks. In each epoch any
// replica may lead, so elections can be unclean.
func drawHistories(r *rand.Rand, replicas int) (logs [][]int32, highWatermarks []int) {
	logs, highWatermarks = make([][]int32, replicas), make([]int, replicas)
	for epoch := range int32(6) {
		leader := r.IntN(replicas)
		logs[leader] = append(slices.Clone(logs[leader]), slices.Repeat([]int32{epoch}, 1+r.IntN(3))...)
		if r.IntN(2) == 0 {
			highWatermarks[leader] = len(logs[leader])
		}
		for i := range logs {
			if i != leader && r.IntN(4) == 0 {
				logs[i] = logs[leader][:r.IntN(len(logs[leader])+1)]
				highWatermarks[i] = min(highWatermarks[leader], len(logs[i]))
			}
		}
	}
	return logs, highWatermarks
}

// Replicas compare only their last leader epochs. So each batch that a repair takes must follow the batch that it has followed
// at its leader, or two different logs would seem to agree.
func TestRepairJoinsNoHistories(t *testing.T) {
	slow.Test(t)
	filled := 0
	for seed := range sample[uint64](800) {
		r := rand.New(rand.NewPCG(seed, 0))
		logs, highWatermarks := drawHistories(r, 3)
		if len(logs[0]) < 2 {
			continue
		}
		all := newReplicas(t, len(logs), r.IntN(2) == 0)
		before := map[[2]int]int32{} // By offset and epoch.
		for i, epochs := range logs {
			for offset, epoch := range epochs {
				if all[i].add(epoch, false, fmt.Sprintf("k%d.%d=v", offset, epoch)); offset > 0 {
					before[[2]int{offset, int(epoch)}] = epochs[offset-1]
				}
			}
			all[i].SetHighWatermark(int64(highWatermarks[i]))
		}
		own, from := all[0], r.Int64N(int64(len(logs[0])-1))
		hole := Range{from, min(from+1+r.Int64N(3), int64(len(logs[0])-1))}
		own.harm(hole)
		leader := r.Int32N(3)
		for range 2 {
			if own.Damage() != nil {
				filled += int(own.repairAs(leader, all[1:]...).Filled)
			}
		}
		epochs := slices.Repeat([]int32{-1}, len(logs[0]))
		for offset := range epochs {
			for b, err := range own.Batches(int64(offset), int64(offset+1)) {
				if err == nil && b.BaseOffset() == int64(offset) {
					epochs[offset] = b.LeaderEpoch()
				}
			}
		}
		for offset := max(int(hole.From), 1); offset < int(hole.To); offset++ {
			if epochs[offset] >= 0 && epochs[offset-1] >= 0 && epochs[offset-1] != before[[2]int{offset, int(epochs[offset])}] {
				t.Errorf("seed %d: the repair of %v in the first of %v, committed below %v, gives %v", seed, hole, logs, highWatermarks, epochs)
			}
		}
	}
	if filled == 0 {
		t.Error("nothing was repaired")
	}
}
