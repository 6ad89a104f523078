package kraft

import (
	"testing"
	"time"
)

func entriesOfEpochs(epochs ...int32) (log []entry) {
	for _, e := range epochs {
		log = append(log, entry{epoch: e})
	}
	return log
}

// startAfterLoss starts node 2 with the given log. It has had five records, of the epochs 1, 1, 3, 3 and 3.
func startAfterLoss(voters int, log []entry) *StateMachine {
	election := ElectionState{Epoch: 4, LeaderID: -1, Voted: noReplica, Lost: EpochEndOffset{3, 5}}
	cfg := testConfig(2, 3)
	cfg.StaticVoters = cfg.StaticVoters[3-voters:]
	s, _ := New(epoch0, testRand(), cfg, PersistedState{Election: election, Log: logSummaryOf(log)})
	return s
}

func TestOnlyLostRecordsAreRestored(t *testing.T) {
	had := logSummaryOf(entriesOfEpochs(1, 1, 3, 3, 3)).Epochs
	for name, c := range map[string]struct {
		log, found []entry
		epochs     []EpochStartOffset
		want       int
	}{
		"all of them":                     {nil, entriesOfEpochs(1, 1, 3, 3, 3), had, 5},
		"no more than were lost":          {entriesOfEpochs(1, 1, 3), entriesOfEpochs(3, 3, 3), had, 2},
		"up to those of another leader":   {nil, entriesOfEpochs(1, 1, 2, 2), had, 2},
		"none after another leader's":     {entriesOfEpochs(1, 1, 2), entriesOfEpochs(3, 3), had, 0},
		"none by the epochs of older log": {nil, entriesOfEpochs(1, 1, 1), had[:1], 0},
		"none without epochs":             {nil, entriesOfEpochs(1), nil, 0},
	} {
		s := startAfterLoss(3, c.log)
		eff := s.Step(epoch0, testRand(), RecordsFound{batchSummariesOf(int64(len(c.log)), c.found), c.epochs})
		if eff.AppendFound != c.want {
			t.Errorf("%s: %d batches are appended, want %d", name, eff.AppendFound, c.want)
		}
		if !s.election.LacksRecords() {
			t.Errorf("%s: the loss is forgotten before the sync", name)
		}
		if eff.Sync {
			s.Step(epoch0, testRand(), LogSynced{})
		}
		if whole := len(c.log)+c.want == 5; s.election.LacksRecords() == whole {
			t.Errorf("%s: after the sync, the node has %+v", name, s.election)
		}
	}
}

// TestLossMakesNoOnlyVoter starts with a log that ends before the other voters were added.
func TestLossMakesNoOnlyVoter(t *testing.T) {
	s := startAfterLoss(1, entriesOfEpochs(1))
	s.Step(epoch0.Add(time.Minute), testRand(), Tick{})
	if s.Role() != Unattached {
		t.Errorf("the node is %v", s.Role())
	}
}

func TestRememberLoss(t *testing.T) {
	for name, c := range map[string]struct {
		before ElectionState
		had    EpochEndOffset
		want   ElectionState
	}{
		"a known end":             {ElectionState{Epoch: 4}, EpochEndOffset{4, 9}, ElectionState{Epoch: 4, Lost: EpochEndOffset{4, 9}}},
		"an unknown end":          {ElectionState{Epoch: 4}, EpochEndOffset{-1, 9}, ElectionState{Epoch: 4, CatchingUp: true}},
		"votes are forgotten too": {ElectionState{Epoch: 3}, EpochEndOffset{4, 9}, ElectionState{Epoch: 3, CatchingUp: true}},
		"after an unknown loss":   {ElectionState{Epoch: 4, CatchingUp: true}, EpochEndOffset{4, 9}, ElectionState{Epoch: 4, CatchingUp: true}},
		"after a larger loss": {
			ElectionState{Epoch: 4, Lost: EpochEndOffset{4, 9}}, EpochEndOffset{3, 12}, ElectionState{Epoch: 4, Lost: EpochEndOffset{4, 9}},
		},
	} {
		if c.before.RememberLoss(c.had); c.before != c.want {
			t.Errorf("%s: %+v, want %+v", name, c.before, c.want)
		}
	}
}

// TestLostVoterOutlivesItsLeader checks that the node helps to elect the next leader, although it cannot stand itself.
func TestLostVoterOutlivesItsLeader(t *testing.T) {
	s := startAfterLoss(3, nil)
	s.Step(epoch0, testRand(), OutboundRequestCompleted{ID: s.peers[0].request, Response: &FetchResponse{
		LeaderID: 0, Epoch: 4, HighWatermark: 5,
	}})
	later := s.NextDeadline()
	s.Step(later, testRand(), Tick{})
	eff := s.Step(later, testRand(), RequestReceived{1, &VoteRequest{Candidate: testKey(1), Voter: testKey(2), Epoch: 4, PreVote: true, LastEpoch: 3, End: 5}})
	if s.Role() != Follower || !eff.Answer[0].Response.(*VoteResponse).Granted {
		t.Errorf("the node is %v, and the pre-vote was refused", s.Role())
	}
}
