package faults

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/moldau-broker/moldau/integration/cluster"
	"github.com/moldau-broker/moldau/integration/history"
)

// powerKinds has the faults of TestPowerFaults, by name. Each gets the nodes in the order of drawNodes: a leader, its
// followers, and then the separate controllers. When it returns, all nodes have been started.
var powerKinds = map[string]struct {
	needsCluster bool
	inject       func(r *powerRun, nodes []int)
}{
	"cut-one":         {true, func(r *powerRun, nodes []int) { r.cutAndRestore(r.withControllers(nodes[:1]), atOnce) }},
	"cut-two":         {true, func(r *powerRun, nodes []int) { r.cutAndRestore(r.withControllers(nodes[:2]), atOnce) }},
	"cut-two-in-turn": {true, func(r *powerRun, nodes []int) { r.cutAndRestore(r.withControllers(nodes[:2]), inTurn) }},
	"cut-all":         {false, func(r *powerRun, nodes []int) { r.cutAndRestore(nodes, atOnce) }},
	"cut-all-in-turn": {true, func(r *powerRun, nodes []int) { r.cutAndRestore(nodes, inTurn) }},
	"cut-twice":       {false, (*powerRun).cutDuringRecovery},
	"stop-and-cut":    {true, (*powerRun).stopOneAndCutOthers},
	"cut-and-flip":    {false, (*powerRun).cutAndFlipBits},
	"cut-and-rot":     {true, (*powerRun).cutLeaderAndCorruptFollowers},
	"hang":            {false, (*powerRun).hangDisk},
}

type cutTiming bool

const atOnce, inTurn cutTiming = false, true

// outage is a power cut whose nodes have not been started again.
type outage struct {
	nodes []int
	disks []diskAtCut // By the index of the broker.
}

// withControllers adds each separate controller to the brokers, with a chance of one in three.
func (r *powerRun) withControllers(brokers []int) []int {
	controllers := slices.DeleteFunc(r.Members()[len(r.brokers()):], func(int) bool { return r.random.IntN(3) != 0 })
	return slices.Concat(brokers, controllers)
}

// cutPower stops the processes of the nodes, and then their disks. The processes stay, because a machine without power does
// not close its connections. In between it reads what the brokers have written.
func (r *powerRun) cutPower(nodes []int, timing cutTiming) outage {
	r.checkNoNodeCrashed()
	o := outage{nodes: slices.Clone(nodes)}
	r.random.Shuffle(len(nodes), func(a, b int) { o.nodes[a], o.nodes[b] = o.nodes[b], o.nodes[a] })
	for n, i := range o.nodes {
		if n > 0 && timing == inTurn {
			<-time.After(time.Duration(20+r.random.IntN(481)) * time.Millisecond)
		}
		cluster.SignalSender(syscall.SIGSTOP)(r.t, r.Nodes[i])
	}
	r.logf("  the nodes %v lose power", nodeIDs(o.nodes))
	for _, i := range nodes {
		r.await("all threads to stop", func() bool { return strings.Trim(r.threadStates(i), "T") == "" })
	}
	for _, i := range r.brokers() {
		o.disks = append(o.disks, diskAtCut{written: readDisk(r.Nodes[i].DataDir), stopped: r.Nodes[i].Process == nil})
	}
	for _, i := range nodes {
		r.drives[i].CutPower(r.t)
	}
	return o
}

// threadStates returns a letter for each thread of a node: T if it is stopped, and D if it waits for a disk.
func (r *powerRun) threadStates(i int) (states string) {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", r.Nodes[i].Process.Pid))
	for _, file := range files {
		text, _ := os.ReadFile(file) // The thread may have ended.
		if _, rest, ok := strings.Cut(string(text), ") "); ok {
			states += rest[:1]
		}
	}
	return states
}

