package controller

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// This file ends the session of a broker whose process has ended. The evidence has two parts, and the
// kernel of the broker's machine gives both: the connection of the heartbeats closes, and a port that
// has accepted a connection refuses the next one. A process that is only slow or frozen shows neither.

// Predecessor is what this node knows of the controller that was active before it.
type Predecessor struct {
	ID      int32
	HeardAt time.Time // When it last answered this node. Zero if there is no predecessor.
	Refused bool      // Its port has refused a connection since.
}

// ConnectionClosed is an input of Shard.Step. It reports the end of a connection that has carried
// heartbeats (see ClientRequest.Connection). The reply has no body.
type ConnectionClosed struct{ Connection uint64 }

// Probe is an outgoing message of the controller. The receiver opens a TCP connection to the broker,
// closes it again, and passes a ProbeResult to Shard.Step.
type Probe struct {
	ID       int32
	Epoch    int64
	Endpoint Endpoint
}

// ProbeResult is an input of Shard.Step. If neither field is true, the attempt has failed in a way that
// proves nothing, such as a timeout. The reply has no body.
type ProbeResult struct {
	Probe
	Accepted, Refused bool
}

// processEvidence is what the controller knows of a broker's process, apart from the time of its heartbeats.
type processEvidence struct {
	connection uint64 // Of the last heartbeat.
	connected  bool   // That connection is open. False before the first heartbeat to this controller.
	port       portState
	probes     int  // How often the port was probed again since the connection closed.
	gone       bool // The process has ended.
}

// portState says whether a refusal of a broker's port means something.
type portState int8

const (
	// portUnknown has never accepted a connection. A firewall may refuse it, or the address may have
	// another meaning on the controller's machine.
	portUnknown portState = iota
	portReached
	portMisleading // It has refused a connection although the process was running.
)

// A process that ends may close its connections before its ports. So the controller repeats a probe
// that was not refused, after a pause that doubles each time.
const (
	firstProbePause = 5 * time.Millisecond
	maxProbes       = 7
)

// probeTimerKey is the key of the timer that repeats a probe.
type probeTimerKey struct{ id int32 }

// noteHeartbeat records that the process of a broker runs. unfences is true if this heartbeat unfences it.
func (s *Shard) noteHeartbeat(st *handlerContext, b *Broker, unfences bool) {
	ses := s.sessionForBroker(b)
	if ses.gone {
		ses.port = portMisleading // Without this, a firewall could make the broker flap.
	}
	// A fenced broker may not listen yet.
	if ses.port == portUnknown && st.connection != 0 && (unfences || !b.Fenced && st.connection != ses.connection) {
		s.sendProbe(st, b)
	}
	ses.connection, ses.connected, ses.gone = st.connection, true, false
}

func (s *Shard) sendProbe(st *handlerContext, b *Broker) {
	if !s.cfg.EarlyFencing || len(b.Endpoints) == 0 {
		return
	}
	i := slices.IndexFunc(b.Endpoints, func(e Endpoint) bool { return e.Listener == s.cfg.ProbedListener })
	st.sends = append(st.sends, Probe{ID: b.ID, Epoch: b.Epoch, Endpoint: b.Endpoints[max(i, 0)]})
}

func (s *Shard) onConnectionClosed(st *handlerContext, ev ConnectionClosed) {
	for b := range btreeValues(s.brokers) {
		if ses := s.sessionForBroker(b); ses.connected && ses.connection == ev.Connection {
			ses.connected, ses.probes = false, 0
			s.probeIfSuspected(st, b.ID)
		}
	}
}

// isSuspected reports whether a refusal would now prove that the broker's process has ended.
func (ses *brokerSession) isSuspected() bool {
	return !ses.connected && !ses.gone && ses.port == portReached
}

func (s *Shard) probeIfSuspected(st *handlerContext, id int32) {
	if b, ok := s.brokers.Get(id); ok && !b.Fenced && s.sessionForBroker(b).isSuspected() {
		s.sendProbe(st, b)
	}
}

func (s *Shard) onProbeResult(st *handlerContext, r ProbeResult) {
	if r.Epoch == controllerProbeEpoch {
		s.noteControllerArrival(r)
		return
	}
	b, refusal := s.checkBrokerEpoch(r.ID, r.Epoch) // A refusal says nothing about a later process.
	if refusal != nil {
		return
	}
	s.noteBrokerArrival(st, b, r)
	ses := s.sessionForBroker(b)
	if r.Accepted && ses.port == portUnknown {
		ses.port = portReached
	}
	switch {
	case !ses.isSuspected():
	case r.Refused:
		ses.markGone(st, b)
	case ses.probes < maxProbes:
		st.setTimer(probeTimerKey{b.ID}, st.Now.Add(firstProbePause<<ses.probes))
		ses.probes++
	}
}

// markGone records that a broker's process has ended. The session's timer then fences the broker.
func (ses *brokerSession) markGone(st *handlerContext, b *Broker) {
	ses.gone = true
	st.setTimer(sessionTimerKey{b.ID}, st.Now)
}

// holdsLastCopies reports whether a broker is one of the last two in-sync replicas of a partition that
// already lacks a replica. Such a broker keeps its whole session.
//
// If nodes die one after the other, early fencing would otherwise shrink the ISR to a node that is about
// to die too. That node could acknowledge records alone, or win an unclean election.
func (s *Shard) holdsLastCopies(id int32) bool {
	for t := range btreeValues(s.topics) {
		for _, p := range t.Partitions {
			if len(p.ISR) > 2 || !slices.Contains(p.ISR, id) {
				continue
			}
			if slices.ContainsFunc(p.Replicas, func(r int32) bool { return !slices.Contains(p.ISR, r) && !slices.Contains(p.Adding, r) }) {
				return true
			}
		}
	}
	return false
}

// isRestartOf reports whether a registration proves that the registered process of a broker has ended. Only
// one process can lock a data directory. A copy of the directory has the same id, but then the original
// still has its connection.
func (s *Shard) isRestartOf(b *Broker, req *kmsg.BrokerRegistrationRequest) bool {
	sameDir := slices.ContainsFunc(kafkaid.FromWire(req.LogDirs), func(dir kafkaid.ID) bool { return slices.Contains(b.Dirs, dir) })
	return s.cfg.EarlyFencing && sameDir && !s.sessionForBroker(b).connected
}
