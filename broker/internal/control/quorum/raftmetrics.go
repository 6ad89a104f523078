package quorum

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/broker/internal/observe/instrument"
	"github.com/moldau-broker/moldau/broker/internal/peer"
)

// RaftMetrics holds this node's measurements for Kafka's metric group raft-metrics. Any goroutine may
// read the exported fields.
type RaftMetrics struct {
	AppendedRecords, FetchedRecords instrument.RateMeter
	// CommitLatency is the time from an append by this leader to its commit.
	CommitLatency instrument.RollingHistogram
	// ElectionLatency is the time from when this node starts an election until it becomes the leader
	// or a follower.
	ElectionLatency instrument.RollingHistogram
	Traffic         peer.TrafficCounters
	Repairs         atomic.Int64 // How often this node has repaired its files.

	// Only the event loop uses these fields.
	uncommitted   []uncommittedAppend
	electionBegan time.Time
}

type uncommittedAppend struct {
	end int64
	at  time.Time
}

// maxTimedAppends limits how many uncommitted appends are tracked to measure the commit latency.
// Further appends are not measured.
const maxTimedAppends = 256

// RaftMetrics returns the measurements of this node.
func (n *Node) RaftMetrics() *RaftMetrics { return &n.activity }

// observeStatusChange updates the quorum's metrics when the node's status changes from last to next.
func (a *RaftMetrics) observeStatusChange(now time.Time, last, next Status) {
	switch next.Role {
	case kraft.Prospective, kraft.Candidate:
		if a.electionBegan.IsZero() {
			a.electionBegan = now
		}
	case kraft.Leader, kraft.Follower:
		if !a.electionBegan.IsZero() {
			a.ElectionLatency.Observe(now, now.Sub(a.electionBegan))
			a.electionBegan = time.Time{}
		}
	}
	added := max(next.End-last.End, 0)
	if next.Role != kraft.Leader {
		a.FetchedRecords.Add(now, added)
		a.uncommitted = nil
		return
	}
	a.AppendedRecords.Add(now, added)
	if added > 0 && len(a.uncommitted) < maxTimedAppends {
		a.uncommitted = append(a.uncommitted, uncommittedAppend{next.End, now})
	}
	for len(a.uncommitted) > 0 && a.uncommitted[0].end <= next.Committed {
		a.CommitLatency.Observe(now, now.Sub(a.uncommitted[0].at))
		a.uncommitted = slices.Delete(a.uncommitted, 0, 1)
	}
}