// inspectDisks mounts the disks again, as after a reboot, and reads what all brokers hold.
func (r *powerRun) inspectDisks(o outage) {
	for _, i := range o.nodes {
		r.Nodes[i].Kill(r.t)
		if r.counts.cuts++; r.drives[i].RestorePower(r.t) {
			r.counts.droppedCanary++
		}
		r.must(os.WriteFile(filepath.Join(r.Nodes[i].DataDir, ".lock"), []byte("another boot\n"), 0o600))
	}
	for i := range o.disks {
		d := &o.disks[i]
		if d.held = readDisk(r.Nodes[i].DataDir); !slices.Contains(o.nodes, i) {
			maps.Copy(d.held, d.written) // A broker that has dropped a batch by itself has no excuse.
		} else if dropped := len(d.written) - len(d.held); dropped > 0 {
			r.counts.droppedBatches++
			r.logf("  node %d has lost %d of %d batches", i+1, dropped, len(d.written))
		}
	}
}

// restorePower tells the history what the cut has destroyed, and starts all nodes that are down, in any order.
func (r *powerRun) restorePower(o outage) {
	if loss, isLoss := r.ledger.addCut(o.disks); isLoss && !*powerSync {
		r.counts.destroyed += len(loss.Destroyed)
		r.load.History.AddLoss(loss)
		r.logf("  %d records are on no disk, and %d lack their marker", len(loss.Destroyed), len(loss.Undecided))
	}
	for _, i := range r.random.Perm(len(r.Nodes)) {
		if r.Nodes[i].Process == nil {
			r.logf("  node %d starts", i+1)
			r.StartNode(r.t, i)
			r.sleepRandomTime(*cluster.SessionTimeout)
		}
	}
}

func (r *powerRun) cutAndRestore(nodes []int, timing cutTiming) {
	o := r.cutPower(nodes, timing)
	r.sleepRandomTime(3 * *cluster.SessionTimeout)
	r.inspectDisks(o)
	r.restorePower(o)
}

// cutDuringRecovery cuts the power of all nodes, and of some of them again while they recover.
func (r *powerRun) cutDuringRecovery(nodes []int) {
	r.cutAndRestore(nodes, atOnce)
	r.cutAndRestore(nodes[r.random.IntN(len(r.brokers())):], inTurn)
}

// stopOneAndCutOthers stops a broker cleanly, so that it has synced more than the others, which then lose power.
func (r *powerRun) stopOneAndCutOthers(nodes []int) {
	stopped := nodes[r.random.IntN(3)]
	r.Nodes[stopped].Stop(r.t)
	r.logf("  node %d has stopped", stopped+1)
	r.sleepRandomTime(*cluster.SessionTimeout)
	r.cutAndRestore(r.withControllers(cluster.Without(nodes[:3], stopped)), r.random.IntN(2) == 0)
}

// cutAndFlipBits cuts the power of some brokers, and flips a bit in the same partition on each of their disks.
func (r *powerRun) cutAndFlipBits(nodes []int) {
	brokers := nodes[:1+r.random.IntN(len(r.brokers()))]
	if len(r.Nodes) == 1 {
		r.drives[0].Sync(r.t)
		r.target = r.quietPartition() // The only copy of a record is lost, and the clients of the load would notice that.
	}
	o := r.cutPower(r.withControllers(brokers), atOnce)
	r.inspectDisks(o)
	// A power cut of all nodes is one fault of the model, and one corrupt disk is the second. Without syncs, the corrupt byte
	// may be in the unsynced end of the log, which a startup cannot tell from a torn write.
	if len(r.Nodes) > 1 && len(brokers) == len(r.brokers()) {
		if brokers = brokers[:1]; !*powerSync {
			brokers = nil
		}
	}
	for _, i := range brokers {
		synced := r.recoveryPoint(i)
		batches := o.disks[i].held.sorted(func(b wholeBatch) bool {
			if len(r.Nodes) == 1 { // A startup would take a later batch for a torn write, even if it was flushed.
				return b.partition == r.target.Name() && !b.has(controlAttribute) && b.end() <= synced
			}
			return b.partition == r.target.Name() && slices.ContainsFunc(cluster.Without(r.brokers(), i), func(k int) bool { return o.disks[k].held.has(b) })
		})
		if len(batches) == 0 {
			continue
		}
		b := batches[r.random.IntN(len(batches))]
		r.corruption(i, o.disks[i].held[b])
		if delete(o.disks[i].held, b); len(r.Nodes) == 1 {
			r.counts.destroyed += len(b.records())
			r.quiet.AddLoss(history.Loss{Destroyed: b.records()})
			delete(o.disks[i].written, b) // Or the ledger would report it as a loss of the cut.
		}
	}
	r.restorePower(o)
}

