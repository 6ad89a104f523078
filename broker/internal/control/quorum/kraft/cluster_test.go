package kraft

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// entry is a record in a simulated log. Each append writes a unique value.
type entry struct {
	epoch  int32
	value  uint32
	voters *metadata.VotersRecord // Not nil if the record is a VotersRecord.
}

// votersIn returns the newest voter set in a log, or nil if there is none.
func votersIn(log []entry) *metadata.VotersRecord {
	for _, e := range slices.Backward(log) {
		if e.voters != nil {
			return e.voters
		}
	}
	return nil
}

// epoch0 is the time at which the tests' clocks start.
var epoch0 = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

const testListener = "CONTROLLER"

// testVoters returns static voters with the ids 0 to n-1.
func testVoters(n int) []metadata.VoterNode {
	voters := make([]metadata.VoterNode, n)
	for i := range voters {
		voters[i] = metadata.VoterNode{ID: int32(i), Endpoints: testEndpoints(i), MaxKRaftVersion: maxKRaftVersion}
	}
	return voters
}

func testEndpoints(id int) []metadata.VoterEndpoint {
	return []metadata.VoterEndpoint{{Name: testListener, Host: fmt.Sprintf("node%d", id), Port: 9093}}
}

// testConfig returns the configuration of a node in a quorum of static voters.
func testConfig(id, voters int) Config {
	return Config{
		Replica: ReplicaKey{ID: int32(id), DirectoryID: kafkaid.ID{15: byte(id + 1)}}, Controller: id < voters,
		StaticVoters: testVoters(voters), Listener: testListener, Endpoints: testEndpoints(id),
		ElectionTimeout: time.Second, FirstElectionTimeout: 100 * time.Millisecond, FetchTimeout: 2 * time.Second, ElectionBackoff: time.Second, RetryBackoff: 20 * time.Millisecond,
	}
}

// logSummaryOf returns the LogSummary of a fully synced log that has one batch for each entry.
func logSummaryOf(entries []entry) LogSummary {
	var l LogSummary
	for _, b := range batchSummariesOf(0, entries) {
		l.append(b, 1)
	}
	l.Flushed = l.End
	return l
}

// batchSummariesOf returns one BatchSummary for each entry, starting at offset base.
func batchSummariesOf(base int64, entries []entry) []BatchSummary {
	var out []BatchSummary
	for i, e := range entries {
		at := base + int64(i)
		out = append(out, BatchSummary{Base: at, Next: at + 1, Epoch: e.epoch, Voters: e.voters})
	}
	return out
}

// clone copies a state machine, so that the original and the copy can be stepped independently. The
// data that they still share is never changed in place.
func (s *StateMachine) clone() *StateMachine {
	c := *s
	c.peers = slices.Clone(s.peers)
	c.votes.granted, c.votes.refused = slices.Clone(s.votes.granted), slices.Clone(s.votes.refused)
	c.leader.progress = slices.Clone(s.leader.progress)
	c.resigned.told = slices.Clone(s.resigned.told)
	c.waiting = slices.Clone(s.waiting)
	return &c
}

// TestCloneKnowsAllFields fails when a struct of the state machine gains or loses a field, because
// clone and appendState may then need an update.
func TestCloneKnowsAllFields(t *testing.T) {
	for _, known := range []struct {
		value  any
		fields int
	}{
		{StateMachine{}, 19},
		{LogSummary{}, 7},
		{voteCounter{}, 2},
		{followerState{}, 7},
		{leaderState{}, 5},
		{resignedState{}, 2},
		{ReplicaProgress{}, 6},
		{peerRequestState{}, 3},
		{delayedFetch{}, 3},
		{ElectionState{}, 5},
		{VoteRequest{}, 6},
		{FetchRequest{}, 6},
		{BeginQuorumEpochRequest{}, 4},
		{EndQuorumEpochRequest{}, 4},
		{ResponseHeader{}, 4},
	} {
		if typ := reflect.TypeOf(known.value); typ.NumField() != known.fields {
			t.Errorf("%v has %d fields, the tests know %d: adapt clone and appendState, then this table", typ, typ.NumField(), known.fields)
		}
	}
}

// testRand returns a random source with a fixed seed.
func testRand() *rand.Rand { return rand.New(rand.NewPCG(1, 2)) }
