package quorum

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

var drawnSeeds = flag.Uint64("quorum.seeds", 20, "how many seeds TestDrawnFaults plays")

// TestDrawnFaults mixes snapshots with kills, power cuts, cut cables and corrupt files on real nodes. The
// simulations cannot find these faults, because they keep no snapshot files. At the end, every node must have
// every acknowledged record in intact files.
func TestDrawnFaults(t *testing.T) {
	slow.Test(t)
	var repairs int64
	for seed := range *drawnSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { repairs += playDrawnFaults(t, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
	if t.Logf("%d repairs", repairs); repairs == 0 {
		t.Error("no damage was repaired")
	}
}

// drawnCluster is a cluster whose nodes apply their records and repair their files, as those of a broker do.
type drawnCluster struct {
	*cluster

	random  *rand.Rand
	applied map[int32]*appliedState
	// hurt is the node whose files may be corrupt, or 0. With two, the last copy of a record could be lost.
	hurt    int32
	repairs int64
}

func playDrawnFaults(t *testing.T, random *rand.Rand) (repairs int64) {
	c := &drawnCluster{random: random, applied: map[int32]*appliedState{}, cluster: newCluster(t, func(o *Options) {
		if random.IntN(2) == 0 {
			o.RetentionBytes = 0
		}
	})}
	for id := range int32(4) {
		c.launch(id + 1)
	}
	c.waitForLeader().commitLevels(t, 0)
	c.expectCommitted(0)
	acknowledged := []int{0}
	for step := 1; step < 150; step++ {
		id := 1 + random.Int32N(4)
		n, draw := c.nodes[id], random.IntN(15)
		switch {
		case n == nil:
			c.launch(id)
		case draw < 2:
			c.halt(id, draw == 0)
			if random.IntN(2) == 0 {
				c.harm(id, random.IntN(4))
			}
		case draw == 2:
			c.isolate(id)
		case draw == 3:
			c.alone.Store(0)
		case draw < 7:
			c.snapshot(id)
		case draw == 7:
			c.harm(id, random.IntN(2))
		case draw < 10:
			c.scrub()
		default:
			for _, id := range slices.Sorted(maps.Keys(c.nodes)) {
				if c.nodes[id].tryCommit(t, step) {
					acknowledged = append(acknowledged, step)
				}
			}
		}
		time.Sleep(time.Duration(random.IntN(3)) * time.Duration(random.IntN(2000)) * time.Millisecond)
	}
	c.heal()
	l := c.waitForLeader()
	l.commitLevels(t, 1000)
	got := c.nodes[l.node.opts.Quorum.Replica.ID].committedLevels(t)
	c.expectCommitted(got...)
	for _, level := range acknowledged {
		if !slices.Contains(got, level) {
			t.Errorf("the acknowledged record %d is not in %v", level, got)
		}
	}
	synctest.Wait()
	for id := range int32(5) {
		if _, levels := c.applied[id+1].get(); !slices.Equal(levels, got) {
			t.Errorf("node %d has applied %v, want %v", id+1, levels, got)
		}
		c.halt(id+1, false)
		if scan := c.scan(id + 1); scan.Corruption != "" {
			t.Errorf("the log of node %d is damaged: %s", id+1, scan.Corruption)
		}
	}
	return c.repairs
}

func (c *drawnCluster) heal() {
	c.alone.Store(0)
	for id := range int32(5) { // Node 5 is new.
		if c.nodes[id+1] == nil {
			c.launch(id + 1)
		}
	}
	for range 6 {
		time.Sleep(10 * time.Second)
		c.scrub()
	}
	if c.hurt != 0 {
		c.t.Fatalf("node %d is not repaired: %+v", c.hurt, c.nodes[c.hurt].Status())
	}
}

// appliedState stands for the metadata image of a node.
type appliedState struct {
	sync.Mutex

	offset int64
	levels []int
}

func (s *appliedState) get() (offset int64, levels []int) {
	s.Lock()
	defer s.Unlock()
	return s.offset, s.levels
}

func (s *appliedState) records() (offset int64, records [][]byte) {
	offset, levels := s.get()
	for _, level := range levels {
		records = append(records, featureRecord(level).Value)
	}
	return offset, records
}

// launch starts a node, and applies its committed records until it stops.
func (c *drawnCluster) launch(id int32) {
	c.start(id)
	state, r := &appliedState{}, &levelReader{reader: c.nodes[id].NewCommittedLogReader()}
	c.applied[id] = state
	go func() {
		for {
			st, err := r.tryNext(context.Background())
			if err != nil {
				return
			}
			state.Lock()
			state.offset, state.levels = st.Committed, slices.Clone(r.levels)
			state.Unlock()
		}
	}()
}

func (c *drawnCluster) halt(id int32, powerCut bool) {
	synctest.Wait()
	if modes := vfs.CrashModes(); powerCut {
		c.disks[id] = c.disks[id].SimulateCrash(c.random, modes[c.random.IntN(len(modes))])
	}
	c.nodes[id].stop()
	c.repairs += c.nodes[id].RaftMetrics().Repairs.Load()
	delete(c.nodes, id)
}

// harm flips a bit in the first header of a segment or snapshot (kind 0) or anywhere in it (1), cuts its end off
// (2), or deletes it (3).
func (c *drawnCluster) harm(id int32, kind int) {
	synctest.Wait()
	disk := c.disks[id]
	files, _ := disk.ReadDir(metaDir)
	files = slices.DeleteFunc(files, func(f os.DirEntry) bool {
		info, _ := f.Info()
		return info.Size() == 0 || !strings.HasSuffix(f.Name(), ".log") && !strings.HasSuffix(f.Name(), snapshotSuffix)
	})
	// A node reads its snapshot when it first hears of a commit, and stops if that has become corrupt since its start.
	if offset, _ := c.applied[id].get(); c.hurt != 0 || len(files) == 0 || c.nodes[id] != nil && offset <= 0 {
		return
	}
	file := files[c.random.IntN(len(files))]
	if i := slices.IndexFunc(files, func(f os.DirEntry) bool { return strings.HasSuffix(f.Name(), ".log") }); i >= 0 && c.random.IntN(2) == 0 {
		file = files[i]
	}
	c.hurt = id
	path := filepath.Join(metaDir, file.Name())
	content, _ := vfs.ReadFile(disk, path)
	f, err := disk.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		c.t.Fatal(err)
	}
	at := c.random.IntN([]int{17, len(content), len(content), 1}[kind])
	c.t.Logf("%v: node %d (running: %v) gets harm %d at byte %d of %s", time.Now(), id, c.nodes[id] != nil, kind, at, file.Name())
	switch kind {
	case 2:
		err = f.Truncate(int64(at))
	case 3:
		err = errors.Join(disk.Remove(path), disk.SyncDir(metaDir))
	default:
		_, err = f.WriteAt([]byte{content[at] ^ 1<<c.random.IntN(8)}, int64(at))
	}
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		c.t.Fatal(err)
	}
}

// scrub lets the hurt node look for corruption and repair it.
func (c *drawnCluster) scrub() {
	n := c.nodes[c.hurt]
	if n == nil {
		return
	}
	synctest.Wait()
	err := n.Scrub(c.t.Context())
	if offset, records := c.applied[c.hurt].records(); n.NeedsRepair() {
		err = errors.Join(err, n.Repair(c.t.Context(), offset, time.Now(), slices.Values(records)))
	}
	if err != nil {
		c.t.Fatalf("node %d: %v", c.hurt, err)
	}
	if !n.NeedsRepair() && !n.Status().CatchingUp {
		c.hurt = 0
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

// snapshot writes a snapshot of the applied records, if the node has any.
func (c *drawnCluster) snapshot(id int32) {
	synctest.Wait()
	n := c.nodes[id]
	offset, records := c.applied[id].records()
	if offset <= 0 || offset > n.Status().Committed {
		return
	}
	if err := n.TakeSnapshot(c.t.Context(), offset, time.Now(), slices.Values(records)); err != nil && id != c.hurt {
		c.t.Fatal(err)
	}
}
