package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// This file has the changes of voters (KIP-853), and their invariants. Every run begins with static voters.

var (
	kraftVersionRaised = newCoveragePoint("kraft.version rises")
	voterAdded         = newCoveragePoint("a voter is added")
	voterRemoved       = newCoveragePoint("a voter is removed")
	leaderRemoved      = newCoveragePoint("the quorum's leader removes itself")
	voterJoined        = newCoveragePoint("a controller adds itself to the voters")
	oldDiskRemoved     = newCoveragePoint("a controller removes its lost disk from the voters")
	nonVoterElected    = newCoveragePoint("a removed voter is elected to commit its removal")
)

// voterHistory records the voter sets that leaders have appended.
type voterHistory struct {
	committed kraft.VoterSet   // The zero value while the voters are static.
	appended  []kraft.VoterSet // Also those that were truncated.
	removed   []kafkaid.ID     // The directories that the operator has removed. They need not join again.
}

var separateControllers = newCoveragePoint("a run has controllers that are no brokers")

// hasSeparateControllers is true in one run of five. A restore is simulated only for combined nodes.
func (w *simulation) hasSeparateControllers() bool { return w.seed%5 == 3 && w.backup == nil }

// firstVoters returns the nodes of controller.quorum.voters.
func (w *simulation) firstVoters() []*node {
	if w.hasSeparateControllers() {
		return w.nodes[nodeCount:]
	}
	return w.nodes[:voterCount]
}

// isController reports whether a node has the role controller. Among combined nodes, the last one has it in half of the runs.
func (w *simulation) isController(id int32) bool {
	if w.hasSeparateControllers() {
		return id > nodeCount
	}
	return id <= voterCount || w.seed%2 == 0
}

// joinsByItself is controller.quorum.auto.join.enable of all controllers.
func (w *simulation) joinsByItself() bool { return w.seed%4 < 2 }

func (w *simulation) hasDynamicVoters() bool { return w.voters.committed.KRaftVersion > 0 }

func controllerEndpoints(id int32) []metadata.VoterEndpoint {
	return []metadata.VoterEndpoint{{Name: "CONTROLLER", Host: "node", Port: uint16(id)}}
}

func (w *simulation) staticVoters() (voters []metadata.VoterNode) {
	for _, n := range w.firstVoters() {
		voters = append(voters, metadata.VoterNode{ID: n.id, Endpoints: controllerEndpoints(n.id)})
	}
	return voters
}

func (n *node) voterEntry() metadata.VoterNode {
	return kraft.Config{Replica: kraft.ReplicaKey{ID: n.id, DirectoryID: n.directoryID()}, Endpoints: controllerEndpoints(n.id)}.VoterEntry()
}

// isVoter reports whether v is this node with its current disk.
func (n *node) isVoter(v metadata.VoterNode) bool {
	return v.ID == n.id && (v.DirectoryID == (kafkaid.ID{}) || v.DirectoryID == n.directoryID())
}

// configureVoters completes the settings and the stored state of a starting node. As docs/guide/quorum.md
// asks, the operator changes to bootstrap servers when kraft.version has risen.
func (p *process) configureVoters(cfg *kraft.Config, stored *kraft.LogSummary, batches []kraft.BatchSummary) {
	for _, b := range batches {
		if b.Voters != nil {
			stored.VoterSets = append(stored.VoterSets, kraft.VoterSet{Offset: b.Base, KRaftVersion: 1, Voters: b.Voters.Voters})
		}
	}
	cfg.Controller, cfg.AutoJoin, cfg.Endpoints = p.w.isController(p.id), p.w.joinsByItself(), controllerEndpoints(p.id)
	if !p.w.hasDynamicVoters() || stored.End > 0 && len(stored.VoterSets) == 0 {
		cfg.StaticVoters = p.w.staticVoters()
		return
	}
	for _, n := range p.w.nodes {
		cfg.Bootstrap = append(cfg.Bootstrap, kraft.Endpoint{Host: "node", Port: uint16(n.id)})
	}
}

// voterChange decides on the leader which records a request appends.
type voterChange func(*kraft.StateMachine) ([]metadata.ControlRecord, error)

func asRecords(voters *metadata.VotersRecord, err error) ([]metadata.ControlRecord, error) {
	if voters == nil {
		return nil, err
	}
	return []metadata.ControlRecord{voters}, err
}

func addition(v metadata.VoterNode) voterChange {
	return func(s *kraft.StateMachine) ([]metadata.ControlRecord, error) {
		return asRecords(s.BuildAddVoterRecord(time.Now(), v))
	}
}

func removal(id int32, directory kafkaid.ID) voterChange {
	return func(s *kraft.StateMachine) ([]metadata.ControlRecord, error) {
		return asRecords(s.BuildRemoveVoterRecord(time.Now(), kraft.ReplicaKey{ID: id, DirectoryID: directory}))
	}
}

