package sim

import (
	"time"
)

// trafficKinds is a bit set of kinds of network traffic. A fault may affect only some kinds, because a
// real broker uses a separate TCP connection for each kind.
type trafficKinds uint8

const (
	quorumTraffic    trafficKinds = 1 << iota // Votes and the metadata log.
	heartbeatTraffic                          // Registrations and heartbeats.
	controlTraffic                            // Other requests to the controller.
	replicaTraffic                            // Fetches of followers.
	requestTraffic                            // Requests of clients and coordinators.

	allTraffic = 1<<iota - 1
)

// requestTimeout is how long any sender waits for a response.
const requestTimeout = time.Second

// anyNode is a wildcard for the sender or the receiver in a linkFault. It also matches the clients.
const anyNode = -1

// linkFault drops or delays the messages from one node to another until a given time.
type linkFault struct {
	from, to int32
	traffic  trafficKinds
	until    time.Duration
	loss     float64       // The share of messages that are lost.
	delay    time.Duration // Each message is delayed by up to this time.
	spared   float64       // The share of messages that are not delayed.
	hold     bool          // Messages arrive when the fault ends.
}

// network holds the faults of all links. Messages may overtake each other, as if each message had its
// own connection.
type network struct{ faults []linkFault }

// messageDelay returns the random time that a message takes from one node to another. ok is false if the
// message is lost.
func (w *simulation) messageDelay(from, to int32, kind trafficKinds) (d time.Duration, ok bool) {
	if from == to {
		return time.Microsecond, true
	}
	now := w.now()
	d = 200*time.Microsecond + w.randomDuration(10*time.Millisecond)
	for _, f := range w.network.faults {
		switch {
		case now >= f.until, f.traffic&kind == 0, f.from != from && f.from != anyNode, f.to != to && f.to != anyNode:
		case w.rand.Float64() < f.loss:
			w.countCoverage(messageLost)
			return 0, false
		case f.hold:
			d += f.until - now
		case f.delay > 0 && w.rand.Float64() >= f.spared:
			d += w.randomDuration(f.delay)
		}
	}
	return d, true
}

// callNode sends a request to the node to. serve runs in the process that is running on that node when
// the request arrives, even if the sender has timed out or died by then. done runs once in the
// sender. It gets the response, or the zero value after requestTimeout.
func callNode[R any](from *process, to int32, kind trafficKinds, serve func(at *process, reply func(R)), done func(R)) {
	w, over := from.w, false
	var none R
	if to < 1 { // The sender knows no leader.
		from.after(retryPause, func() { done(none) })
		return
	}
	timeout := from.after(requestTimeout, func() {
		over = true
		done(none)
	})
	reply := func(r R) {
		if d, ok := w.messageDelay(to, from.id, kind); ok {
			from.after(d, func() {
				if !over {
					timeout.cancel()
					done(r)
				}
			})
		}
	}
	d, ok := w.messageDelay(from.id, to, kind)
	if !ok {
		return
	}
	w.schedule(nil, d, func() {
		at := w.nodes[to-1].running
		if at == nil {
			return
		}
		if over || from.dead {
			w.countCoverage(lateRequest)
		}
		at.after(0, func() { serve(at, reply) })
	})
}
