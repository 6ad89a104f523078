package kraft

import (
	"slices"
	"time"
)

// enterRole changes the role and discards the state of the previous role: timers, in-flight
// requests and follower progress.
func (st *eventHandler) enterRole(r Role) {
	if st.role == Leader {
		st.lastLeader = LeaderContact{} // It has had time to come back.
	}
	st.role = r
	st.timers = [timerCount]time.Time{}
	st.peers = nil // Late responses are ignored.
	st.votes, st.follower, st.resigned = voteCounter{}, followerState{}, resignedState{}
	st.leader = leaderState{}
}

// becomeUnattached enters the Unattached role, for an epoch in which the leader or the
// leader's address is unknown.
func (st *eventHandler) becomeUnattached(epoch, leaderID int32) {
	left := st.timers[electionTimer]
	if st.role == Prospective && st.votes.isElectionLost(st.majoritySize(), len(st.Voters().Voters)) {
		left = time.Time{}
	}
	st.enterRole(Unattached)
	st.setEpochAndLeader(epoch, leaderID, Endpoint{})
	if left.IsZero() {
		left = st.now.Add(st.randomElectionTimeout())
	}
	st.timers[electionTimer] = left
}

// becomeFollower makes this node a follower of the given leader in the given epoch. The leader's
// endpoint must be known.
func (st *eventHandler) becomeFollower(epoch, leaderID int32, at Endpoint) {
	st.enterRole(Follower)
	st.setEpochAndLeader(epoch, leaderID, at)
	st.setTimer(fetchTimer, st.cfg.FetchTimeout)
}

// setEpochAndLeader records the epoch and its leader. If the epoch is new, it also clears this node's
// vote.
func (st *eventHandler) setEpochAndLeader(epoch, leaderID int32, at Endpoint) {
	if epoch != st.election.Epoch {
		st.election.Voted = noReplica
	}
	st.election.Epoch, st.election.LeaderID = epoch, leaderID
	st.leaderEndpoint = at
}

// becomeProspective starts requesting pre-votes. It does not change the epoch, the vote or the
// known leader.
func (st *eventHandler) becomeProspective() {
	st.enterRole(Prospective)
	st.setTimer(electionTimer, st.randomElectionTimeout())
	st.voteForSelf()
	st.countVotes()
}

// becomeCandidate begins an election in the next epoch.
func (st *eventHandler) becomeCandidate() {
	st.enterRole(Candidate)
	st.setEpochAndLeader(st.election.Epoch+1, -1, Endpoint{})
	st.election.Voted, st.election.CatchingUp = st.cfg.Replica, false
	st.setTimer(electionTimer, st.randomElectionTimeout())
	st.voteForSelf()
	st.countVotes()
}

// onPreVoteLost is called when this node fails to get a majority in a pre-vote. The node follows its
// last known leader again if possible. Otherwise it takes the Unattached role.
func (st *eventHandler) onPreVoteLost() {
	if st.election.LeaderID >= 0 && st.election.LeaderID != st.cfg.Replica.ID && st.leaderEndpoint != (Endpoint{}) {
		st.becomeFollower(st.election.Epoch, st.election.LeaderID, st.leaderEndpoint)
		return
	}
	st.becomeUnattached(st.election.Epoch, st.election.LeaderID)
}

// updateKnownLeader records the leader and epoch that another node reported. It changes nothing if
// that epoch is older than this node's epoch.
func (st *eventHandler) updateKnownLeader(epoch, leaderID int32, at Endpoint) {
	if st.isSecondLeader(epoch, leaderID) {
		st.eff.SecondLeader = new(leaderID)
		return
	}
	if leaderID == st.cfg.Replica.ID {
		leaderID = -1 // Ignore other nodes' claims that this node is the leader.
	}
	if leaderID >= 0 && at == (Endpoint{}) {
		at = st.voterEndpoint(leaderID)
	}
	switch {
	case epoch < st.election.Epoch:
	case epoch > st.election.Epoch && (leaderID < 0 || at == Endpoint{}):
		st.becomeUnattached(epoch, leaderID)
	case epoch > st.election.Epoch:
		st.becomeFollower(epoch, leaderID, at)
	case leaderID < 0 || at == Endpoint{}:
	case st.election.LeaderID < 0, st.election.LeaderID == leaderID && st.leaderEndpoint == Endpoint{}:
		st.becomeFollower(epoch, leaderID, at)
	}
}

// isSecondLeader reports whether this node knows a different leader for the epoch. That happens only if
// a voter has forgotten its vote, for example because it was restored from a copy. This node must not copy
// from such a leader: logs are compared by epoch and offset, so different records would look the same.
func (s *StateMachine) isSecondLeader(epoch, leaderID int32) bool {
	known := s.election.LeaderID
	return epoch == s.election.Epoch && known >= 0 && leaderID >= 0 && leaderID != known
}

// resignedState is the state of a node that has stepped down as leader of the current epoch.
type resignedState struct {
	// successors lists the other voters as possible next leaders. The voter with the longest log is
	// first.
	successors []ReplicaKey
	told       []int32 // Voters that know of the resignation.
}

// resign gives up the leadership and enters the Resigned role. The node's epoch does not change.
func (st *eventHandler) resign() {
	successors := st.preferredSuccessors()
	st.enterRole(Resigned)
	st.resigned.successors = successors
	st.setTimer(electionTimer, st.randomElectionTimeout())
}

// onEndQuorumEpoch handles an EndQuorumEpoch request, which announces that the leader is stepping
// down.
func (st *eventHandler) onEndQuorumEpoch(r *EndQuorumEpochRequest) ResponseHeader {
	if err := st.checkEpochAndSender(r.Epoch, r.Leader); err != nil {
		return st.responseHeader(err)
	}
	st.updateKnownLeader(r.Epoch, r.Leader, r.LeaderEndpoint)
	if st.role == Follower && st.election.LeaderID == r.Leader {
		st.setTimer(fetchTimer, st.electionDelayAfterResignation(r.Successors))
	}
	return st.responseHeader(nil)
}

// electionDelayAfterResignation returns how long this follower waits to start an election after its
// leader has resigned. The leader lists its preferred successors. The first node in that list does
// not wait. For later nodes, the delay doubles with each position.
func (s *StateMachine) electionDelayAfterResignation(successors []ReplicaKey) time.Duration {
	i := slices.IndexFunc(successors, s.isLocalReplica)
	if i < 0 {
		i = len(successors)
	}
	longest := s.cfg.ElectionBackoff
	switch i {
	case 0:
		return 0
	case len(successors):
		return longest
	}
	return min(longest, (longest>>(len(successors)-1))<<(i-1))
}
