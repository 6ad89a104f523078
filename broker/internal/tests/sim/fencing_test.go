package sim

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/controller"
)

// This file models what the kernel tells other machines about a process: closed connections and refused
// ports. It also has the operations and invariants of fencing.

// heartbeatConnection is the connection on which a process sends its heartbeats.
type heartbeatConnection struct {
	id     uint64
	to     int32
	closed bool // The other end has noticed it.
}

// sendLifecycleRequest sends a registration or a heartbeat. done gets nil if no response arrives.
func (p *process) sendLifecycleRequest(req kmsg.Request, done func(kmsg.Response)) {
	w, to := p.w, p.quorum.state.Leader().ID
	if p.connection != nil && p.connection.to != to {
		p.closeHeartbeatConnection()
	}
	if p.connection == nil {
		p.connection = &heartbeatConnection{id: uint64(w.nextSerial()), to: to}
	}
	c, isEarly := p.connection, false
	callNode(p, to, heartbeatTraffic, func(at *process, reply func(kmsg.Response)) {
		isEarly = p.node.lastConnection != nil && !p.node.lastConnection.closed
		in := controller.ClientRequest{Body: req, Local: at == p}
		if at != p {
			in.Connection = c.id
		}
		submitToShard(at, at.shards.controller, in, reply)
		if c.closed { // In TCP, the end of a connection cannot overtake its data.
			at.tellController(controller.ConnectionClosed{Connection: c.id})
		}
	}, func(resp kmsg.Response) {
		w.checkLifecycleResponse(p, resp, isEarly)
		// A node with a wrong address also gives the other half of the evidence, all the time.
		if (resp == nil || w.hasWrongAddress(p.node)) && p.connection == c {
			p.closeHeartbeatConnection()
		}
		done(resp)
	})
}

func (p *process) closeHeartbeatConnection() {
	c := p.connection
	if p.connection = nil; c == nil || c.to < 1 {
		return
	}
	if d, ok := p.w.messageDelay(p.id, c.to, heartbeatTraffic); ok {
		p.w.schedule(nil, d, func() {
			c.closed = true
			if at := p.w.nodes[c.to-1].running; at != nil {
				at.after(0, func() { at.tellController(controller.ConnectionClosed{Connection: c.id}) })
			}
		})
	}
}

func (p *process) tellController(evidence any) {
	submitToShard(p, p.shards.controller, evidence, func(any) {})
}

// closeConnections is what the kernel does when a process ends. A machine without power does nothing.
func (p *process) closeConnections() {
	if p.powerless {
		return
	}
	if c := p.connection; c != nil && c.to > 0 {
		p.node.lastConnection = c
	}
	p.closeHeartbeatConnection()
	for _, reset := range p.resets {
		if reset != nil {
			reset()
		}
	}
}

// refusesConnections reports whether the machine runs, but no broker.
func (n *node) refusesConnections() bool { return n.running == nil && !n.powerless }

// hasWrongAddress reports whether the controllers can never connect to the node's broker port.
func (w *simulation) hasWrongAddress(n *node) bool { return n.id == nodeCount && w.seed%6 == 5 }

// deliverControllerMessage handles an outgoing message of the active controller.
func (p *process) deliverControllerMessage(m shardMessage) {
	probe, ok := m.body.(controller.Probe)
	if !ok {
		return
	}
	w, n, result := p.w, p.w.nodes[probe.ID-1], controller.ProbeResult{Probe: probe}
	there, arrives := w.messageDelay(p.id, n.id, controlTraffic)
	back, returns := w.messageDelay(n.id, p.id, controlTraffic)
	if !arrives || !returns || there+back > requestTimeout {
		p.after(requestTimeout, func() { p.tellController(result) })
		return
	}
	w.schedule(nil, there, func() {
		result.Refused = n.refusesConnections() || w.now() < n.firewallUntil || w.hasWrongAddress(n)
		result.Accepted = n.running != nil && !result.Refused // Also if the process is paused.
		p.after(back, func() { p.tellController(result) })
	})
}

// raiseFirewall gives false evidence: the broker's port refuses connections, and the connection of its
// heartbeats breaks again and again.
func (a action) raiseFirewall() {
	a.firewallUntil = max(a.firewallUntil, a.endTime())
	for at := time.Duration(0); at < millis(a.ForMs); at += 700 * time.Millisecond {
		a.after(at, a.closeHeartbeatConnection)
	}
}

// vanish gives half of the evidence: the connection of the heartbeats closes, and then the node is cut off.
func (a action) vanish() {
	a.closeHeartbeatConnection()
	a.Traffic = allTraffic
	a.isolate()
}

// killAll ends all processes within a second, in a random order.
func (a action) killAll() {
	for _, n := range a.w.nodes {
		a.w.schedule(nil, millis(a.dice.IntN(1000)), func() {
			if n.running != nil {
				action{a.operation, n.running, a.dice}.kill()
			}
		})
	}
}

// stallAll pauses all processes, as an overloaded machine that runs them all would.
func (a action) stallAll() {
	for _, n := range a.w.nodes {
		if p := n.running; p != nil {
			p.pausedUntil = max(p.pausedUntil, a.endTime()+millis(a.dice.IntN(100)))
		}
	}
}

// makeDisksBusy makes each sync of the metadata log take seconds, on the target or on all nodes.
func (a action) makeDisksBusy() {
	all := a.dice.IntN(2) == 0
	for _, n := range a.w.nodes {
		if all || n == a.node {
			n.busyUntil = max(n.busyUntil, a.endTime())
		}
	}
}

// A theme restricts a plan to a few mild operations, so that the run can also be held to stricter
// invariants. Most plans have no theme.
type theme string

