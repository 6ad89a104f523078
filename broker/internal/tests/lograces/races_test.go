package lograces

import (
	"flag"
	"regexp"
	"testing"

	"github.com/moldau-broker/moldau/broker/internal/tests/planted"
)

var plant = flag.Bool("races.plant", false, "build the tests of logstore with planted races, and expect them to find each")

const (
	file     = "logstore/internal/logfiles/file.go"
	group    = "logstore/internal/logfiles/group.go"
	txnIndex = "logstore/internal/segment/txnindex.go"
	output   = "logstore/internal/segment/clean.go"
)

// In a replacement, CODE is the original code, and FAULT is true if the race is switched on.
type edit struct{ file, code, replacement string }

var races = map[string][]edit{
	"a full truncation lets others open the name of its new segment": {
		{"logstore/truncate.go", "defer l.excludeSyncs()()", "if !FAULT { CODE }"},
		{group, "g, Kind(i), exists", "CODE || FAULT"},
	},
	"a reader opens the transaction index that a truncation removes": {
		{file, "f.giveUpName() //", "if FAULT { f.Close() } else { f.giveUpName() } //"},
		// The test switches only at calls to the file system, and the reader must stop just before its open.
		{file, "Pin(create bool) (*Handle, error) {", "CODE if FAULT && f.kind == TxnIndex { _, _ = f.pool().fs.Stat(f.Path()) }"},
	},
	"a transaction index that is being renamed is read as empty": {
		{file, "renameLocked(suffix string) error {", "CODE if FAULT { f.mu.Unlock(); defer f.mu.Lock() }"},
		{txnIndex, "errors.Is(err, logfiles.ErrRemoved) && !s.HasAbortedTxns()", "CODE || FAULT && err != nil"},
	},
	"two dropped segments get the same name": {
		{"logstore/internal/logfiles/names.go", "base >= d.below", "CODE || FAULT"},
	},
	"an open ends after another file has taken the name": {
		{file, "file, err := f.openLocked(create)", "if FAULT && !create { f.mu.Unlock() }; CODE; if FAULT && !create { f.mu.Lock(); f.closeLocked() }"},
	},
	"a compaction ignores that its output was deleted": {
		{output, "s.files.Close()", "if FAULT { return nil }; CODE"},
		{output, "sizes := ", "if FAULT { return nil }; CODE"},
		{group, "err != nil && needed", "CODE && !FAULT"},
	},
	"a log moves and returns during a salvage": {
		{"logstore/move.go", "l.jobs.has(compactionJob)", "CODE && !FAULT"},
		{"logstore/move.go", "!l.jobs.isAlone(moveJob)", "CODE && !FAULT"},
		{"logstore/internal/repair/salvage.go", "s.fresh.CheckFileSizes() != nil", "!FAULT && CODE"},
		{group, "missing = err", "if !FAULT { CODE }"},
	},
	"tiering begins during retention": {
		{"logstore/log.go", "SetConfig(c Config) {\n\tl.writer.Lock()\n\tdefer l.writer.Unlock()", "SetConfig(c Config) { if !FAULT { l.writer.Lock(); defer l.writer.Unlock() }"},
	},
	"a scrub opens a file past the lock of a move": {
		{file, "(file *vfs.UncachedFile, err error) {", "CODE if FAULT { return vfs.OpenUncached(f.pool().fs, f.Path(), pace) }"},
	},
	"records and their aborted transactions come from two states": {
		{"logstore/aborted.go", "l, segs := v.log, v.st.segments", "if FAULT { v.st = v.log.state.Load() }; CODE"},
	},
}

// TestPlantedRaces checks, without -races.plant, only that the edits still apply to the sources.
func TestPlantedRaces(t *testing.T) {
	sources := planted.NewFaultInjector(t, "../../../..")
	for name, edits := range races {
		for _, e := range edits {
			sources.InjectFault(name, e.file, e.code, e.replacement)
		}
	}
	if !*plant || t.Failed() {
		return
	}
	program := sources.BuildTestBinary("logstore")
	fails := regexp.MustCompile(`seed \d+ fails: .*`)
	for name := range races {
		t.Run(name, func(t *testing.T) {
			out, _ := program.Run(t.Context(), name, "-test.run=^TestInterleavings$", "-interleave.seeds=20000")
			if !fails.Match(out) {
				t.Fatalf("not found:\n%s", out)
			}
			t.Logf("%s", fails.Find(out))
		})
	}
}
