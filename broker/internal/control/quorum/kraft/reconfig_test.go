package kraft

import (
	"errors"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/protocol/metadata"
)

func testEntry(id int) metadata.VoterNode { return testConfig(id, 3).VoterEntry() }

func testVoterSet(ids ...int) *metadata.VotersRecord {
	set := &metadata.VotersRecord{}
	for _, id := range ids {
		set.Voters = append(set.Voters, testEntry(id))
	}
	return set
}

// electNodeZero returns node 0 as the leader of three voters, which are static unless the log names them.
func electNodeZero(log ...entry) *StateMachine {
	s, _ := New(epoch0, testRand(), testConfig(0, 3), PersistedState{Election: NoElection, Log: logSummaryOf(log)})
	st := &eventHandler{StateMachine: s, now: epoch0, rand: testRand()}
	st.becomeCandidate()
	st.becomeLeader()
	s.Step(epoch0, testRand(), Tick{})
	s.Step(epoch0, testRand(), LogSynced{})
	return s
}

// fetchAll lets a replica acknowledge the leader's whole log.
func fetchAll(s *StateMachine, now time.Time, v metadata.VoterNode) {
	s.Step(now, testRand(), RequestReceived{Request: &FetchRequest{Replica: replicaKeyOf(&v), Epoch: s.Epoch(), Offset: s.LogEndOffset(), LastEpoch: s.Epoch()}})
}

func TestUpgradeNeedsCurrentReports(t *testing.T) {
	s := electNodeZero()
	report := func(v metadata.VoterNode) {
		t.Helper()
		if record, err := s.UpdateVoter(s.Epoch(), v); record != nil || err != nil {
			t.Fatalf("the report of node %d: %v, %v", v.ID, record, err)
		}
	}
	expectRefusal := func(why string) {
		t.Helper()
		if records, err := s.BuildUpgradeRecords(); !errors.Is(err, kerr.InvalidUpdateVersion) {
			t.Errorf("%s: got %v, %v", why, records, err)
		}
	}
	fetchAll(s, epoch0, testEntry(1))
	fetchAll(s, epoch0, testEntry(2))
	report(testEntry(1))
	expectRefusal("node 2 has not reported")

	newDisk := testEntry(2)
	newDisk.DirectoryID[0] = 9
	report(testEntry(2))
	fetchAll(s, epoch0.Add(time.Millisecond), newDisk)
	expectRefusal("node 2 has reported its old disk")

	tooOld := newDisk
	tooOld.MaxKRaftVersion = 0
	report(tooOld)
	expectRefusal("node 2 does not support the level")

	report(newDisk)
	report(testEntry(2)) // It was delayed.
	want := []metadata.ControlRecord{
		&metadata.KRaftVersionRecord{KRaftVersion: 1}, &metadata.VotersRecord{Voters: []metadata.VoterNode{testEntry(0), testEntry(1), newDisk}},
	}
	if got, err := s.BuildUpgradeRecords(); err != nil || !cmp.Equal(got, want) {
		t.Errorf("%v\n%s", err, cmp.Diff(want, got))
	}
}

func TestRemovalKeepsAMajority(t *testing.T) {
	s := electNodeZero(entry{epoch: 1, voters: testVoterSet(0, 1, 2)})
	fetchAll(s, epoch0, testEntry(1)) // Node 2 is down.
	for id, want := range []error{kerr.RequestTimedOut, kerr.RequestTimedOut, nil} {
		if _, err := s.BuildRemoveVoterRecord(epoch0, testConfig(id, 3).Replica); !errors.Is(err, want) {
			t.Errorf("removing node %d: %v, want %v", id, err, want)
		}
	}
}

// A voter with a new disk fetches, but gives no vote until it has copied the log. If the leader removed itself and
// failed meanwhile, nobody could be elected again.
func TestRemovalWaitsForAVoterThatCopiesTheLog(t *testing.T) {
	s := electNodeZero(entry{epoch: 1, voters: testVoterSet(0, 1, 2)})
	fetchAll(s, epoch0, testEntry(1))
	s.leader.progress = append(s.leader.progress, ReplicaProgress{Replica: testConfig(2, 3).Replica, FetchedAt: epoch0, heardAt: epoch0})
	if _, err := s.BuildRemoveVoterRecord(epoch0, s.cfg.Replica); !errors.Is(err, kerr.RequestTimedOut) {
		t.Errorf("while node 2 copies: %v", err)
	}
	fetchAll(s, epoch0, testEntry(2))
	if _, err := s.BuildRemoveVoterRecord(epoch0, s.cfg.Replica); err != nil {
		t.Errorf("afterwards: %v", err)
	}
}

func TestVoterTask(t *testing.T) {
	oldDisk, moved := testVoterSet(0, 1, 2), testVoterSet(0, 1, 2)
	oldDisk.Voters[2].DirectoryID[0], moved.Voters[2].Endpoints = 9, testEndpoints(7)
	with, without := testVoterSet(0, 1, 2), testVoterSet(0, 1)
	for name, tc := range map[string]struct {
		autoJoin bool
		fetches  [][]*metadata.VotersRecord // The log of node 2 grows by one record for each element.
		behind   bool
		want     VoterTaskKind
	}{
		"a static voter reports":               {false, [][]*metadata.VotersRecord{{nil}}, false, ReportDirectory},
		"a voter has nothing to do":            {true, [][]*metadata.VotersRecord{{with}}, false, NoVoterTask},
		"a voter tells its new address":        {false, [][]*metadata.VotersRecord{{moved}}, false, UpdateEndpoints},
		"an observer stays one":                {false, [][]*metadata.VotersRecord{{without}}, false, NoVoterTask},
		"an observer joins":                    {true, [][]*metadata.VotersRecord{{without}}, false, JoinVoters},
		"it catches up first":                  {true, [][]*metadata.VotersRecord{{without}}, true, NoVoterTask},
		"it removes its lost disk first":       {true, [][]*metadata.VotersRecord{{oldDisk}}, false, RemoveOldDisk},
		"it was removed while it ran":          {true, [][]*metadata.VotersRecord{{with}, {without}}, false, NoVoterTask},
		"it was removed before it has started": {true, [][]*metadata.VotersRecord{{with, without}}, false, JoinVoters},
	} {
		cfg := testConfig(2, 3)
		cfg.AutoJoin = tc.autoJoin
		s, eff := New(epoch0, testRand(), cfg, PersistedState{Election: ElectionState{Epoch: 1, LeaderID: 0, Voted: noReplica}})
		for _, sets := range tc.fetches {
			var entries []entry
			for _, set := range sets {
				entries = append(entries, entry{epoch: 1, voters: set})
			}
			resp := &FetchResponse{Epoch: 1, Batches: batchSummariesOf(s.LogEndOffset(), entries)}
			resp.Batches[0].KRaftVersion = &metadata.KRaftVersionRecord{KRaftVersion: 1}
			if resp.HighWatermark = s.LogEndOffset() + int64(len(entries)); tc.behind {
				resp.HighWatermark++
			}
			s.Step(epoch0, testRand(), OutboundRequestCompleted{ID: eff.Send[0].ID, Response: resp})
			eff = s.Step(epoch0, testRand(), LogSynced{})
		}
		if got := s.VoterTask(); got.Kind != tc.want {
			t.Errorf("%s: the task is %+v, want the kind %d", name, got, tc.want)
		}
	}
}
