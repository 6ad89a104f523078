package controller

import (
	"slices"
	"time"
)

// This file waits until a node that has started can be reached. A pod returns with a new address, and caches of DNS keep
// the old one for a while. The node itself reaches all others meanwhile, so it would get in sync and become a leader
// to which nobody can connect. docs/internals/adr/0031-permission-to-stop.md has the reasons for the limits.

const (
	// arrivalPatience is longer than the 30 s for which the DNS of Kubernetes keeps an answer.
	arrivalPatience = 45 * time.Second
	// arrivalProbePause is the shortest time between two probes of a node.
	arrivalProbePause = 400 * time.Millisecond
	// controllerProbeEpoch is the epoch in the probe of a node that is only a controller.
	controllerProbeEpoch = -1
)

// arrival is the wait for one process.
type arrival struct {
	since, probed time.Time // Of the first and of the last probe.
	// answered is true if a probe was accepted or refused. An old address belongs to no machine, so it stays silent.
	// A refusal rather shows that the address has another meaning on the controller's machine.
	answered bool
	reported bool // BrokerUnreachable was sent.
}

// BrokerUnreachable is an outgoing message of the controller. It reports that a broker stays fenced until the
// controller can connect to it, at most for Patience.
type BrokerUnreachable struct {
	Probe

	Patience time.Duration
}

// goesOn reports whether the wait goes on, and calls probe if another probe is due.
func (a *arrival) goesOn(now time.Time, probe func()) bool {
	if a.since.IsZero() {
		a.since = now
	}
	if a.answered || now.Sub(a.since) >= arrivalPatience {
		return false
	}
	if now.Sub(a.probed) >= arrivalProbePause {
		a.probed = now
		probe()
	}
	return true
}

// awaitsBroker reports whether a fenced broker that has sent a heartbeat stays fenced, because it cannot be reached yet.
func (s *Shard) awaitsBroker(st *handlerContext, b *Broker) bool {
	ses := s.sessionForBroker(b)
	// A controller that has never reached a broker may be behind a firewall.
	if !s.hasReachedBroker || st.connection == 0 || ses.port != portUnknown || len(b.Endpoints) == 0 {
		return false
	}
	isNeeded := func(t *Topic, p *Partition) bool {
		return slices.Contains(p.Replicas, b.ID) && (isLeaderless(p) || len(p.ISR) < len(p.Replicas) && len(p.ISR) < s.minISR(t))
	}
	return ses.arrival.goesOn(st.Now, func() { s.sendProbe(st, b) }) && !s.hasPartition(isNeeded)
}

func (s *Shard) noteBrokerArrival(st *handlerContext, b *Broker, r ProbeResult) {
	a := &s.sessionForBroker(b).arrival
	s.hasReachedBroker = s.hasReachedBroker || r.Accepted
	a.answered = a.answered || r.Accepted || r.Refused
	if b.Fenced && !a.since.IsZero() && !a.answered && !a.reported {
		a.reported = true
		st.sends = append(st.sends, BrokerUnreachable{r.Probe, arrivalPatience})
	}
}

// awaitsController reports whether a holder of the permit to stop, which is only a controller, cannot be reached yet.
func (s *Shard) awaitsController(st *handlerContext, id int32) bool {
	c, ok := s.controllers.Get(id)
	if !ok || !s.cfg.EarlyFencing || id == s.cfg.NodeID || len(c.Endpoints) == 0 {
		return false
	}
	a := s.permitWatch.arrivals[id]
	waits := a.goesOn(st.Now, func() { st.sends = append(st.sends, Probe{id, controllerProbeEpoch, c.Endpoints[0]}) })
	s.permitWatch.arrivals[id] = a
	return waits
}

func (s *Shard) noteControllerArrival(r ProbeResult) {
	if _, ok := s.permitWatch.arrivals[r.ID]; ok && (r.Accepted || r.Refused) {
		s.permitWatch.arrivals[r.ID] = arrival{answered: true}
	}
}