const (
	busyDisks theme = "busy disks" // No broker is fenced, no controller is elected, and all heartbeats are answered.
	stalls    theme = "stalls"     // No broker is fenced.
	kills     theme = "kills"      // A failover takes less than a second, and a restart waits for no session.
)

// themedPlan returns the plan of one seed in ten.
func themedPlan(seed uint64, r *rand.Rand) (p faultPlan, ok bool) {
	if seed%10 != 7 {
		return p, false
	}
	p = faultPlan{Seed: seed, Theme: []theme{kills, busyDisks, stalls}[seed/10%3]}
	for at := 1000; at < faultsMs; at += 5000 + r.IntN(2000) {
		op := operation{AtMs: at, Target: pick(r, "controller", "replica"), ForMs: r.IntN(4000), Dice: r.Uint64N(1000)}
		switch p.Theme {
		case kills:
			op.Action = pick[coveragePoint](r, "kill", "kill", "kill", "kill all")
		case stalls:
			op.Action = "stall all"
		case busyDisks:
			op.Action, op.ForMs = "busy disk", 5000
			p.Operations = append(p.Operations, op)
			op.Action = "elect" // It writes metadata.
		}
		p.Operations = append(p.Operations, op)
	}
	return p, true
}

// powerCuts are the actions that take nothing from a disk but its unsynced writes.
var powerCuts = []coveragePoint{"power cut", "power cut at roll", "cut all power", "black out"}

// losesNothing reports whether a plan has faults, and none that can take a committed record from a disk. No replica may then
// assume a loss, so no producer is fenced and no transaction is aborted for one.
func (p faultPlan) losesNothing() bool {
	isOther := func(op operation) bool {
		isPowerCut := slices.Contains(powerCuts, op.Action)
		return op.Action != "kill" && op.Action != "kill all" && !(isPowerCut && allNodesSync(p.Seed))
	}
	return p.Theme != "" || len(p.Operations) > 0 && !slices.ContainsFunc(p.Operations, isOther)
}

// isLikeKafka reports whether a node sends heartbeats as rarely as Apache Kafka does, in proportion.
func (w *simulation) isLikeKafka(n *node) bool { return w.theme == busyDisks && n.id == nodeCount }

// wrongFencing identifies a registration, and the controller that has taken its process for ended.
type wrongFencing struct {
	by    *controller.Shard
	epoch int64
}

// checkFencingSoon takes the state in which the controller has decided to fence a broker. The check runs
// on the event loop, because the runtime would recover from its panic.
func (p *process) checkFencingSoon(by *controller.Shard, m controller.BrokerFenced) {
	im := by.Image(0, 0)
	p.postToEventLoop(0, func() { p.w.checkFencing(by, im, m) })
}

func (w *simulation) checkFencing(by *controller.Shard, im *controller.Image, m controller.BrokerFenced) {
	w.tracef("the controller decides: %+v", m)
	if w.theme == busyDisks || w.theme == stalls {
		failInvariant("no flapping", "node %d is fenced, although the only faults are %s", m.ID, w.theme)
	}
	if !m.Gone {
		return
	}
	n := w.nodes[m.ID-1]
	if b, _ := im.Broker(m.ID); n.running != nil && n.running.life.BrokerEpoch() == b.Epoch {
		w.countCoverage(fencedByMistake)
		key := wrongFencing{by, b.Epoch}
		if n.firewallUntil == 0 || slices.Contains(w.history.wrongFencings, key) {
			failInvariant("no flapping", "node %d is fenced as ended, but it runs, and no new firewall explains that", m.ID)
		}
		w.history.wrongFencings = append(w.history.wrongFencings, key)
	}
	if m.Silence >= sessionTimeout {
		return
	}
	w.countCoverage(fencedEarly)
	for t := range im.Topics() {
		if p := t.Partitions[0]; slices.Contains(p.ISR, m.ID) && len(p.ISR) < min(3, len(p.Replicas)-len(p.Adding)) {
			failInvariant("two copies", "node %d is fenced early, although %s has only the ISR %v", m.ID, t.Name, p.ISR)
		}
	}
}

// checkLifecycleResponse checks the answer to a registration or a heartbeat.
//
// isEarly says that the request has overtaken the end of the previous process's connection. The controller must then take
// the node for a copy of a running one.
func (w *simulation) checkLifecycleResponse(p *process, resp kmsg.Response, isEarly bool) {
	if w.theme == busyDisks && resp == nil && w.load.consumers != nil {
		failInvariant("no flapping", "a heartbeat of node %d waits for a disk", p.id)
	}
	if r, ok := resp.(*kmsg.BrokerRegistrationResponse); ok && w.theme == kills && !isEarly && r.ErrorCode == kerr.DuplicateBrokerRegistration.Code {
		failInvariant("quick failover", "node %d must wait for its old session", p.id)
	}
}

// expectQuickFailover checks that a process that is killed now loses its partitions within a second, if
// the cluster is whole.
func (w *simulation) expectQuickFailover(p *process) {
	h := &w.history
	whole := !slices.ContainsFunc(h.assigned[:], func(a *controller.Partition) bool { return len(a.ISR) < len(a.Replicas) }) &&
		!slices.ContainsFunc(w.nodes, func(n *node) bool { return n.running == nil || n.isBroker() && !n.running.confirmed })
	if !whole || !p.isBroker() || w.now()-h.electedAt < time.Second || w.now()-h.diedAt < 4*time.Second || w.hasWrongAddress(p.node) {
		return
	}
	epoch := p.life.BrokerEpoch()
	w.schedule(nil, time.Second, func() {
		w.countCoverage(quickFailover)
		if b, _ := h.image.Broker(p.id); b.Epoch == epoch && !b.Fenced {
			failInvariant("quick failover", "node %d is not fenced a second after its end", p.id)
		}
	})
}
