package sim

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/control/lifecycle"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// action is a running operation of a plan, together with the broker process that it targets.
type action struct {
	operation
	*process

	dice *rand.Rand
}

// disturbances are faults that take no byte from a disk.
var disturbances = map[coveragePoint]func(action){
	"kill":                   action.kill,
	"stop":                   action.stopOrAsk,
	"pause":                  func(a action) { a.pausedUntil = max(a.pausedUntil, a.endTime()) },
	"slow disk":              func(a action) { a.quorum.slowUntil = a.endTime() },
	"slow syncs":             func(a action) { a.slowSyncsUntil = max(a.slowSyncsUntil, a.endTime()) },
	"isolate":                action.isolate,
	"cut":                    func(a action) { a.addRandomLinkFault(linkFault{loss: 1}) },
	"lose":                   func(a action) { a.addRandomLinkFault(linkFault{loss: 0.3}) },
	"delay":                  func(a action) { a.addRandomLinkFault(linkFault{delay: millis(pick(a.dice, 200, 900, 4000))}) },
	"hold":                   func(a action) { a.addRandomLinkFault(linkFault{hold: true}) },
	"straggle":               action.delaySomeMessages,
	"bounce leader":          action.bounceLeader,
	"kill all":               action.killAll,
	"stall all":              action.stallAll,
	"busy disk":              action.makeDisksBusy,
	"firewall":               action.raiseFirewall,
	"vanish":                 action.vanish,
	"late images":            action.holdImages,
	"remove and add replica": action.removeAndAddReplica,
}

// destructions are faults that take bytes from one disk.
var destructions = map[coveragePoint]func(action){
	"power cut":       action.cutPower,
	"replace disk":    action.replaceDisk,
	"delete log":      action.deleteLog,
	"corrupt segment": action.corruptSegment,
	"corrupt files":   action.corruptFiles,
	"corrupt journal": action.corruptJournal,
}

// scenes have several faults, or wait for a moment. They call action.admit themselves.
var scenes = map[coveragePoint]func(action){
	"crash joiner":        action.crashJoiningReplica,
	"power cut at roll":   action.cutPowerAtRoll,
	"cut all power":       action.cutAllPower,
	"black out":           action.blackOut,
	"rot":                 action.rot,
	"rot in new epoch":    action.rotNewEpoch,
	"rot at power cut":    action.rotAtPowerCut,
	"roll back disk":      action.rollBackDisk,
	"remove and add node": action.removeAndAddNode,
	"unclean election":    action.electImpatiently,
}

// chores are no faults.
var chores = map[coveragePoint]func(action){
	"sync":                action.syncLogs,
	"scrub":               func(a action) { a.scrub(a.Part) },
	"reassign":            func(a action) { a.reassignPartition([]int32{1, 2, 3, 4}) },
	"elect":               func(a action) { a.reassignPartition(slices.Clone(a.w.history.assigned[a.Part].Replicas)) },
	"throttled move":      action.moveWithThrottle,
	"make topic again":    action.makeTopicAgain,
	"raise kraft.version": func(a action) { a.w.changeVoters(nil) },
	"add voters":          action.addVoters,
	"remove voters":       action.removeVoters,
}

// namesOf returns the sorted names of the actions in some tables.
func namesOf(tables ...map[coveragePoint]func(action)) (names []coveragePoint) {
	for _, table := range tables {
		names = slices.AppendSeq(names, maps.Keys(table))
	}
	slices.Sort(names)
	return names
}

// runOperation selects the target node of an operation and runs the operation. It does nothing if that
// node is down.
func (w *simulation) runOperation(op operation) {
	dice, at := rand.New(rand.NewPCG(op.Dice, 2)), w.history.assigned[op.Part]
	id := pick(dice, at.Replicas...)
	if op.Target == "controller" && (diskActions[op.Action] == nil || !w.hasSeparateControllers()) {
		id = w.history.controller
	} else if op.Target == "leader" && at.Leader > 0 {
		id = at.Leader
	}
	a := action{op, w.nodes[id-1].running, dice}
	if a.process == nil {
		return
	}
	w.tracef("node %d: %+v", id, op)
	if disturbances[op.Action] != nil && !a.admit(disturbance) || destructions[op.Action] != nil && !a.admit(destruction) {
		return
	}
	w.countCoverage(op.Action)
	if w.theme == kills && op.Action == "kill" {
		w.expectQuickFailover(a.process)
	}
	for _, table := range []map[coveragePoint]func(action){disturbances, destructions, scenes, chores, diskActions, tieredActions, backupActions, staleActions} {
		if do, ok := table[op.Action]; ok {
			do(a)
			return
		}
	}
	failInvariant("no failure", "the plan has the unknown action %q", op.Action)
}

