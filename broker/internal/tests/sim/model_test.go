package sim

import (
	"slices"
	"time"

	"github.com/moldau-broker/moldau/coordinator/controller"
)

// This file keeps a run within the fault model of docs/guide/durability.md. Such a run has no operator who accepts a loss,
// and no invariant has an exception in it. beyond_test.go has the other runs.

// scope says which promises a run is held to.
type scope string

const (
	withinModel scope = ""
	// beyondModel allows any number of faults. Records may be lost, and the cluster need not heal.
	beyondModel scope = "beyond the model"
	// acceptedLoss is beyondModel for the plans after which an operator can always heal the cluster.
	acceptedLoss scope = "accepted loss"
)

// faultKind tells the faults that can take bytes from a disk from those that cannot.
type faultKind int8

const (
	disturbance faultKind = iota
	destruction
)

var twoDestructions = newCoveragePoint("two disks lose bytes at once within the model")

// outstandingFaults counts the faults since the replicas were last in sync.
type outstandingFaults struct {
	count, destructions int
	until               time.Duration // The plan goes on with one of them until then.
}

// maxFaults is the number of simultaneous faults that the cluster must survive.
const maxFaults = 2

// admit counts a fault, or returns false if the run must do without it. While no disk has lost a byte, it admits more faults
// than the model does, because the cluster must survive any number of those.
func (a action) admit(kind faultKind) bool {
	w, f := a.w, &a.w.faults
	if w.scope != withinModel {
		return true
	}
	if w.now() >= f.until && w.isInSync() {
		*f = outstandingFaults{}
	}
	if f.count >= maxFaults && (kind == destruction || f.destructions > 0) {
		w.tracef("a third fault is left out")
		return false
	}
	hasReplicaRemoved := func(a *controller.Partition) bool { return len(a.Replicas) <= maxFaults } // The model assumes three.
	if kind == destruction && f.destructions > 0 && slices.ContainsFunc(w.history.assigned[:], hasReplicaRemoved) {
		w.tracef("a fault of the last whole replica is left out")
		return false
	}
	const longestPreparation = 2 * time.Second // Some operations take their nodes away one after the other.
	f.count, f.until = f.count+1, max(f.until, a.endTime(), w.now()+longestPreparation)
	if kind == destruction {
		if f.destructions++; f.destructions == maxFaults {
			w.countCoverage(twoDestructions)
		}
	}
	return true
}

// isInSync reports whether all faults have ended, and each replica is whole and in the ISR.
func (w *simulation) isInSync() bool {
	if slices.ContainsFunc(w.network.faults, func(f linkFault) bool { return f.until > w.now() }) {
		return false
	}
	for _, n := range w.nodes {
		p := n.running
		if p == nil || n.whileDown != nil || n.wantsToStop || n.second.broken || n.isCorrupted() || n.isBroker() && !p.hasWholeReplicas() {
			return false
		}
	}
	return !slices.ContainsFunc(w.history.assigned[:], func(a *controller.Partition) bool { return len(a.ISR) < len(a.Replicas) })
}

// hasWholeReplicas reports whether a broker knows of no fault in its replicas.
func (p *process) hasWholeReplicas() bool {
	if !p.confirmed || p.hasOfflineDisk() {
		return false
	}
	for k, at := range p.w.history.assigned {
		r := p.replica(partitionIndex(k))
		if r == nil && !slices.Contains(at.Replicas, p.id) { // A removed replica counts until the broker has dropped it.
			continue
		}
		if r == nil || r.Condition().LacksRecords() || r.NeedsRepair() || r.NeedsRebuild() || r.Log().Corruption() != nil {
			return false
		}
	}
	return true
}
