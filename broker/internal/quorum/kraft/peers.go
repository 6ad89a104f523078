package kraft

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// maxFetchWait is how long a leader may keep a fetch waiting, as in Kafka.
const maxFetchWait = 500 * time.Millisecond

// peer is a node to which a request was sent. There is at most one at a time for each.
type peer struct {
	id      int32
	request uint64    // The request that waits for its response; 0 for none.
	retryAt time.Time // Not before this may another request be sent; zero: at once.
}

// maySendTo says whether a request may be sent to a node.
func (s *State) maySendTo(id int32) bool {
	return !slices.ContainsFunc(s.peers, func(p peer) bool {
		return p.id == id && (p.request != 0 || !p.retryAt.IsZero())
	})
}

func (st *step) send(to Peer, r Request) {
	if to.Endpoint == (Endpoint{}) || !st.maySendTo(to.ID) {
		return
	}
	st.lastID++
	p := peer{id: to.ID, request: st.lastID}
	if i := slices.IndexFunc(st.peers, func(p peer) bool { return p.id == to.ID }); i >= 0 {
		st.peers[i] = p
	} else {
		st.peers = append(st.peers, p)
	}
	st.eff.Send = append(st.eff.Send, Send{ID: st.lastID, To: to, Request: r})
}

// sendRequests sends what the current role has to say, or to ask.
func (st *step) sendRequests() {
	for i := range st.peers {
		if !st.now.Before(st.peers[i].retryAt) {
			st.peers[i].retryAt = time.Time{}
		}
	}
	switch st.role {
	case Unattached:
		if st.canFetch() {
			st.fetchFromAnyNode()
		}
	case Follower:
		switch {
		case !st.canFetch():
		case !st.maySendTo(st.election.LeaderID):
			st.fetchFromAnyNode() // There may be another leader by now.
		case st.follower.snapshot != nil:
			st.send(st.Leader(), st.fetchSnapshotRequest())
		default:
			st.send(st.Leader(), st.fetchRequest())
		}
	case Prospective, Candidate:
		if !st.votes.lost(st.majority(), len(st.Voters().Voters)) {
			st.askForVotes()
		}
	case Leader:
		if st.expired(announceTimer) {
			st.announce()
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

// sendToOtherVoters sends a request to each other voter for which there is one.
func (st *step) sendToOtherVoters(request func(voter ReplicaKey) Request) {
	for _, v := range st.Voters().Voters {
		if sameReplica(&v, st.cfg.Replica) {
			continue
		}
		if r := request(keyOf(&v)); r != nil {
			st.send(Peer{v.ID, st.controllerEndpoint(v.Endpoints)}, r)
		}
	}
}

func (st *step) askForVotes() {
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

// announce sends this node's leadership to voters that do not fetch. It repeats the message,
// because they may have missed it.
func (st *step) announce() {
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
			Leader: st.cfg.Replica.ID, Epoch: st.election.Epoch, Voter: voter, LeaderEndpoint: st.ownEndpoint(),
		}
	})
	st.timers[announceTimer] = time.Time{}
	if others {
		st.setTimer(announceTimer, again)
	}
}

// fetchFromAnyNode fetches from a node that may know the leader.
func (st *step) fetchFromAnyNode() {
	var nodes []Peer
	for i, at := range st.cfg.Bootstrap {
		if at != st.ownEndpoint() {
			nodes = append(nodes, Peer{int32(-2 - i), at})
		}
	}
	if len(nodes) == 0 {
		for _, v := range st.Voters().Voters {
			if v.ID != st.cfg.Replica.ID {
				nodes = append(nodes, Peer{v.ID, st.controllerEndpoint(v.Endpoints)})
			}
		}
	}
	nodes = slices.DeleteFunc(nodes, func(p Peer) bool { return !st.maySendTo(p.ID) })
	if len(nodes) > 0 {
		st.send(nodes[st.rand.IntN(len(nodes))], st.fetchRequest())
	}
}

// onAnswered handles the response to a request, if it still matters.
func (st *step) onAnswered(ev Answered) {
	i := slices.IndexFunc(st.peers, func(p peer) bool { return p.request == ev.ID })
	if i < 0 {
		return // The role for which it was sent has ended.
	}
	id := st.peers[i].id
	st.peers[i].request = 0
	if ev.Refused && st.role == Follower && id == st.election.LeaderID {
		st.leaderRefused()
	}
	if ev.Response != nil && st.handleResponse(id, ev.Response) {
		return
	}
	if i := slices.IndexFunc(st.peers, func(p peer) bool { return p.id == id }); i >= 0 {
		st.peers[i].retryAt = st.now.Add(st.cfg.RetryBackoff)
	}
}

// handleResponse handles a response, and says whether it was of use. If not, the node is left
// alone for a moment.
func (st *step) handleResponse(from int32, resp Response) bool {
	h := resp.header()
	if _, vote := resp.(*VoteResponse); vote && h.Err == kerr.UnsupportedVersion && st.role == Prospective {
		st.becomeCandidate() // The voter is too old to know pre-votes.
		return true
	}
	role, epoch := st.role, st.election.Epoch
	st.learnLeader(h.Epoch, h.LeaderID, h.LeaderEndpoint)
	if st.election.Epoch != epoch {
		return true
	}
	if r, ok := resp.(*FetchSnapshotResponse); ok && (h.Err == kerr.SnapshotNotFound || h.Err == kerr.PositionOutOfRange) {
		return st.snapshotGone(r)
	}
	if h.Err != nil || h.Epoch < epoch {
		return st.role != role
	}
	switch r := resp.(type) {
	case *VoteResponse:
		st.voteAnswered(from, r)
	case *FetchResponse:
		return st.fetchAnswered(r)
	case *FetchSnapshotResponse:
		return st.snapshotAnswered(r)
	case *EndQuorumEpochResponse:
		st.resigned.told = append(st.resigned.told, from)
	}
	return true
}
