package kraft

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// maxFetchWait is how long a leader may keep a fetch waiting, as in Kafka.
const maxFetchWait = 500 * time.Millisecond

// peerRequestState tracks the request that was sent to another node. At most one request per node is in
// flight.
type peerRequestState struct {
	id      int32
	request uint64    // The id of the request in flight, or 0.
	retryAt time.Time // Earliest time for the next request; zero means now.
}

// canSendRequestTo reports whether the given node is ready for a new request: no request to it is in
// flight, and no retry backoff is running.
func (s *StateMachine) canSendRequestTo(id int32) bool {
	return !slices.ContainsFunc(s.peers, func(p peerRequestState) bool {
		return p.id == id && (p.request != 0 || !p.retryAt.IsZero())
	})
}

func (st *eventHandler) sendRequest(to Peer, r Request) {
	if to.Endpoint == (Endpoint{}) || !st.canSendRequestTo(to.ID) {
		return
	}
	st.lastID++
	p := peerRequestState{id: to.ID, request: st.lastID}
	if i := slices.IndexFunc(st.peers, func(p peerRequestState) bool { return p.id == to.ID }); i >= 0 {
		st.peers[i] = p
	} else {
		st.peers = append(st.peers, p)
	}
	st.eff.Send = append(st.eff.Send, OutboundRequest{ID: st.lastID, To: to, Request: r})
}

// sendRequestsForCurrentRole sends the requests that the node's current role requires.
func (st *eventHandler) sendRequestsForCurrentRole() {
	for i := range st.peers {
		if !st.now.Before(st.peers[i].retryAt) {
			st.peers[i].retryAt = time.Time{}
		}
	}
	switch st.role {
	case Unattached:
		if st.canFetch() {
			st.sendLeaderDiscoveryFetch()
		}
	case Follower:
		if st.canFetch() {
			st.follower.keepAlive = keepAlive{}
		}
		switch {
		case !st.canFetch():
			st.sendKeepAliveIfDue()
		case !st.canSendRequestTo(st.election.LeaderID):
			st.sendLeaderDiscoveryFetch() // There may be another leader by now.
		case st.follower.snapshot != nil:
			st.sendRequest(st.Leader(), st.buildFetchSnapshotRequest())
		default:
			st.sendRequest(st.Leader(), st.buildFetchRequest())
		}
	case Prospective, Candidate:
		if !st.votes.isElectionLost(st.majoritySize(), len(st.Voters().Voters)) {
			st.sendVoteRequests()
		}
	case Leader:
		if st.isTimerExpired(announceTimer) {
			st.sendBeginQuorumEpoch()
		}
	case Resigned:
		st.sendToOtherVoters(func(voter ReplicaKey) Request {
			if slices.Contains(st.resigned.told, voter.ID) {
				return nil
			}
			return &EndQuorumEpochRequest{Leader: st.cfg.Replica.ID, Epoch: st.election.Epoch, Successors: st.resigned.successors}
		})
	}
}

// sendToOtherVoters sends a request to every voter except this node. The callback builds each
// request, or returns nil to skip that voter.
func (st *eventHandler) sendToOtherVoters(request func(voter ReplicaKey) Request) {
	for _, v := range st.Voters().Voters {
		if voterMatchesReplica(&v, st.cfg.Replica) {
			continue
		}
		if r := request(replicaKeyOf(&v)); r != nil {
			st.sendRequest(Peer{v.ID, st.findControllerEndpoint(v.Endpoints)}, r)
		}
	}
}

func (st *eventHandler) sendVoteRequests() {
	st.sendToOtherVoters(func(voter ReplicaKey) Request {
		if slices.Contains(st.votes.granted, voter.ID) || slices.Contains(st.votes.refused, voter.ID) {
			return nil
		}
		return &VoteRequest{
			Candidate: st.cfg.Replica, Voter: voter, Epoch: st.election.Epoch, PreVote: st.role == Prospective,
			LastEpoch: st.log.lastEpoch(), End: st.log.End,
		}
	})
}

