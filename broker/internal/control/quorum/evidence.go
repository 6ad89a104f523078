package quorum

import (
	"time"

	"github.com/moldau-broker/moldau/broker/internal/control/lease"
	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// This file collects what the requests of this node show about the rest of the quorum. Package lease judges it.

// refusalLifetime is how long a voter counts as stopped after its port has refused a connection. A node asks the voters
// in turn, and each silent one takes a request timeout.
const refusalLifetime = 30 * time.Second

// noteOutcome takes the outcome of a request that was sent at the given time. resp may be nil.
func (n *Node) noteOutcome(to kraft.Endpoint, sentAt time.Time, resp kraft.Response, isRefused bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if isRefused {
		n.mu.refusedAt[to] = sentAt
	} else if resp != nil {
		delete(n.mu.refusedAt, to)
	}
	// The answer may have waited in a socket during a pause, so it is only as new as its request.
	if r, ok := resp.(*kraft.FetchResponse); ok && r.Err == nil && r.HighWatermark >= 0 {
		n.mu.fetched = lease.Evidence{Committed: r.HighWatermark, CommittedAt: sentAt}
	}
}

// Evidence returns what this node knows of the quorum's progress. The caller fills in the field Applied.
func (n *Node) Evidence() lease.Evidence {
	n.mu.Lock()
	defer n.mu.Unlock()
	e, st := n.mu.fetched, &n.mu.status
	if l := st.Leadership; l != nil {
		// A leader resigns within two fetch timeouts after it has lost its majority. Until then it may have a successor.
		e = lease.Evidence{Committed: st.Committed, CommittedAt: n.mu.ledUntil.Add(-2 * n.opts.Quorum.FetchTimeout)}
		if len(st.Voters) == 1 {
			e.CommittedAt = time.Now()
		} else if e.CommittedAt.Before(l.begunAt) {
			e.CommittedAt = l.begunAt // It had no successor then, or its first record would not be committed.
		}
	}
	mayCommit := 0
	for _, v := range st.Voters {
		if v.ID != n.opts.Quorum.Replica.ID && !n.isStoppedLocked(v) { // A commit with this node's help would be known here.
			mayCommit++
		}
	}
	e.IsQuorumDown = len(st.Voters) > 0 && mayCommit <= len(st.Voters)/2
	return e
}

func (n *Node) isStoppedLocked(v metadata.VoterNode) bool {
	for _, e := range v.Endpoints {
		if time.Since(n.mu.refusedAt[kraft.Endpoint{Host: e.Host, Port: e.Port}]) < refusalLifetime {
			return true
		}
	}
	return false
}
