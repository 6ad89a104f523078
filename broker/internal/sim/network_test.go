package sim

import (
	"time"
)

// traffic is a set of kinds of connection. A fault may hit some kinds only, because each has its
// own TCP connection.
type traffic uint8

const (
	quorumTraffic    traffic = 1 << iota // Votes and the metadata log.
	heartbeatTraffic                     // Registrations and heartbeats.
	controlTraffic                       // Other requests to the controller.
	replicaTraffic                       // Fetches of followers.
	requestTraffic                       // Requests of clients and coordinators.

	allTraffic = 1<<iota - 1
)

// requestTimeout is how long any sender waits for a response.
const requestTimeout = time.Second

// anyNode matches each end of a link, clients included.
const anyNode = -1

// linkFault disturbs messages in one direction.
type linkFault struct {
	from, to int32
	traffic  traffic
	until    time.Duration
	loss     float64       // The share of messages that are lost.
	delay    time.Duration // Each message is delayed by up to this time.
	spared   float64       // The share of messages that are not delayed.
	hold     bool          // Messages arrive when the fault ends.
}

// network holds the faults of links. Messages have no order, as if each had its own connection.
type network struct{ faults []linkFault }

// transit draws how long a message takes. ok is false if it is lost.
func (w *world) transit(from, to int32, kind traffic) (d time.Duration, ok bool) {
	if from == to {
		return time.Microsecond, true
	}
	now := w.now()
	d = 200*time.Microsecond + w.upTo(10*time.Millisecond)
	for _, f := range w.network.faults {
		switch {
		case now >= f.until, f.traffic&kind == 0, f.from != from && f.from != anyNode, f.to != to && f.to != anyNode:
		case w.rand.Float64() < f.loss:
			w.sometimes(messageLost)
			return 0, false
		case f.hold:
			d += f.until - now
		case f.delay > 0 && w.rand.Float64() >= f.spared:
			d += w.upTo(f.delay)
		}
	}
	return d, true
}

// call sends a request to a node. serve runs in the process that the node has on arrival, even if
// the sender has given up or died. done runs once in the sender: with the response, or with the
// zero value after requestTimeout.
func call[R any](from *process, to int32, kind traffic, serve func(at *process, reply func(R)), done func(R)) {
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
		if d, ok := w.transit(to, from.id, kind); ok {
			from.after(d, func() {
				if !over {
					timeout.cancel()
					done(r)
				}
			})
		}
	}
	d, ok := w.transit(from.id, to, kind)
	if !ok {
		return
	}
	w.schedule(nil, d, func() {
		at := w.nodes[to-1].running
		if at == nil {
			return
		}
		if over || from.dead {
			w.sometimes(lateRequest)
		}
		at.after(0, func() { serve(at, reply) })
	})
}
