package kraft

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// votes are the answers that a Prospective or Candidate has got.
type votes struct{ granted, refused []int32 }

func (v *votes) record(id int32, granted bool) {
	if slices.Contains(v.granted, id) || slices.Contains(v.refused, id) {
		return
	}
	if granted {
		v.granted = append(v.granted, id)
	} else {
		v.refused = append(v.refused, id)
	}
}

// lost says whether the votes that are still open are too few.
func (v *votes) lost(majority, voters int) bool { return voters-len(v.refused) < majority }

// countVotes moves on if a majority has granted its votes.
func (st *step) countVotes() {
	if len(st.votes.granted) < st.majority() {
		return
	}
	if st.role == Prospective {
		st.becomeCandidate()
	} else {
		st.becomeLeader()
	}
}

// voteRequested decides about the vote that another node asks for.
func (st *step) voteRequested(r *VoteRequest) *VoteResponse {
	refuse := func(err *kerr.Error) *VoteResponse { return &VoteResponse{ResponseHeader: st.responseHeader(err)} }

	// A candidate has just begun its epoch, so its log cannot have a record of it.
	newest := r.Epoch - 1
	if r.PreVote {
		newest = r.Epoch
	}
	if r.End < 0 || r.LastEpoch < 0 || r.LastEpoch > newest {
		return refuse(kerr.InvalidRequest)
	}
	if err := st.checkVoterRequest(r.Epoch, r.Candidate.ID); err != nil {
		return refuse(err)
	}
	if r.Epoch > st.election.Epoch {
		st.becomeUnattached(r.Epoch, -1)
	}
	if !st.isMe(r.Voter) {
		return refuse(kerr.InvalidVoterKey)
	}
	granted := st.wouldVote(r)
	if granted && !r.PreVote && st.election.Voted.ID < 0 {
		st.election.Voted, st.election.CatchingUp = r.Candidate, false
		if st.role == Prospective {
			st.restartPreVote()
		}
		// The candidate has at least as good a chance as this node.
		st.setTimer(electionTimer, st.electionTimeout())
	}
	return &VoteResponse{ResponseHeader: st.responseHeader(nil), Granted: granted}
}

// wouldVote says whether a candidate gets this node's vote in the current epoch.
func (s *State) wouldVote(r *VoteRequest) bool {
	upToDate := cmp.Or(cmp.Compare(r.LastEpoch, s.log.lastEpoch()), cmp.Compare(r.End, s.log.End)) >= 0
	if s.election.CatchingUp && (r.End > 0 || s.cfg.OthersHaveLog) {
		return false
	}
	if r.PreVote {
		// A follower that has reached its leader sees no need for an election. One that
		// never has does not stand in the way of others.
		return upToDate && s.role != Leader && !(s.role == Follower && s.follower.fetched)
	}
	if s.role != Unattached && s.role != Prospective || r.Candidate.ID == s.cfg.Replica.ID {
		return false
	}
	if v := s.election.Voted; v.ID >= 0 {
		return v.ID == r.Candidate.ID && (v.DirectoryID == [16]byte{} || v.DirectoryID == r.Candidate.DirectoryID)
	}
	return upToDate && s.election.LeaderID < 0
}

// mayStand reports whether this node may stand for election. With an empty log it can win only
// the votes of other empty nodes.
func (s *State) mayStand() bool {
	return s.isVoter() && (!s.election.CatchingUp || s.log.End == 0 && !s.cfg.OthersHaveLog)
}

// restartPreVote begins a pre-vote anew, as Kafka does after a vote for another node.
func (st *step) restartPreVote() {
	st.votes = votes{}
	st.votes.record(st.cfg.Replica.ID, true)
}

// voteAnswered counts a vote.
func (st *step) voteAnswered(from int32, r *VoteResponse) {
	if st.role != Prospective && st.role != Candidate {
		return
	}
	st.votes.record(from, r.Granted)
	if r.Granted {
		st.countVotes()
	} else if st.role == Prospective && st.votes.lost(st.majority(), len(st.Voters().Voters)) {
		st.losePreVote()
	}
	// A candidate that has lost waits for the rest of its time.
}

// checkVoterRequest checks what requests between voters have in common.
func (s *State) checkVoterRequest(epoch, sender int32) *kerr.Error {
	switch {
	case epoch < s.election.Epoch:
		return kerr.FencedLeaderEpoch
	case sender < 0:
		return kerr.InvalidRequest
	}
	return nil
}

// isMe says whether a request that names its receiver was meant for this node. Old
// versions name none.
func (s *State) isMe(r ReplicaKey) bool {
	return r.ID < 0 || r.ID == s.cfg.Replica.ID && (r.DirectoryID == [16]byte{} || r.DirectoryID == s.cfg.Replica.DirectoryID)
}
