//go:build faults

package kraft

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestPlantedFaults checks that the other tests detect bugs. Each bug in its table loses committed
// records, elects two leaders, or leaves a cluster without a leader. The test builds the package with
// one bug at a time, and the named test must fail with the given message. It takes minutes:
//
//	go test -tags faults -run TestPlantedFaults
func TestPlantedFaults(t *testing.T) {
	for name, f := range map[string]struct {
		file, code, fault string
		test, message     string
	}{
		"an old record counts as committed once a majority has it": {
			"leader.go", "end > st.leader.epochStart && end", "end", "TestExplore", "could be elected",
		},
		"a vote is not stored": {
			"state.go", "st.eff.Persist = st.election != before.election", "st.eff.Persist = st.election.LeaderID != before.election.LeaderID",
			"TestExplore", "has led already",
		},
		"a leader counts records that it has not synced": {
			"leader.go", "ends[i] = st.log.Flushed", "ends[i] = st.log.End", "TestExplore", "could be elected",
		},
		"a leader leads on after a restart": {
			"state.go", "st.role = Resigned\n", "st.becomeLeader()\n\t\treturn\n", "TestExplore", "has led already",
		},
		"a candidate goes on after a restart": {
			"state.go", "\tdefault:\n\t\t// A node that was a candidate",
			"\tcase st.election.Voted == st.cfg.Replica:\n\t\tst.role = Candidate\n\t\tst.votes.recordVote(st.cfg.Replica.ID, true)\n\tdefault:\n\t\t// A node that was a candidate",
			"TestExplore", "could be elected",
		},
		"a cut leaves the voter set that it removes": {
			"log.go", "l.VoterSets = l.VoterSets[:countEntriesBelowOffset(l.VoterSets, to, func(v VoterSet) int64 { return v.Offset })]", "",
			"TestExplore", "voters, but its log",
		},
		"a node votes for a candidate with an older last record": {
			"vote.go", "upToDate := s.isAsUpToDate(r)", "upToDate := r.End >= s.log.End",
			"TestExplore", "could be elected",
		},
		"a node votes twice in an epoch": {
			"vote.go", "if v := s.election.Voted; v.ID >= 0 {", "if v := s.election.Voted; false {", "TestExplore", "has led already",
		},
		"a follower that has never reached its leader refuses pre-votes": {
			"vote.go", "!(s.role == Follower && s.follower.fetched)", "s.role != Follower", "TestVotes", "a_leader_that_never_answered",
		},
		"lost: a voter votes as if it never had its lost records": {
			"lost.go", " && theirs.compare(s.election.Lost) >= 0", "", "TestSimulation", "could be elected",
		},
		"lost: a voter stands for election without its lost records": {
			"vote.go", " && !s.election.hasKnownLoss()", "", "TestSimulation", "seed",
		},
		"lost: a running voter does not remember its loss": {
			"lost.go", "st.election.RememberLoss(st.log.SyncedEnd())", "", "TestSimulation", "could be elected",
		},
		"lost: a voter waits for its dead leader for ever": {
			"state.go", "st.follower.fetched = false //", "//", "TestLostVoterOutlivesItsLeader", "refused",
		},
		"lost: the records of another leader are restored": {
			"lost.go", " || b.Epoch != epochAt(ev.Epochs, b.Base)", "", "TestOnlyLostRecordsAreRestored", "another leader",
		},
		"lost: the loss is forgotten before the sync": {
			"lost.go", "st.log.SyncedEnd().compare(st.election.Lost)", "(EpochEndOffset{st.log.lastEpoch(), st.log.End}).compare(st.election.Lost)",
			"TestOnlyLostRecordsAreRestored", "before the sync",
		},
		"a follower fetches before its log is synced": {
			"follower.go", "!s.isWaitingForSync()", "true", "TestExplore", "could be elected",
		},
	} {
		t.Run(name, func(t *testing.T) {
			source, err := os.ReadFile(f.file)
			if err != nil {
				t.Fatal(err)
			}
			if strings.Count(string(source), f.code) != 1 {
				t.Fatalf("%s has %d times the code that the fault replaces: %q", f.file, strings.Count(string(source), f.code), f.code)
			}
			dir := t.TempDir()
			original, err := filepath.Abs(f.file)
			if err != nil {
				t.Fatal(err)
			}
			changed := filepath.Join(dir, f.file)
			overlay, err := json.Marshal(map[string]any{"Replace": map[string]string{original: changed}})
			if err != nil {
				t.Fatal(err)
			}
			for path, content := range map[string][]byte{
				changed: []byte(strings.Replace(string(source), f.code, f.fault, 1)), filepath.Join(dir, "overlay.json"): overlay,
			} {
				if err := os.WriteFile(path, content, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			out, err := exec.CommandContext(t.Context(), "go", "test", "-overlay", filepath.Join(dir, "overlay.json"), "-run", "^"+f.test+"$", ".").CombinedOutput()
			switch {
			case err == nil:
				t.Errorf("%s does not find the fault", f.test)
			case !strings.Contains(string(out), "--- FAIL: "+f.test) || !strings.Contains(string(out), f.message):
				t.Errorf("%s fails for another reason:\n%s", f.test, out)
			default:
				t.Logf("%s", out)
			}
		})
	}
}
