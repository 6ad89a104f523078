package kraft

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// voteCounter lists the voters that have granted or refused their vote to this node in the current
// election or pre-vote.
type voteCounter struct{ granted, refused []int32 }

func (v *voteCounter) recordVote(id int32, granted bool) {
	if slices.Contains(v.granted, id) || slices.Contains(v.refused, id) {
		return
	}
	if granted {
		v.granted = append(v.granted, id)
	} else {
		v.refused = append(v.refused, id)
	}
}

// isElectionLost reports whether so many voters have refused that a majority is no longer possible.
func (v *voteCounter) isElectionLost(majority, voters int) bool {
	return voters-len(v.refused) < majority
}

// votesNeeded returns how many voters must agree before this node takes its next role. That is a majority, but a node
// with an empty log needs the pre-votes of all voters. A silent voter may have the log of an earlier cluster, and
// the others may be empty only because they have lost their disks.
func (s *StateMachine) votesNeeded() int {
	if s.role == Prospective && s.log.End == 0 {
		return len(s.Voters().Voters)
	}
	return s.majoritySize()
}

// countVotes moves this node to its next role if enough voters have voted for it. A Prospective node
// becomes a Candidate, and a Candidate becomes the Leader.
func (st *eventHandler) countVotes() {
	if len(st.votes.granted) < st.votesNeeded() {
		return
	}
	if st.role == Prospective {
		st.becomeCandidate()
	} else {
		st.becomeLeader()
	}
}

// onVoteRequest handles another node's Vote request and grants or refuses the vote.
func (st *eventHandler) onVoteRequest(r *VoteRequest) *VoteResponse {
	refuse := func(err *kerr.Error) *VoteResponse { return &VoteResponse{ResponseHeader: st.responseHeader(err)} }

	// A candidate has only just started its epoch, so its log cannot contain a record from
	// that epoch.
	newest := r.Epoch - 1
	if r.PreVote {
		newest = r.Epoch
	}
	if r.End < 0 || r.LastEpoch < 0 || r.LastEpoch > newest {
		return refuse(kerr.InvalidRequest)
	}
	if err := st.checkEpochAndSender(r.Epoch, r.Candidate.ID); err != nil {
		return refuse(err)
	}
	if r.Epoch > st.election.Epoch {
		st.becomeUnattached(r.Epoch, -1)
	}
	// A node with a new disk has the old id, but not the old voter's records (KIP-853).
	if !st.isLocalReplica(r.Voter) {
		return refuse(kerr.InvalidVoterKey)
	}
	granted := st.canGrantVote(r)
	if !granted && r.PreVote && st.role == Prospective && st.cfg.ElectionStagger > 0 && !st.election.CatchingUp {
		// The sender's log is too short. It may have refused this node's pre-vote a moment before it missed
		// the leader itself. Ask it again, or both would wait for their election timeouts.
		st.votes.refused = slices.DeleteFunc(st.votes.refused, func(id int32) bool { return id == r.Candidate.ID })
	}
	if granted && !r.PreVote && st.election.Voted.ID < 0 {
		st.election.Voted, st.election.CatchingUp = r.Candidate, false
		if st.role == Prospective {
			st.restartPreVote()
		}
		// Delay this node's own election, because the candidate that just got this node's vote has at
		// least the same chance to win.
		st.setTimer(electionTimer, st.randomElectionTimeout())
	}
	return &VoteResponse{ResponseHeader: st.responseHeader(nil), Granted: granted}
}

// canGrantVote says whether a candidate gets this node's vote in the current epoch.
func (s *StateMachine) canGrantVote(r *VoteRequest) bool {
	upToDate := s.isAsUpToDate(r)
	// This node may have acknowledged records that it has lost since. Its log would then let a
	// candidate win that lacks them too.
	if s.election.CatchingUp && (r.End > 0 || s.cfg.OthersHaveLog) {
		return false
	}
	if r.PreVote {
		// A follower that has fetched from its leader refuses the pre-vote, because no
		// election is needed. A follower that has never reached its leader may grant the
		// pre-vote.
		return upToDate && s.role != Leader && !(s.role == Follower && s.follower.fetched)
	}
	if s.role != Unattached && s.role != Prospective || r.Candidate.ID == s.cfg.Replica.ID {
		return false
	}
	// One vote per epoch, or two leaders could win it (Raft paper, section 5.2).
	if v := s.election.Voted; v.ID >= 0 {
		return v.ID == r.Candidate.ID && (v.DirectoryID == (kafkaid.ID{}) || v.DirectoryID == r.Candidate.DirectoryID)
	}
	return upToDate && s.election.LeaderID < 0
}

// canStartElection reports whether this node may start an election. Only a voter may start one,
// with the exception of mustFinishOwnRemoval.
//
// A voter that may have lost records (ElectionState.CatchingUp) must meet two more conditions: its
// log is empty, and it knows of no other controller that has records. Such an election is safe,
// because only nodes with empty logs would vote for this node.
func (s *StateMachine) canStartElection() bool {
	return (s.isVoter() || s.mustFinishOwnRemoval()) && !s.election.hasKnownLoss() && (!s.election.CatchingUp || s.log.End == 0 && !s.cfg.OthersHaveLog)
}

// restartPreVote discards the pre-votes that this node has collected from other voters. It is called
// after this node votes for another node, as in Kafka.
func (st *eventHandler) restartPreVote() {
	st.votes = voteCounter{}
	st.voteForSelf()
}

// voteForSelf counts this node's own vote, unless the node is no voter (see mustFinishOwnRemoval).
func (st *eventHandler) voteForSelf() {
	if st.isVoter() {
		st.votes.recordVote(st.cfg.Replica.ID, true)
	}
}

// onVoteResponse handles the response to a Vote request and counts the vote.
func (st *eventHandler) onVoteResponse(from int32, r *VoteResponse) {
	if st.role != Prospective && st.role != Candidate {
		return
	}
	st.votes.recordVote(from, r.Granted)
	if r.Granted {
		st.countVotes()
	} else if st.role == Prospective && st.votes.isElectionLost(st.majoritySize(), len(st.Voters().Voters)) {
		st.onPreVoteLost()
	}
	// A candidate that has lost waits until its election timeout expires.
}

// checkEpochAndSender validates the epoch and the sender id of a request from another voter.
func (s *StateMachine) checkEpochAndSender(epoch, sender int32) *kerr.Error {
	switch {
	case epoch < s.election.Epoch:
		return kerr.FencedLeaderEpoch
	case sender < 0:
		return kerr.InvalidRequest
	}
	return nil
}

// isLocalReplica reports whether r, the receiver named in a request, is this node. It also returns
// true if r.ID is negative, because old request versions name no receiver.
func (s *StateMachine) isLocalReplica(r ReplicaKey) bool {
	return r.ID < 0 || r.ID == s.cfg.Replica.ID && (r.DirectoryID == (kafkaid.ID{}) || r.DirectoryID == s.cfg.Replica.DirectoryID)
}