// recoveryPoint returns the offset below which a broker has recorded r.target as synced, or 0.
func (r *powerRun) recoveryPoint(i int) (offset int64) {
	text, _ := os.ReadFile(filepath.Join(r.Nodes[i].DataDir, "recovery-point-offset-checkpoint")) // It may not exist yet.
	if _, rest, ok := strings.Cut(string(text), fmt.Sprintf("\n%s %d ", r.target.Topic, r.target.Partition)); ok {
		_, err := fmt.Sscan(rest, &offset)
		r.must(err)
	}
	return offset
}

// cutLeaderAndCorruptFollowers lets both followers find corruption while their leader is without power, and not fenced yet.
func (r *powerRun) cutLeaderAndCorruptFollowers(nodes []int) {
	o, followers := r.cutPower(nodes[:1], atOnce), nodes[1:3]
	batches := o.disks[followers[0]].written.sorted(func(b wholeBatch) bool {
		return b.partition == r.target.Name() && o.disks[followers[1]].written.has(b)
	})
	if older := len(batches) / 2; older >= len(followers) { // A consumer of the newest batches would get them before the scrub.
		for n, place := range r.random.Perm(older)[:len(followers)] {
			i := followers[n]
			r.corruption(i, o.disks[i].written[batches[place]])
			cluster.Retry(r.t, "a scrub", func(ctx context.Context) error { return r.startScrub(ctx, int32(i+1), r.target.Topic) })
		}
	}
	<-time.After(2 * *cluster.SessionTimeout)
	r.inspectDisks(o)
	r.restorePower(o)
}

// corruption flips a bit of a batch of r.target, in place.
func (r *powerRun) corruption(i int, b storedBatch) {
	f, err := os.OpenFile(b.file, os.O_RDWR, 0)
	r.must(err)
	defer f.Close()
	at, one := r.random.IntN(b.bytes), make([]byte, 1)
	_, err = f.ReadAt(one, int64(b.at+at))
	r.must(err)
	one[0] ^= 1 << r.random.IntN(8)
	_, err = f.WriteAt(one, int64(b.at+at))
	r.must(err)
	r.counts.flips++
	r.corrupt[int32(i+1)] = append(r.corrupt[int32(i+1)], r.target.Topic)
	r.logf("  node %d: flipped a bit of byte %d of the batch at %d in %s/%s; marker %v", i+1, at, b.at, r.target.Name(), filepath.Base(b.file), b.isMarker)
}

// hangDisk freezes the only disk of a leader or of a separate controller. In half of the cases that lasts until the
// node gives up, and a cluster must go on without it. A node that has given up is started again.
func (r *powerRun) hangDisk(nodes []int) {
	victims := r.withControllers(nodes[:1])
	i := victims[len(victims)-1]
	n, logged := r.Nodes[i], len(r.Nodes[i].LogOutput())
	said := func(words string) bool { return strings.Contains(n.LogOutput()[logged:], words) }
	hasGivenUp := func() bool { return said("a disk is unresponsive, so this node") }
	r.drives[i].HangDuring(r.t, func() {
		r.await("a call that hangs", func() bool { return strings.Contains(r.threadStates(i), "D") })
		r.logf("  the disk of node %d hangs", i+1)
		switch {
		case r.random.IntN(2) == 0:
			r.sleepRandomTime(powerHangTimeout / 3)
		case len(r.Nodes) == 1: // Nobody could take over, so the node waits.
			<-time.After(powerHangTimeout)
			r.await("a warning", func() bool { return said("the disk is not responding") })
		default:
			r.await("the node to give up", hasGivenUp)
			r.load.AwaitProgress()
			r.logf("  the clients go on without the node")
		}
	})
	if hasGivenUp() {
		r.await("the end of the node", n.HasCrashed)
		n.Kill(r.t)
		r.StartNode(r.t, i)
	}
}