func (a action) endTime() time.Duration { return a.w.now() + millis(a.ForMs) }

// kill ends the process. Its unsynced writes stay unsynced, so a later power cut may lose them.
func (a action) kill() {
	a.downtime = millis(a.ForMs)
	a.stopAndScheduleRestart(false)
}

func (a action) cutPower() { a.cutPowerIn(pick(a.dice, vfs.CrashModes()...)) }

func (a action) cutPowerIn(mode vfs.CrashMode) {
	a.notePowerCut()
	// The process keeps the old file system. Set the new one first, because the operator may replace it at the kill.
	a.disk = a.disk.SimulateCrash(a.dice, mode)
	a.powerless, a.diesAtStart = true, a.dice.IntN(4) == 0 && a.admit(disturbance)
	a.kill()
	a.boots++
}

// cutPowerAtRoll waits until a log of the node begins a new segment. The one before may not be synced yet.
func (a action) cutPowerAtRoll() {
	log, ok := a.log(a.Part)
	if !ok {
		return
	}
	files, until := len(a.segmentFiles(a.Part)), a.endTime()
	var look func()
	look = func() {
		if now, _ := a.log(a.Part); now != log || a.w.now() > until || a.hasOfflineDisk() {
			return
		}
		if len(a.segmentFiles(a.Part)) > files {
			if a.admit(destruction) {
				a.cutPowerIn(vfs.CrashPrefix) // It may keep the new file, and lose the end of the old one.
			}
			return
		}
		a.after(50*time.Millisecond, look)
	}
	look()
}

// cutAllPower cuts the power of all nodes at once. Within the fault model, they must all sync.
func (a action) cutAllPower() {
	if !allNodesSync(a.w.seed) && a.w.scope == withinModel || !a.admit(destruction) {
		return
	}
	if a.w.losesNothing {
		a.w.countCoverage(totalCutHeld)
	}
	for _, n := range a.w.nodes {
		if n.running != nil {
			action{a.operation, n.running, a.dice}.cutPower()
		}
	}
}

// blackOut takes the replicas of a partition away within a moment. Some lose their power, and the others stop or are killed.
func (a action) blackOut() {
	w, spread := a.w, pick(a.dice, 1, 500, 3000)
	for _, id := range w.history.assigned[a.Part].Replicas {
		w.schedule(nil, millis(a.dice.IntN(spread)), func() {
			b := action{a.operation, w.nodes[id-1].running, a.dice}
			b.ForMs = spread + a.dice.IntN(a.ForMs+1)
			switch {
			case b.process == nil:
			case a.dice.IntN(5) < 3 && b.admit(destruction):
				b.cutPower()
			case b.admit(disturbance):
				pick(a.dice, b.stop, b.kill)()
			}
		})
	}
}

// bounceLeader changes the leader several times, faster than the ISR shrinks, while some replicas cannot fetch.
// So the replicas get records in epochs that the others never see.
func (a action) bounceLeader() {
	w, k := a.w, a.Part%dataParts
	at := w.history.assigned[k]
	if len(at.ISR) != replicationFactor || len(at.Replicas) != replicationFactor {
		return
	}
	others := slices.DeleteFunc(slices.Clone(at.Replicas), func(id int32) bool { return id == at.Leader })
	x, y, z := at.Leader, others[0], others[1]
	// Each turn lists the leader, and then the followers that cannot fetch.
	turns := pick(a.dice, [][]int32{{x, z}, {z, y}, {x, y}}, [][]int32{{x, y, z}, {y, x, z}, {x, y, z}, {y, x, z}})
	const length = lagTime / 3
	for i, turn := range turns {
		w.clients.after(time.Duration(i)*length, func() {
			if len(w.history.assigned[k].Adding) > 0 || w.load.stopping {
				return
			}
			for _, id := range turn[1:] {
				w.network.faults = append(w.network.faults, linkFault{from: anyNode, to: id, traffic: replicaTraffic, until: w.now() + length, loss: 1})
			}
			w.reassignAndElect(k, append([]int32{turn[0]}, slices.DeleteFunc([]int32{x, y, z}, func(id int32) bool { return id == turn[0] })...))
		})
	}
}

