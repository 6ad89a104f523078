package sim

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/control/lifecycle"
	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// This file has what an operator does to a cluster. Beyond the fault model, the operator does not wait for a
// full ISR, and only avoids destroying the metadata, as docs/guide/runbook.md asks.

// backup is a copy of a node's data directory.
type backup struct {
	disk             *vfs.MemFS
	election         kraft.ElectionState
	corruptFilePaths []string
}

// operate calls step again and again, until step reports that the operator's task is done.
func (w *simulation) operate(step func() (done bool)) {
	w.load.busy++
	var try func()
	try = func() {
		if step() {
			w.load.busy--
			return
		}
		w.clients.after(2*retryPause, try)
	}
	try()
}

func (w *simulation) tellController(req kmsg.Request) {
	w.clients.askController(w.history.controller, requestTraffic, req, func(kmsg.Response) {})
}

// holdImages makes the broker see all changes of a period in one image.
func (a action) holdImages() {
	a.noImagesUntil = max(a.noImagesUntil, a.endTime())
	a.after(millis(a.ForMs), a.buildImage)
}

// changeWhileDown stops or kills the node, and calls change before the node starts again. In half of
// the cases all other nodes crash, so that the node may be the last known leader.
func (a action) changeWhileDown(change func(clean bool)) {
	a.whileDown = change
	if a.dice.IntN(2) == 0 && a.admit(disturbance) {
		for _, n := range a.w.nodes {
			if p := n.running; p != nil && p != a.process {
				p.downtime = a.w.randomDuration(time.Second)
				p.stopAndScheduleRestart(false)
			}
		}
	}
	pick(a.dice, a.stop, a.stop, a.kill)()
}

// noteRemovedLog remembers how many committed records a process that has ended leaves in a log that the operator now takes away.
func (p *process) noteRemovedLog(k partitionIndex) {
	p.removedEnd[k] = max(p.removedEnd[k], p.checked[k].end)
}

func (p *process) noteRemovedLogs() {
	for k := range partCount {
		p.noteRemovedLog(k)
	}
}

// checkKafkaCannotElect checks a last leader whose records the operator has taken away. Our controller compares the logs first, so
// no run loses a record if this rule is broken. But Apache Kafka's elects that replica as soon as it is unfenced and has its directory.
func (p *process) checkKafkaCannotElect(k partitionIndex, end int64) {
	h := &p.w.history
	at := h.assigned[k]
	if at.Leader >= 0 && p.confirmed {
		p.removedEnd[k] = 0
	}
	if end >= min(p.removedEnd[k], h.parts[k].end) || !slices.Contains(at.LastKnownELR, p.id) {
		return
	}
	if b, ok := h.image.Broker(p.id); ok && b.IsActive() && b.Epoch == p.life.BrokerEpoch() && p.w.hasDirectory(at, p.id) {
		failInvariant("complete leaders", "Apache Kafka's controller could elect node %d for %s, which has lost the records from offset %d on", p.id, parts[k], end)
	}
}

func (a action) replaceDisk() {
	a.changeWhileDown(func(bool) {
		if a.w.mayLoseDisk(a.node) {
			a.noteRemovedLogs()
			a.w.giveNewDisk(a.node)
		}
	})
}

func (w *simulation) giveNewDisk(n *node) {
	w.tracef("node %d gets a new disk", n.id)
	n.disks++
	n.backup = nil
	n.restore(backup{disk: vfs.NewMemFS(), election: kraft.NoElection})
	n.election.CatchingUp = w.isController(n.id)
}

func (n *node) restore(b backup) {
	n.disk, n.election, n.corruptFilePaths = b.disk, b.election, b.corruptFilePaths
	n.lostMetadata, n.syncedMetadata = max(n.lostMetadata, n.syncedMetadata), 0
}

func (w *simulation) allOtherVoters(but *node, holds func(*node) bool) bool {
	return !slices.ContainsFunc(w.firstVoters(), func(n *node) bool { return n != but && !holds(n) })
}

