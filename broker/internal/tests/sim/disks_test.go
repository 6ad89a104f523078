package sim

import (
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// In some runs each node has a second log directory, which can fail. The first one has the metadata log.
const firstDir, secondDir = "/data", "/second"

func hasTwoDisks(seed uint64) bool { return seed%4 == 2 }

// diskActions are the actions of the runs with two disks. They call action.admit themselves.
var diskActions = map[coveragePoint]func(action){
	"fail disk":    action.failDisk,
	"miss disk":    action.missDisk,
	"fill disk":    action.fillDisk,
	"move replica": action.moveReplica,
}

// secondDisk is the state of a node's second log directory.
type secondDisk struct {
	formats byte // How often it was formatted.
	broken  bool // The operator has not mended it yet. It is offline after a start.
}

// openDirs opens the directories of a node, and formats the empty ones.
func (p *process) openDirs() {
	o := logdir.Options{Paths: []string{firstDir}, MetadataPath: firstDir, FS: bootedDisk{p.disk, p.boots}}
	if hasTwoDisks(p.w.seed) {
		p.faults = vfs.NewFaultFS(fillingDisk{bootedDisk{p.disk, p.boots}, p})
		o.Paths, o.FS, o.ReserveBytes = []string{firstDir, secondDir}, p.faults, 1
		o.Fatal = func(err error) { p.postToEventLoop(0, func() { must(err) }) }
	}
	p.dirs = logdir.New(o)
	for _, d := range p.dirs.Dirs {
		if d.Path == secondDir && p.second.broken {
			d.Fail(syscall.ENODEV)
			continue
		}
		store, err := logstore.Open(logstore.Options{
			Dir: d.Path, Logger: p.logger(), FS: p.dirs.FS, Sibling: p.dirs.Metadata.Store, LoadThreads: 1,
			Rand:                  rand.New(rand.NewPCG(uint64(time.Now().UnixNano()), 1)), // Each write-ahead log needs its own salt.
			HighWatermarkInterval: 2 * time.Second, PointsInterval: 2 * time.Second, Sync: p.syncOptions(),
		})
		must(err)
		if _, formatted := store.MetaProperties(); !formatted {
			id := p.directoryID()
			if d.Path == secondDir {
				p.second.formats++
				id = kafkaid.ID{2, byte(p.id), p.second.formats}
			}
			must(store.WriteMetaProperties(logstore.MetaProperties{ClusterID: clusterID, NodeID: p.id, DirectoryID: id}))
		}
		store.ForgetBrokerEpochIfLogsChanged()
		d.Attach(store)
	}
	p.store = p.dirs.Metadata.Store
}

// fillingDisk reports no free space for a directory while the process says so.
type fillingDisk struct {
	bootedDisk

	p *process
}

func (d fillingDisk) Usage(path string) (total, usable int64, err error) {
	if d.p.w.now() < d.p.fullUntil[path] {
		return 1 << 40, 0, nil
	}
	return 1 << 40, 1 << 39, nil
}

// hasOfflineDisk reports whether errors of the disk are to be expected.
func (p *process) hasOfflineDisk() bool { return len(p.dirs.Online()) < len(p.dirs.Dirs) }

// mustUnlessOffline is must for work that a failed disk may stop.
func (p *process) mustUnlessOffline(err error) {
	if !p.hasOfflineDisk() {
		must(err)
	}
}

// log returns the log of a partition, unless its disk is offline or the replica waits for such a disk.
func (p *process) log(k partitionIndex) (*logstore.Log, bool) {
	if p.hasOfflineDisk() && p.replica(k) == nil {
		return nil, false
	}
	for _, d := range p.dirs.Online() {
		if log, ok := d.Store.Log(parts[k], 0); ok {
			return log, true
		}
	}
	return nil, false
}

// failDisk makes one of the next changes of the second disk fail.
func (a action) failDisk() {
	if a.second.broken || !a.admit(destruction) {
		return
	}
	op, skip := pick(a.dice, vfs.OpWrite, vfs.OpWrite, vfs.OpSync, vfs.OpRename), a.dice.IntN(4)
	for _, path := range []string{"second/*", "second/*/*"} {
		a.faults.AddRule(vfs.FaultRule{Op: op, Path: path, Skip: skip, Err: syscall.EIO})
	}
	a.mendDiskLater()
}

// missDisk restarts the node without its second disk.
func (a action) missDisk() {
	if !a.second.broken && a.admit(destruction) { // It may return empty.
		a.mendDiskLater()
		a.ForMs /= 4
		pick(a.dice, a.stop, a.kill)()
	}
}

// reportTime is longer than a heartbeat takes to its answer or its timeout.
const reportTime = 4 * time.Second

// mendDiskLater restarts the node after a while, with its second disk or with a new one.
func (a action) mendDiskLater() {
	w, n := a.w, a.node
	n.second.broken = true
	w.load.busy++
	w.schedule(nil, reportTime+millis(a.ForMs), func() {
		w.load.busy--
		w.operate(func() bool {
			if a.process = n.running; a.process == nil {
				return false
			}
			a.checkFailureReported()
			w.load.busy++
			a.onEnd = func() {
				w.load.busy--
				n.second.broken = false
				if a.dice.IntN(3) == 0 {
					w.tracef("node %d gets a new second disk", n.id)
					w.countCoverage(secondDiskReplaced)
					must(n.disk.RemoveAll(secondDir))
					must(n.disk.SyncDir("/"))
				}
			}
			a.ForMs = 200
			pick(a.dice, a.stop, a.kill)()
			return true
		})
	})
}

// checkFailureReported checks that the controller does not count on a disk that failed a while before the
// last heartbeat.
func (p *process) checkFailureReported() {
	if p.diskFailed.IsZero() || p.life.LastHeartbeatAckTime().Sub(p.diskFailed) < reportTime {
		return
	}
	if b, ok := p.w.history.image.Broker(p.id); ok && b.Epoch == p.life.BrokerEpoch() && slices.Contains(b.Dirs, p.dirs.Dirs[1].ID) {
		failInvariant("offline disks", "node %d is still registered with its failed disk", p.id)
	}
}

// checkNotMadeAgain checks after a start that no replica has a new log while its own is on the offline disk.
func (p *process) checkNotMadeAgain() {
	for k := range partCount {
		at, ok := p.image.Partition(parts[k], 0)
		if !p.second.broken || !ok || !slices.Contains(at.Replicas, p.id) || at.Directories[slices.Index(at.Replicas, p.id)] == p.directoryID() {
			continue
		}
		_, there := p.disk.Stat(secondDir + "/" + parts[k] + "-0")
		if _, here := p.disk.Stat(firstDir + "/" + parts[k] + "-0"); there != nil || here == nil || !p.hasOfflineDisk() {
			continue
		}
		p.w.countCoverage(replicaHeld)
		if r := p.replica(k); r != nil && r.Dir().Path != secondDir { // The disk may have failed after the log was opened.
			failInvariant("offline disks", "node %d has made %s again, which is on its offline disk", p.id, parts[k])
		}
	}
}

func (a action) fillDisk() {
	if !a.admit(disturbance) {
		return
	}
	if a.fullUntil == nil {
		a.fullUntil = map[string]time.Duration{}
	}
	a.fullUntil[pick(a.dice, firstDir, secondDir)] = a.endTime()
}

// moveReplica moves a replica to the node's other directory, or cancels that move.
func (a action) moveReplica() {
	r := a.replica(a.Part)
	if r == nil || a.hasOfflineDisk() {
		return
	}
	to := a.dirs.Dirs[0]
	if (r.Dir() == to) == (a.dice.IntN(5) > 0) {
		to = a.dirs.Dirs[1]
	}
	_ = a.replicas.MoveReplica(parts[a.Part], 0, to) // The disk may be full.
	a.stepMoves()
}

// stepMoves copies a little, and goes on later while moves are left.
func (p *process) stepMoves() {
	if p.moving {
		return
	}
	var before [partCount]*logdir.Dir
	for k := range partCount {
		if r := p.replica(k); r != nil {
			before[k] = r.Dir()
		}
	}
	_, p.moving = p.replicas.StepMoves(1 << (9 + p.w.rand.IntN(7)))
	for k, was := range before {
		if r := p.replica(partitionIndex(k)); r != nil && r.Dir() != was {
			p.w.tracef("node %d has moved %s to %s", p.id, parts[k], r.Dir().Path)
			p.w.countCoverage(replicaChangedDisk)
			p.checked[k] = verifyCursor{} // Read the new files.
		}
	}
	if p.moving {
		p.after(50*time.Millisecond+p.w.randomDuration(300*time.Millisecond), func() {
			p.moving = false
			p.stepMoves()
		})
	}
}
