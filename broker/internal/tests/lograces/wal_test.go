package lograces

import (
	"bytes"
	"testing"

	"github.com/moldau-broker/moldau/broker/internal/tests/planted"
)

// without returns an edit that leaves out the call in a condition such as "err := call(); err != nil".
func without(file, call string) edit {
	return edit{file, "err := " + call + ";", "err := func() error { if FAULT { return nil }; return " + call + " }();"}
}

// walFaults has, for each fault, the test of package logstore that must find it.
var walFaults = map[string]struct {
	edit

	test string
}{
	"a truncation has no fence": {without("logstore/seals.go", "l.fenceLocked()"), "TestReplayUndoesNoChange/truncation"},
	"a compaction has no fence": {without("logstore/apply.go", "l.fenceLocked()"), "TestReplayUndoesNoChange/compaction"},
	"a move has no fence":       {without("logstore/move.go", "l.fenceLocked()"), "TestReplayUndoesNoChange/move$"},
	"a rebuild has no fence":    {without("logstore/rebuild.go", "l.fenceLocked()"), "TestReplayUndoesNoChange/rebuild"},
	"a deletion has no fence":   {without("logstore/store.go", "l.voidEntries()"), "TestReplayUndoesNoChange/deletion"},
	"a fence syncs nothing":     {without("logstore/walcheckpoint.go", "l.syncInPlace(nil)"), "TestReplayUndoesNoChange/truncation"},
	"a checkpoint releases its file early": {
		without("logstore/walcheckpoint.go", "c.syncAllInPlace(logs)"), "TestCrashAtEachCallWithWAL",
	},
	"a round does not sync a start offset": {
		edit{"logstore/rounds.go", "if !hasSynced {", "if !hasSynced && !FAULT {"}, "TestRoundMakesTheStartOffsetDurable",
	},
	"a round does not sync an announcement": {
		edit{"logstore/rounds.go", "p.announcements > p.log.sync.announcements.synced.Load()", "CODE && !FAULT"}, "TestGapAndItsEpochsSurvivePowerCut",
	},
	"a direct sync leaves no mark": {
		edit{"logstore/syncinplace.go", "c.mu.hasWAL &&", "!FAULT && CODE"}, "TestCorruptionAfterPowerCutIsNoTornWrite",
	},
	"a replay raises no seal": {
		edit{"logstore/walreplay.go", "!s.isAdopted {", "!FAULT && CODE"}, "TestCorruptionAfterPowerCutIsNoTornWrite",
	},
	"a replay trusts the page cache": {
		edit{"logstore/internal/replay/replay.go", "if !isEqual {", "if FAULT && isEqual { return true, nil }; CODE"}, "TestFailedSyncIsNeverTriedAgain",
	},
	"a replay overwrites another batch": {
		edit{"logstore/internal/replay/replay.go", "stored.CheckCRC() == nil", "CODE && !FAULT"}, "TestReplayOverwritesNoOtherRecords",
	},
}

// TestPlantedWALFaults checks, without -races.plant, only that the edits still apply to the sources.
func TestPlantedWALFaults(t *testing.T) {
	sources := planted.NewFaultInjector(t, "../../../..")
	for name, f := range walFaults {
		sources.InjectFault(name, f.file, f.code, f.replacement)
	}
	if !*plant || t.Failed() {
		return
	}
	program := sources.BuildTestBinary("logstore")
	for name, f := range walFaults {
		t.Run(name, func(t *testing.T) {
			if out, err := program.Run(t.Context(), "", "-test.run=^"+f.test); err != nil {
				t.Fatalf("the test also fails without the fault:\n%s", out)
			}
			out, _ := program.Run(t.Context(), name, "-test.run=^"+f.test, "-test.failfast")
			if !bytes.Contains(out, []byte("--- FAIL")) {
				t.Fatalf("not found:\n%s", out)
			}
			t.Logf("%.300s", out)
		})
	}
}
