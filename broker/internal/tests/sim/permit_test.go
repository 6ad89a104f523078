package sim

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/tagged/stoppermit"
)

// This file has the permission to stop. Any other fault may fall between the question, the stop and the return.
// A run is not healthy while somebody waits for the permit, so a permit that never ends fails it.

const (
	// permitTime is longer than a run, so a permit ends only because its holder is back.
	permitTime = time.Hour
	// bystander is the id of no node. Its permit ends at once.
	bystander = 99
)

var (
	permitUsed    = newCoveragePoint("a node stops with permission")
	permitRefused = newCoveragePoint("a node waits for the permission to stop")
)

// stopOrAsk stops the node at once, or lets two brokers ask for permission at the same time, as two StatefulSets do.
func (a action) stopOrAsk() {
	if a.Dice%2 == 0 || !a.isBroker() { // The controllers of the simulation do not register.
		a.stop()
		return
	}
	for _, n := range []*node{a.node, pick(a.dice, a.w.nodes[:nodeCount]...)} {
		if !n.wantsToStop {
			a.w.stopInTurn(n, a.operation)
		}
	}
}

func (w *simulation) stopInTurn(n *node, op operation) {
	n.wantsToStop = true
	w.changePermit(n.id, permitTime, func() {
		p := n.running
		if p == nil || w.load.stopping {
			w.changePermit(n.id, 0, func() { n.wantsToStop = false })
			return
		}
		w.tracef("node %d has the permission to stop", n.id)
		w.countCoverage(permitUsed)
		n.wantsToStop = false
		action{operation: op, process: p}.stop()
		w.changePermit(bystander, permitTime, func() {})
	})
}

// changePermit asks until the node has the permit, or for the time 0 until it has it no longer. Then it calls done.
func (w *simulation) changePermit(id int32, d time.Duration, done func()) {
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	stoppermit.Change.Put(&req.UnknownTags, stoppermit.Request{Nodes: []int32{id}, Millis: d.Milliseconds()})
	isDone := false
	w.operate(func() bool {
		callNode(w.clients, w.history.controller, requestTraffic, func(at *process, reply func(*kmsg.AlterPartitionAssignmentsResponse)) {
			if !isDone { // A late request would take the permit again, and only its time would end that.
				submitToShard(at, at.shards.controller, controller.ClientRequest{Body: req}, reply)
			}
		}, func(resp *kmsg.AlterPartitionAssignmentsResponse) {
			if resp == nil || isDone {
				return
			}
			switch permit, ok := stoppermit.Answer.Get(&resp.UnknownTags); {
			case ok && slices.Contains(permit.Nodes, id) == (d > 0):
				isDone = true
				done()
			case ok && id != bystander:
				w.countCoverage(permitRefused)
			}
		})
		return isDone
	})
}