// sendBeginQuorumEpoch sends BeginQuorumEpoch to voters that have not fetched recently. It repeats the
// request, because a voter may have missed it.
func (st *eventHandler) sendBeginQuorumEpoch() {
	again := st.cfg.FetchTimeout / 2
	others := false
	st.sendToOtherVoters(func(voter ReplicaKey) Request {
		others = true
		for _, p := range st.leader.progress {
			if p.Replica.ID == voter.ID && st.now.Sub(p.FetchedAt) < again {
				return nil
			}
		}
		return &BeginQuorumEpochRequest{
			Leader: st.cfg.Replica.ID, Epoch: st.election.Epoch, Voter: voter, LeaderEndpoint: st.localEndpoint(),
		}
	})
	st.timers[announceTimer] = time.Time{}
	if others {
		st.setTimer(announceTimer, again)
	}
}

// sendLeaderDiscoveryFetch sends a Fetch to a random bootstrap server or voter, to learn from the response
// which node is the leader. Kafka asks only the bootstrap servers, so its nodes are lost if these have all
// stopped being voters.
func (st *eventHandler) sendLeaderDiscoveryFetch() {
	var nodes []Peer
	for i, at := range st.cfg.Bootstrap {
		if at != st.localEndpoint() {
			nodes = append(nodes, Peer{int32(-2 - i), at})
		}
	}
	for _, v := range st.Voters().Voters {
		if at := st.findControllerEndpoint(v.Endpoints); v.ID != st.cfg.Replica.ID && !slices.Contains(st.cfg.Bootstrap, at) {
			nodes = append(nodes, Peer{v.ID, at})
		}
	}
	nodes = slices.DeleteFunc(nodes, func(p Peer) bool { return !st.canSendRequestTo(p.ID) })
	if len(nodes) > 0 {
		st.sendRequest(nodes[st.rand.IntN(len(nodes))], st.buildFetchRequest())
	}
}

// onOutboundRequestCompleted handles the response to a request, unless the request is obsolete.
func (st *eventHandler) onOutboundRequestCompleted(ev OutboundRequestCompleted) {
	i := slices.IndexFunc(st.peers, func(p peerRequestState) bool { return p.request == ev.ID })
	if i < 0 {
		return // The node has changed its role since it sent the request.
	}
	id := st.peers[i].id
	st.peers[i].request = 0
	if ev.Refused && st.role == Follower && id == st.election.LeaderID {
		st.onLeaderConnectionRefused()
	}
	if ev.Response != nil && st.handlePeerResponse(id, ev.Response) {
		return
	}
	if i := slices.IndexFunc(st.peers, func(p peerRequestState) bool { return p.id == id }); i >= 0 {
		st.peers[i].retryAt = st.now.Add(st.cfg.RetryBackoff)
	}
}

// handlePeerResponse handles a response and reports whether it was usable. After an unusable
// response, the next request to that node is delayed briefly.
func (st *eventHandler) handlePeerResponse(from int32, resp Response) bool {
	h := resp.header()
	if _, vote := resp.(*VoteResponse); vote && h.Err == kerr.UnsupportedVersion && st.role == Prospective {
		st.becomeCandidate() // The voter's software does not support pre-votes.
		return true
	}
	role, epoch := st.role, st.election.Epoch
	st.updateKnownLeader(h.Epoch, h.LeaderID, h.LeaderEndpoint)
	if st.election.Epoch != epoch {
		return true
	}
	if r, ok := resp.(*FetchSnapshotResponse); ok && (h.Err == kerr.SnapshotNotFound || h.Err == kerr.PositionOutOfRange) {
		return st.onSnapshotNotFound(r)
	}
	if h.Err != nil || h.Epoch < epoch {
		return st.role != role
	}
	switch r := resp.(type) {
	case *VoteResponse:
		st.onVoteResponse(from, r)
	case *FetchResponse:
		// A fetch that only looks for the leader can reach a second one.
		return !st.isSecondLeader(h.Epoch, h.LeaderID) && st.onFetchResponse(r)
	case *FetchSnapshotResponse:
		return st.onFetchSnapshotResponse(r)
	case *EndQuorumEpochResponse:
		st.resigned.told = append(st.resigned.told, from)
	}
	return true
}