// rollBackDisk restarts the node, lets it work for a while, and then restores the disk as it was before
// that start.
func (a action) rollBackDisk() {
	w, n := a.w, a.node
	if !a.admit(disturbance) {
		return
	}
	a.downtime = 0
	a.after(0, func() { a.stepLifecycle(lifecycle.StopRequested{}) })
	w.load.busy++
	w.schedule(nil, sessionTimeout+millis(a.ForMs), func() {
		w.load.busy--
		if a.process = n.running; a.process == nil || w.load.stopping || !a.admit(destruction) {
			return
		}
		a.changeWhileDown(func(bool) {
			// A voter cannot know that it has forgotten its votes and records, so the others must not need them.
			safe := !slices.Contains(w.firstVoters(), n) || n.election.LeaderID > 0 && w.allOtherVoters(n, func(other *node) bool {
				// A log that ends in another epoch may have other records at those offsets.
				return other.syncedMetadata >= max(n.syncedMetadata, w.history.metadata.end) && other.metadataEpoch == n.metadataEpoch &&
					other.election.Epoch == n.election.Epoch && !other.election.CatchingUp
			})
			// A controller that forgets a change of voters could form a majority of its own.
			safe = safe && (len(w.voters.appended) == 0 || !w.isController(n.id))
			if safe && n.backup != nil {
				w.tracef("node %d gets an older copy of its disk", n.id)
				w.countCoverage(diskRolledBack)
				a.noteRemovedLogs()
				n.restore(*n.backup)
				n.backup = nil
			}
		})
	})
}

// deleteLog deletes the partition's directory if the node has stopped cleanly. After a crash, a log that
// was never synced could as well have been lost in a power cut.
func (a action) deleteLog() {
	a.changeWhileDown(func(clean bool) {
		dir := "/data/" + parts[a.Part] + "-0"
		if _, err := a.disk.Stat(dir); clean && err == nil {
			a.w.tracef("node %d loses %s", a.id, dir)
			a.w.countCoverage(logDeleted)
			a.noteRemovedLog(a.Part)
			must(a.disk.RemoveAll(dir))
			must(a.disk.SyncDir("/data"))
		}
	})
}

// removeAndAddReplica removes a follower from a partition and adds it again, while the leader gets no images.
func (a action) removeAndAddReplica() {
	w, k := a.w, pick(a.dice, a.Part, sparePart)
	at := w.history.assigned[k]
	if len(at.Replicas) != replicationFactor || at.Leader < 0 {
		return
	}
	if a.process = w.nodes[at.Leader-1].running; a.process != nil {
		a.holdImages()
	}
	follower := pick(a.dice, slices.DeleteFunc(slices.Clone(at.Replicas), func(id int32) bool { return id == at.Leader })...)
	w.reassignAndElect(k, slices.DeleteFunc(slices.Clone(at.Replicas), func(id int32) bool { return id == follower }))
	w.clients.after(w.randomDuration(500*time.Millisecond), func() { w.reassignAndElect(k, at.Replicas) })
}

// makeTopicAgain deletes the spare topic and creates it again. The target node may see both in one image.
func (a action) makeTopicAgain() {
	w, old := a.w, a.w.history.topicIDs[sparePart]
	if a.dice.IntN(2) == 0 {
		a.holdImages()
	}
	w.operate(func() bool {
		switch w.history.topicIDs[sparePart] {
		case kafkaid.ID{}:
			w.tellController(&kmsg.CreateTopicsRequest{Version: 4, Topics: []kmsg.CreateTopicsRequestTopic{
				{Topic: parts[sparePart], NumPartitions: 1, ReplicationFactor: replicationFactor},
			}})
		case old:
			w.tellController(&kmsg.DeleteTopicsRequest{Version: 6, Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: old}}})
		default:
			w.countCoverage(topicMadeAgain)
			return true
		}
		return false
	})
}

// removeAndAddNode moves all partitions away from the last node, stops it and
// unregisters it. Later an empty node with the same id joins, and gets a replica.
func (a action) removeAndAddNode() {
	w, n := a.w, a.w.nodes[nodeCount-1]
	w.operate(func() bool {
		empty := true
		for k, at := range w.history.assigned {
			if slices.Contains(at.Replicas, n.id) {
				empty = false
				w.reassignAndElect(partitionIndex(k), []int32{1, 2, 3})
			}
		}
		if a.process = n.running; empty && a.process != nil && !w.load.stopping && a.admit(destruction) {
			a.whileDown = func(bool) {
				if !w.mayLoseDisk(n) {
					return
				}
				w.countCoverage(nodeRemoved)
				w.tellController(&kmsg.UnregisterBrokerRequest{BrokerID: n.id})
				w.giveNewDisk(n)
				w.clients.after(millis(a.ForMs)+time.Second, func() { w.reassignAndElect(a.Part, []int32{n.id, 1, 2}) })
			}
			a.stop()
		}
		return empty || w.load.stopping
	})
}

// hasDirectory reports whether a node is registered with the directory that p names for its replica.
func (w *simulation) hasDirectory(p *controller.Partition, id int32) bool {
	b, ok := w.history.image.Broker(id)
	i := slices.Index(p.Replicas, id)
	return ok && i >= 0 && (slices.Contains(b.Dirs, p.Directories[i]) || controller.IsUnassignedDirID(p.Directories[i]))
}
