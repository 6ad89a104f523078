package kraft

import (
	"testing"
	"time"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// TestVotes checks in which states node 2 grants a vote or a pre-vote. Its log ends at offset 5 in
// epoch 3. The expected results are Kafka's behavior, as observed with TestApacheAgrees.
func TestVotes(t *testing.T) {
	log := make([]entry, 5)
	for i := range log {
		log[i].epoch = 3
	}
	fetched := func(s *StateMachine) {
		s.Step(epoch0, testRand(), OutboundRequestCompleted{ID: s.peers[0].request, Response: &FetchResponse{
			LeaderID: 0, Epoch: 4, LeaderEndpoint: Endpoint{"node0", 9093}, HighWatermark: 5,
		}})
	}
	timeout := func(s *StateMachine) { s.Step(epoch0.Add(10*time.Second), testRand(), Tick{}) }
	same := func(*StateMachine) {}
	for name, c := range map[string]struct {
		election      ElectionState // The stored state with which node 2 starts.
		prepare       func(*StateMachine)
		role          Role
		preVote, vote bool // Whether they are granted to a candidate with an equally long log.
	}{
		"no vote yet":                      {ElectionState{Epoch: 4, LeaderID: -1, Voted: noReplica}, same, Unattached, true, true},
		"a vote for the candidate":         {ElectionState{Epoch: 4, LeaderID: -1, Voted: testKey(1)}, same, Unattached, true, true},
		"a vote for another node":          {ElectionState{Epoch: 4, LeaderID: -1, Voted: testKey(0)}, same, Unattached, true, false},
		"a leader that never answered":     {ElectionState{Epoch: 4, LeaderID: 0, Voted: noReplica}, same, Follower, true, false},
		"a leader that answered":           {ElectionState{Epoch: 4, LeaderID: 0, Voted: noReplica}, fetched, Follower, false, false},
		"no leader for a while":            {ElectionState{Epoch: 4, LeaderID: -1, Voted: noReplica}, timeout, Prospective, true, true},
		"a leader that was lost":           {ElectionState{Epoch: 4, LeaderID: 0, Voted: noReplica}, timeout, Prospective, true, false},
		"this node has led, and restarted": {ElectionState{Epoch: 4, LeaderID: 2, Voted: testKey(2)}, same, Resigned, true, false},
		"this node stood, and restarted":   {ElectionState{Epoch: 4, LeaderID: -1, Voted: testKey(2)}, same, Unattached, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			for _, preVote := range []bool{true, false} {
				for end, upToDate := range map[int64]bool{4: false, 5: true, 6: true} {
					s, _ := New(epoch0, testRand(), testConfig(2, 3), PersistedState{Election: c.election, Log: logSummaryOf(log)})
					c.prepare(s)
					if s.role != c.role {
						t.Fatalf("node 2 is %v, want %v", s.role, c.role)
					}
					eff := s.Step(epoch0.Add(10*time.Second), testRand(), RequestReceived{1, &VoteRequest{
						Candidate: testKey(1), Voter: testKey(2), Epoch: 4, PreVote: preVote, LastEpoch: 3, End: end,
					}})
					want := c.vote && (upToDate || c.election.Voted == testKey(1))
					if preVote {
						want = c.preVote && upToDate
					}
					if got := eff.Answer[0].Response.(*VoteResponse).Granted; got != want {
						t.Errorf("end %d, preVote %v: granted %v, want %v", end, preVote, got, want)
					}
				}
			}
		})
	}
}

func testKey(id int32) ReplicaKey { return ReplicaKey{id, kafkaid.ID{15: byte(id + 1)}} }
