package quorum

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

var drawnSeeds = flag.Uint64("quorum.seeds", 20, "how many seeds TestDrawnFaults plays")

// TestDrawnFaults mixes snapshots with kills, power cuts and cut cables on real nodes. The simulations
// cannot find these faults, because they keep no snapshot files. At the end, every node must have every
// acknowledged record.
func TestDrawnFaults(t *testing.T) {
	for seed := range *drawnSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { playDrawnFaults(t, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func playDrawnFaults(t *testing.T, random *rand.Rand) {
	c := newCluster(t, func(o *Options) {
		if random.IntN(2) == 0 {
			o.RetentionBytes = 0
		}
	})
	c.start(1, 2, 3, 4)
	c.waitForLeader().commitLevels(t, 0)
	c.expectCommitted(0)
	acknowledged := []int{0}
	for step := 1; step < 150; step++ {
		id := 1 + random.Int32N(4)
		n, draw := c.nodes[id], random.IntN(12)
		switch {
		case n == nil:
			c.start(id)
		case draw == 0:
			modes := vfs.CrashModes()
			c.disks[id] = c.disks[id].SimulateCrash(random, modes[random.IntN(len(modes))])
			fallthrough
		case draw == 1:
			n.stop()
			delete(c.nodes, id)
		case draw == 2:
			c.isolate(id)
		case draw == 3:
			c.alone.Store(0)
		case draw < 7:
			n.snapshotCommitted(t)
		default:
			for _, id := range slices.Sorted(maps.Keys(c.nodes)) {
				if c.nodes[id].tryCommit(t, step) {
					acknowledged = append(acknowledged, step)
				}
			}
		}
		time.Sleep(time.Duration(random.IntN(3)) * time.Duration(random.IntN(2000)) * time.Millisecond)
	}
	c.alone.Store(0)
	for id := range int32(5) { // Node 5 is new.
		if c.nodes[id+1] == nil {
			c.start(id + 1)
		}
	}
	time.Sleep(time.Minute)
	l := c.waitForLeader()
	l.commitLevels(t, 1000)
	got := c.nodes[l.node.opts.Quorum.Replica.ID].committedLevels(t)
	c.expectCommitted(got...)
	for _, level := range acknowledged {
		if !slices.Contains(got, level) {
			t.Errorf("the acknowledged record %d is not in %v", level, got)
		}
	}
}

// tryCommit appends a record if the node leads, and reports whether it was committed within a second.
func (n *node) tryCommit(t *testing.T, level int) bool {
	l := n.Status().Leadership
	if l == nil {
		return false
	}
	base, err := l.NewControllerLog(0).Append(time.Now(), []coordinator.Record{featureRecord(level)})
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_, err = n.WaitForStatus(ctx, func(st Status) bool { return st.Leadership == l && st.Committed > base })
	return err == nil
}

// snapshotCommitted writes a snapshot of the committed records, if the node knows of any.
func (n *node) snapshotCommitted(t *testing.T) {
	if n.Status().Committed <= 0 {
		return
	}
	r := &levelReader{reader: n.NewCommittedLogReader()}
	end := r.next(t).Committed
	var records [][]byte
	for _, level := range r.levels {
		records = append(records, featureRecord(level).Value)
	}
	if err := n.TakeSnapshot(t.Context(), end, time.Now(), slices.Values(records)); err != nil {
		t.Fatal(err)
	}
}