// askForVoterChange sends a change to a node. done gets true if the node has appended the change, or if
// there is nothing to change. Like an AddRaftVoter of a joining node, it does not wait for the commit.
func (p *process) askForVoterChange(to int32, change voterChange, done func(bool)) {
	callNode(p, to, controlTraffic, func(at *process, reply func(bool)) {
		records, err := change(at.quorum.state)
		if len(records) > 0 {
			reply(at.appendVoters(records))
			return
		}
		reply(err == nil || errors.Is(err, kerr.DuplicateVoter) || errors.Is(err, kerr.VoterNotFound))
	}, done)
}

// appendVoters appends a change of voters on the leader. It drops a change whose majority needs a disk that was
// replaced a moment ago, because no leader can know that and no quorum survives it.
func (p *process) appendVoters(records []metadata.ControlRecord) (appended bool) {
	w, q := p.w, &p.quorum
	before := q.state.Voters()
	set := kraft.VoterSet{Offset: q.state.LogEndOffset(), KRaftVersion: 1, Voters: records[len(records)-1].(*metadata.VotersRecord).Voters}
	if !w.hasIntactMajority(set.Voters, nil) {
		return false
	}
	w.tracef("node %d changes the voters to %s", p.id, formatVoters(set.Voters))
	if before.Offset >= w.history.metadata.end {
		failInvariant("safe voter changes", "node %d changes the voters, but their change at offset %d is not committed", p.id, before.Offset)
	}
	if slices.ContainsFunc(set.Voters, func(v metadata.VoterNode) bool { return v.DirectoryID == (kafkaid.ID{}) }) {
		failInvariant("safe voter changes", "node %d writes a voter without a directory id", p.id)
	}
	if !slices.ContainsFunc(set.Voters, p.isVoter) {
		w.countCoverage(leaderRemoved)
	}
	w.voters.appended = append(w.voters.appended, set)
	summary, err := kraft.SummarizeBatches([]batch.Batch{p.appendControlRecords(records)})
	must(err)
	p.stepQuorum(kraft.BatchesAppended{Batches: summary}, nil)
	return true
}

func formatVoters(voters []metadata.VoterNode) (text string) {
	for _, v := range voters {
		text += fmt.Sprintf("[node %d, disk %d]", v.ID, v.DirectoryID[2])
	}
	return text
}

// onVotersCommitted records the voter set in a committed batch, if it has one.
func (w *simulation) onVotersCommitted(b batch.Batch) {
	summary, err := kraft.SummarizeBatches([]batch.Batch{b})
	must(err)
	if summary[0].Voters == nil {
		return
	}
	switch now, before := summary[0].Voters.Voters, w.voters.committed.Voters; {
	case before == nil:
		w.countCoverage(kraftVersionRaised)
	case len(now) > len(before):
		w.countCoverage(voterAdded)
	case len(now) < len(before):
		w.countCoverage(voterRemoved)
	}
	w.voters.committed = kraft.VoterSet{Offset: b.BaseOffset(), KRaftVersion: 1, Voters: summary[0].Voters.Voters}
}

// runVoterTask is a simplified replacement for the voterTasks of package control.
func (p *process) runVoterTask() {
	q := &p.quorum
	task, own := q.state.VoterTask(), p.voterEntry()
	if q.taskRuns || task.Kind == kraft.NoVoterTask || task == q.reported {
		return
	}
	change := func(s *kraft.StateMachine) ([]metadata.ControlRecord, error) {
		return asRecords(s.UpdateVoter(task.Epoch, own))
	}
	switch task.Kind {
	case kraft.JoinVoters:
		p.w.countCoverage(voterJoined)
		change = addition(own)
	case kraft.RemoveOldDisk:
		p.w.countCoverage(oldDiskRemoved)
		change = removal(p.id, task.OldDirectoryID)
	}
	q.taskRuns = true
	p.askForVoterChange(q.state.Leader().ID, change, func(accepted bool) {
		if accepted && task.Kind == kraft.ReportDirectory {
			q.reported = task
		}
		p.after(retryPause, func() {
			q.taskRuns = false
			p.runVoterTask()
		})
	})
}

// changeVoters raises kraft.version if necessary, and then repeats a change until a leader has accepted it.
// change may be nil.
func (w *simulation) changeVoters(change voterChange) {
	done := false
	w.operate(func() bool {
		switch {
		case !w.hasDynamicVoters():
			w.clients.askForVoterChange(w.history.controller, (*kraft.StateMachine).BuildUpgradeRecords, func(bool) {})
		case done || change == nil:
			return true
		default:
			w.clients.askForVoterChange(w.history.controller, change, func(accepted bool) { done = done || accepted })
		}
		return false
	})
}

// addVoters asks for all controllers at once, as several operators would.
func (a action) addVoters() {
	for _, n := range a.w.nodes {
		if a.w.isController(n.id) {
			a.w.changeVoters(func(s *kraft.StateMachine) ([]metadata.ControlRecord, error) { return addition(n.voterEntry())(s) })
		}
	}
}

