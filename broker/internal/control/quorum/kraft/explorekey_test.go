package kraft

import (
	"cmp"
	"slices"
	"time"
)

// This file builds the keys by which the explorer recognizes equal states. The keys omit irrelevant
// details, because each detail multiplies the number of states. The explorer's clock stands still, so no
// follower repeats a fetch (keepalive.go). TestSimulation covers that.

// normalize replaces times and request ids with fixed values, and sorts unordered lists, so that
// equivalent states become equal.
func (s *StateMachine) normalize() {
	later := epoch0.Add(time.Hour)
	for t := range s.timers {
		if !s.timers[t].IsZero() {
			s.timers[t] = later
		}
	}
	if s.role == Unattached {
		s.peers = nil
	}
	s.peers = slices.DeleteFunc(s.peers, func(p peerRequestState) bool { return p.request == 0 && p.retryAt.IsZero() })
	for j := range s.peers {
		p := &s.peers[j]
		if p.request != 0 {
			p.request = requestID(int(p.id))
		}
		if !p.retryAt.IsZero() {
			p.retryAt = later
		}
	}
	slices.SortFunc(s.peers, func(a, b peerRequestState) int { return cmp.Compare(a.id, b.id) })
	for j := range s.leader.progress {
		p := &s.leader.progress[j]
		*p = ReplicaProgress{Replica: p.Replica, End: p.End}
	}
	slices.SortFunc(s.leader.progress, func(a, b ReplicaProgress) int { return cmp.Compare(a.Replica.ID, b.Replica.ID) })
	s.leader.elected = epoch0
	slices.Sort(s.votes.granted)
	slices.Sort(s.votes.refused)
	slices.Sort(s.resigned.told)
}

// appendState appends to b the key that identifies the state of node i.
func (n *nodeState) appendState(b []byte, i int) []byte {
	s := n.state
	num := func(vs ...int64) {
		for _, v := range vs {
			b = append(b, byte(v))
		}
	}
	ids := func(v []int32) {
		num(int64(len(v)))
		for _, id := range v {
			num(int64(id))
		}
	}
	num(int64(i), int64(s.role), int64(n.written), int64(n.log), int64(n.log>>8), int64(n.log>>16))
	for _, e := range []ElectionState{s.election, n.disk} {
		num(int64(e.Epoch), int64(e.LeaderID), int64(e.Voted.ID), int64(boolByte(e.CatchingUp)))
	}
	num(int64(s.leaderEndpoint.Port&1), s.log.Flushed, s.syncing, s.hw)
	for _, t := range s.timers {
		num(int64(boolByte(!t.IsZero())))
	}
	num(int64(len(s.peers)))
	for _, p := range s.peers {
		num(int64(p.id), int64(boolByte(p.request != 0)))
	}
	ids(s.votes.granted)
	ids(s.votes.refused)
	num(int64(boolByte(s.follower.fetched)), s.follower.catchUpTo, s.leader.epochStart, s.leader.committed)
	for _, p := range s.leader.progress {
		num(int64(p.Replica.ID), p.End)
	}
	num(-1)
	ids(s.resigned.told)
	for _, r := range s.resigned.successors {
		num(int64(r.ID))
	}
	return b
}

func boolByte(v bool) byte {
	if v {
		return 1
	}
	return 0
}

func appendEntries(b []byte, entries []entry) []byte {
	for _, e := range entries {
		b = append(b, byte(e.epoch), byte(e.value), boolByte(e.voters != nil))
	}
	return b
}

// appendMessage appends to b a key for the contents of a message.
func appendMessage(b []byte, m *message) []byte {
	num := func(vs ...int64) {
		for _, v := range vs {
			b = append(b, byte(v))
		}
	}
	switch r := m.request.(type) {
	case *VoteRequest:
		num(1, int64(r.Epoch), int64(boolByte(r.PreVote)), int64(r.LastEpoch), r.End)
	case *BeginQuorumEpochRequest:
		num(2, int64(r.Epoch))
	case *EndQuorumEpochRequest:
		num(3, int64(r.Epoch))
		for _, s := range r.Successors {
			num(int64(s.ID))
		}
	case *FetchRequest:
		num(4, int64(r.Epoch), r.Offset, int64(r.LastEpoch), r.HighWatermark)
	}
	if m.response == nil {
		return b
	}
	h := m.response.header()
	num(5, int64(h.LeaderID), int64(h.Epoch))
	if h.Err != nil {
		num(int64(h.Err.Code))
	}
	switch r := m.response.(type) {
	case *VoteResponse:
		num(6, int64(boolByte(r.Granted)))
	case *FetchResponse:
		num(7, r.HighWatermark)
		if r.Diverging != nil {
			num(8, int64(r.Diverging.Epoch), r.Diverging.End)
		}
		b = appendEntries(b, m.entries)
	case *BeginQuorumEpochResponse:
		num(9)
	case *EndQuorumEpochResponse:
		num(10)
	}
	return b
}
