package quorum

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
)

func TestState(t *testing.T) {
	for version, e := range []kraft.ElectionState{
		{Epoch: 7, LeaderID: 2, Voted: kraft.ReplicaKey{ID: 1}},
		{Epoch: 7, LeaderID: 2, Voted: kraft.ReplicaKey{ID: 1, DirectoryID: directory}, Lost: kraft.EpochEndOffset{Epoch: 6, End: 9}},
	} {
		got, err := decodeElectionState(encodeElectionState(e, int16(version)))
		if diff := cmp.Diff(e, got); diff != "" || err != nil {
			t.Errorf("kraft.version %d: %v %s", version, err, diff)
		}
	}
	for name, tc := range map[string]struct {
		in   string
		want kraft.ElectionState
		bad  bool
	}{
		"Kafka's version 0": {
			in:   `{"clusterId":"","leaderId":1,"leaderEpoch":3,"votedId":-1,"appliedOffset":0,"currentVoters":[{"voterId":1}],"data_version":0}`,
			want: kraft.ElectionState{Epoch: 3, LeaderID: 1, Voted: kraft.ReplicaKey{ID: -1}},
		},
		"newer":       {in: `{"leaderId":1,"leaderEpoch":3,"votedId":-1,"data_version":2}`, bad: true},
		"no version":  {in: `{"leaderId":1}`, bad: true},
		"not JSON":    {in: `leader`, bad: true},
		"negative":    {in: `{"leaderEpoch":-1,"data_version":1}`, bad: true},
		"bad uuid":    {in: `{"leaderEpoch":1,"votedDirectoryId":"x","data_version":1}`, bad: true},
		"nobody":      {in: `{"leaderId":-1,"leaderEpoch":0,"votedId":-1,"data_version":1}`, want: kraft.NoElection},
		"empty votes": {in: `{"leaderEpoch":0,"data_version":1}`, want: kraft.NoElection},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := decodeElectionState([]byte(tc.in))
			if (err != nil) != tc.bad {
				t.Fatalf("error %v", err)
			}
			if err == nil && got != tc.want {
				t.Errorf("%+v, want %+v", got, tc.want)
			}
		})
	}
}

// FuzzDecodeState checks that every election state that decodeElectionState accepts stays the same
// when it is encoded and decoded again.
func FuzzDecodeState(f *testing.F) {
	f.Add([]byte(`{"leaderId":1,"leaderEpoch":3,"votedId":-1,"data_version":1}`))
	f.Fuzz(func(t *testing.T, in []byte) {
		s, err := decodeElectionState(in)
		if err != nil {
			return
		}
		if again, err := decodeElectionState(encodeElectionState(s, 1)); err != nil || again != s {
			t.Fatalf("%+v became %+v, %v", s, again, err)
		}
	})
}

func TestSyncedEndFile(t *testing.T) {
	now := kraft.EpochEndOffset{Epoch: 7, End: 42}
	for text, want := range map[string]kraft.EpochEndOffset{
		string(encodeSyncedEnd(now)):       now,
		"00000000000000000042 4ee7e60b\n":  {Epoch: -1, End: 42}, // Of release 0.1.0.
		"1" + string(encodeSyncedEnd(now)): {Epoch: -1, End: -1},
		"":                                 {Epoch: -1, End: -1},
	} {
		if got := decodeSyncedEnd(text); got != want {
			t.Errorf("%q: %v, want %v", text, got, want)
		}
	}
}
