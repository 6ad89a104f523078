package bucketsim

import (
	"flag"
	"regexp"
	"testing"

	"github.com/moldau-broker/moldau/broker/internal/tests/planted"
)

var plant = flag.Bool("bucket.faults", false, "build the simulation with planted faults, and expect it to find each")

const writer, retention = "logstore/remote/manifest/writer.go", "logstore/remote/manifest/retention.go"

// In a replacement, CODE is the original code, and FAULT is true if the fault is switched on.
var faults = []struct{ name, file, code, replacement string }{
	{
		"a leader adopts a ledger without a claim", writer,
		"pages: map[ObjectID][]Entry{}}", "pages: map[ObjectID][]Entry{}, phase: map[bool]phase{true: listing}[FAULT]}",
	},
	{"a leader adopts a ledger without a claim", writer, "!slices.Contains(keys, Version{Term: w.term}.Key())", "!FAULT && CODE"},
	{
		"a ledger is confirmed without a listing", writer,
		"w.phase = confirming\n", "CODE; if FAULT { return w.onListedAfterManifest([]string{w.draft.Version.Key()}) }\n",
	},
	{"a higher claim does not stop a leader", writer, "ok && v.Compare(w.term) > 0", "CODE && !(FAULT && v.IsClaim())"},
	{"an adopted ledger counts as confirmed", writer, "w.current, w.phase = l, deciding", "CODE; w.confirmed = w.confirmed || FAULT"},
	{"a stored ledger counts as confirmed", writer, "case w.draft != nil:", "case FAULT && w.draft != nil && w.phase == confirming: return w.draft.End\nCODE"},
	{"a new leader begins an empty ledger", writer, "if v, ok := Newest(keys); ok {", "if v, ok := Newest(keys); ok && !FAULT {"},
	{
		"a failed upload enters the ledger", writer,
		"case t.Kind == Upload: // It may have left objects.", "case FAULT && t.Kind == Upload: w.uploaded = &r.Entry\nCODE",
	},
	{
		"a ledger names a page that is not stored", writer,
		"w.puts = append(w.puts, Task{Kind: Put, Key: l.Version.Key(), Data: l.Encode()})",
		"CODE; if FAULT { w.puts = slices.DeleteFunc(w.puts, func(t Task) bool { return t.Key != l.Version.Key() }) }",
	},
	{"a failed ledger is replaced by another content", writer, "\tdefault:\n\t\tw.fail(nowMs, t.lane, r.Err)", "CODE; if FAULT && w.phase == storing && w.confirmed { w.phase, w.puts, w.draft = deciding, nil, nil }"},
	{"a leader goes on in an old copy of the bucket", writer, "from < released &&", "!FAULT && CODE"},
	{"the newest ledger is deleted with the old ones", writer, "key == own ||", "!FAULT && CODE"},
	{"the sweep deletes the uploads of a later leader", retention, "id.Epoch <= w.term.Epoch", "(FAULT || CODE)"},
	{"no leader sweeps what earlier ones have left", writer, "w.chores.sweepSinceMs, w.chores.mustSweep = nowMs, true", "CODE && !FAULT"},
	{"objects are deleted without the delay", retention, "if nowMs-t.AtMs >= f.DeleteDelayMs {", "if FAULT || nowMs-t.AtMs >= f.DeleteDelayMs {"},
	{"a segment that holds the log start is deleted", retention, "if e.End <= below {", "if e.End <= below || FAULT && e.Base <= below {"},
	{"retention keeps less than its limit", retention, "total-e.SizeBytes >= f.RetentionBytes", "(CODE || FAULT && total >= f.RetentionBytes)"},
}

// TestPlantedFaults checks that the simulation finds a break of each rule. Without -bucket.faults, it only checks that
// the edits still apply to the sources.
func TestPlantedFaults(t *testing.T) {
	sources := planted.NewFaultInjector(t, "../../../..")
	for _, f := range faults {
		sources.InjectFault(f.name, f.file, f.code, f.replacement)
	}
	if !*plant || t.Failed() {
		return
	}
	program := sources.BuildTestBinary("broker/internal/tests/bucketsim")
	violates := regexp.MustCompile(`seed (\d+) violates ([^:]+): .*`)
	for i, f := range faults {
		if i > 0 && faults[i-1].name == f.name {
			continue
		}
		t.Run(f.name, func(t *testing.T) {
			out, _ := program.Run(t.Context(), f.name, "-test.run=^TestSeeds$", "-bucket.seeds=2000")
			found := violates.FindStringSubmatch(string(out))
			if found == nil {
				t.Fatalf("not found:\n%s", out)
			}
			t.Logf("| %s | %s | %s |", f.name, found[1], found[2])
		})
	}
}