// crashJoiningReplica waits until a leader proposes to add a replica to the ISR. It then delays the proposal
// while that replica loses its unsynced records and registers again (KIP-903). This case has its own
// action because independent random operations almost never produce it.
func (a action) crashJoiningReplica() {
	w := a.w
	crash := a.Dice%3 > 0 // Otherwise the replica only falls behind.
	w.onJoin = func(k partitionIndex, leader, joiner int32) {
		if !crash && (k == sparePart || len(w.history.assigned[k].ISR) < minISR || leader == w.history.controller) {
			return // Nothing would be committed, or the proposal cannot be delayed.
		}
		w.onJoin, a.process = nil, w.nodes[joiner-1].running
		if a.process == nil || w.load.stopping {
			return
		}
		if crash = crash && a.admit(destruction); !crash && !a.admit(disturbance) {
			return
		}
		until := a.endTime() + 2*sessionTimeout
		w.network.faults = append(w.network.faults,
			linkFault{from: leader, to: anyNode, traffic: controlTraffic, until: until, hold: true},
			linkFault{from: joiner, to: leader, traffic: replicaTraffic, until: until, loss: 1})
		if crash {
			a.after(0, a.cutPower)
		}
	}
}

func (a action) stop() {
	a.downtime = millis(a.ForMs)
	a.after(0, func() { a.stepLifecycle(lifecycle.StopRequested{}) })
}

// syncLogs syncs the logs of all partitions on the node to disk, as the config flush.ms does.
func (a action) syncLogs() {
	for k := range partCount {
		if log, ok := a.log(k); ok {
			a.mustUnlessOffline(log.Flush())
		}
	}
}

// delaySomeMessages delays a random share of the messages between all nodes by up to 15 seconds. When such a
// message arrives, its sender has usually retried it and sent newer messages.
func (a action) delaySomeMessages() {
	a.addLinkFault(linkFault{delay: 15 * time.Second, spared: 0.95}, anyNode, anyNode)
	a.Traffic = controlTraffic // These requests are rare, so delay a larger share of them.
	a.addLinkFault(linkFault{delay: 15 * time.Second, spared: 0.6}, anyNode, anyNode)
}

// isolate cuts the node off from the other nodes, but not from clients.
func (a action) isolate() {
	for _, n := range a.w.nodes {
		a.addLinkFault(linkFault{loss: 1}, a.id, n.id)
		a.addLinkFault(linkFault{loss: 1}, n.id, a.id)
	}
}

// addRandomLinkFault applies f to the links between the target node and either one other node or all nodes. It
// chooses at random whether f affects incoming messages, outgoing messages or both.
func (a action) addRandomLinkFault(f linkFault) {
	other, directions := pick(a.dice, anyNode, anyNode, 1+a.dice.Int32N(int32(len(a.w.nodes)))), pick(a.dice, "in", "out", "both")
	if directions != "in" {
		a.addLinkFault(f, a.id, other)
	}
	if directions != "out" {
		a.addLinkFault(f, other, a.id)
	}
}

func (a action) addLinkFault(f linkFault, from, to int32) {
	f.from, f.to, f.traffic, f.until = from, to, a.Traffic, a.endTime()
	a.w.network.faults = append(a.w.network.faults, f)
}

const replicationFactor = 3

// reassignPartition reassigns the partition to a random subset of nodes, and then requests a preferred leader
// election. It does nothing while an earlier reassignment is still adding replicas.
func (a action) reassignPartition(nodes []int32) {
	w := a.w
	if len(w.history.assigned[a.Part].Adding) > 0 {
		return
	}
	a.dice.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	w.reassignAndElect(a.Part, nodes[:min(len(nodes), replicationFactor)])
}

// reassignAndElect requests a reassignment and then a preferred leader election. Either request may get lost.
func (w *simulation) reassignAndElect(k partitionIndex, replicas []int32) {
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{
		Topic: parts[k], Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: replicas}},
	}}
	w.clients.askController(w.history.controller, requestTraffic, req, func(kmsg.Response) {
		w.clients.askController(w.history.controller, requestTraffic, &kmsg.ElectLeadersRequest{Version: 2}, func(kmsg.Response) {})
	})
}

func (w *simulation) createTopics() {
	req := &kmsg.CreateTopicsRequest{Version: 4}
	for _, topic := range parts {
		req.Topics = append(req.Topics, kmsg.CreateTopicsRequestTopic{
			Topic: topic, NumPartitions: 1, ReplicationFactor: replicationFactor, Configs: w.storedTopicSettings(topic),
		})
	}
	w.load.busy++
	w.clients.askController(w.history.controller, requestTraffic, req, func(resp kmsg.Response) {
		if slices.Contains(w.history.assigned[:], nil) {
			failInvariant("commit before answer", "the topics do not exist after the response %+v", resp)
		}
		w.load.busy--
	})
}