// removeVoters asks for up to three removals at once: of the target, and of the nodes that lead by then. A
// leader may be cut off from the quorum just when it removes itself.
func (a action) removeVoters() {
	w := a.w
	for i := range pick(a.dice, 1, 1, 2, 3) {
		cutOff := a.dice.IntN(2) == 0
		w.changeVoters(func(s *kraft.StateMachine) ([]metadata.ControlRecord, error) {
			n, leader := a.node, s.Leader().ID
			if leader > 0 && (i > 0 || a.Target == "controller") {
				n = w.nodes[leader-1]
			}
			records, err := removal(n.id, n.directoryID())(s)
			if err == nil {
				w.voters.removed = append(w.voters.removed, n.directoryID())
			}
			if err == nil && n.id == leader && cutOff && !w.load.stopping {
				until := a.endTime() + sessionTimeout
				w.network.faults = append(w.network.faults,
					linkFault{from: n.id, to: anyNode, traffic: quorumTraffic, until: until, loss: 1},
					linkFault{from: anyNode, to: n.id, traffic: quorumTraffic, until: until, loss: 1})
			}
			return records, err
		})
	}
}

// replaceLostVoters removes the voters whose disks are lost and adds their nodes again, unless the nodes do
// that themselves.
func (w *simulation) replaceLostVoters() {
	for _, v := range w.voters.committed.Voters {
		if n := w.nodes[v.ID-1]; !n.isVoter(v) && !w.joinsByItself() {
			w.clients.askForVoterChange(w.history.controller, removal(v.ID, v.DirectoryID), func(bool) { w.changeVoters(addition(n.voterEntry())) })
		}
	}
}

// hasIntactMajority reports whether the voters can elect a leader without the node lost, which may be nil.
func (w *simulation) hasIntactMajority(voters []metadata.VoterNode, lost *node) bool {
	intact := 0
	for _, v := range voters {
		if n := w.nodes[v.ID-1]; n != lost && n.isVoter(v) && (lost == nil || !n.election.CatchingUp) {
			intact++
		}
	}
	return intact > len(voters)/2
}

// mayLoseDisk reports whether the metadata survives the loss of a node's disk, whichever change of voters
// gets committed.
func (w *simulation) mayLoseDisk(n *node) bool {
	if n.snapshot.End > 0 {
		return false // A simulated node cannot fetch a snapshot.
	}
	sets := []kraft.VoterSet{w.voters.committed}
	if !w.hasDynamicVoters() {
		sets[0].Voters = w.staticVoters()
	}
	for _, set := range w.voters.appended {
		if set.Offset >= w.history.metadata.end {
			sets = append(sets, set)
		}
	}
	return !slices.ContainsFunc(sets, func(set kraft.VoterSet) bool {
		return slices.ContainsFunc(set.Voters, n.isVoter) && !w.hasIntactMajority(set.Voters, n)
	})
}

// countSyncedVoters returns how many of the voters have synced all committed metadata, or had synced it when
// they lost their disk.
func (w *simulation) countSyncedVoters(voters []metadata.VoterNode) (copies int) {
	for _, v := range voters {
		n, end := w.nodes[v.ID-1], w.history.metadata.end
		if n.lostMetadata >= end || n.isVoter(v) && n.syncedMetadata >= end {
			copies++
		}
	}
	return copies
}

// unhealthyVotersReason returns why the voters are not yet as they should be after all faults, or "".
func (w *simulation) unhealthyVotersReason() string {
	if !w.hasDynamicVoters() {
		return ""
	}
	voters := w.voters.committed.Voters
	for _, n := range w.nodes {
		votes := slices.ContainsFunc(voters, n.isVoter)
		mustJoin := w.joinsByItself() && w.isController(n.id) && !slices.Contains(w.voters.removed, n.directoryID())
		listed := slices.ContainsFunc(voters, func(v metadata.VoterNode) bool { return v.ID == n.id })
		if !votes && (mustJoin || listed || n.id == w.history.controller) {
			return fmt.Sprintf("node %d is not among the voters %s, whose leader is node %d", n.id, formatVoters(voters), w.history.controller)
		}
	}
	return ""
}

// checkVotersElect checks that changed voters can elect a leader, and without the current one if they are at
// least three.
func (w *simulation) checkVotersElect() {
	if !w.hasDynamicVoters() {
		return
	}
	const patience = 5 * time.Second
	p := w.nodes[w.history.controller-1].running
	epoch, voters := p.quorum.state.Epoch(), p.quorum.state.Voters().Voters
	if len(voters) >= 3 && len(w.voters.committed.Voters) >= 3 {
		p.downtime, p.whileDown = patience, nil
		p.stopAndScheduleRestart(false)
	} else {
		p.after(0, func() { p.stepQuorum(kraft.ResignRequested{Epoch: epoch}, nil) })
	}
	elections := len(w.history.leaders)
	if w.runFor(patience - time.Millisecond); len(w.history.leaders) == elections {
		failInvariant("progress", "the voters %s elect no leader after node %d", formatVoters(voters), p.id)
	}
	w.runUntilHealthy()
}
