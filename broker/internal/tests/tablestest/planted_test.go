package tablestest

import (
	"flag"
	"regexp"
	"testing"

	"github.com/moldau-broker/moldau/broker/internal/tests/planted"
)

var plant = flag.Bool("tables.faults", false, "build the simulation with planted faults, and expect it to find each")

const inPlan, inKeeper, inReader = "plugin/tables/plan/", "plugin/tables/keeper/", "internal/checkedread/"

// In a replacement, CODE is the original code, and FAULT is true if the fault is switched on. rule is a pattern for the
// invariant that the simulation must name.
var faults = []struct{ rule, name, file, code, replacement string }{
	{"T[12]", "a commit does not compare the ends", inPlan + "commit.go", "ok != (r.From != nil) || ok && !end.Is(*r.From)", "!FAULT && (CODE)"},
	{"T[127]", "a commit does not compare the heads", inKeeper + "commit.go", "!old.Is(heads[old.ID])", "!FAULT && CODE"},
	{"T1", "aborted records become rows", inReader + "response.go", "b.IsControl() || b.IsAborted", "CODE && !FAULT"},
	{"T1", "a job that stops inside a batch reads it again", inReader + "response.go", "r.Offset < from {", "!FAULT && r.Offset < from {"},
	{"T1", "an outage of the registry makes error rows", inKeeper + "rows.go", "case errors.Is(err, serde.ErrNoSchema):", "case FAULT && err != nil, errors.Is(err, serde.ErrNoSchema):"},
	{"T[14]", "two brokers give one id to two columns", inPlan + "commit.go", "schema.ID != t.Content.Schema().ID+1", "!FAULT && CODE"},
	{"T[1-5]", "the store is trusted", inKeeper + "files.go", "err == nil && !plan.HasHash(key, sha256.Sum256(data))", "!FAULT && CODE"},
	{"T1", "retention trusts the broker's clock", inKeeper + "upkeep.go", "now = min(now, k.now())", "CODE; if FAULT { now = k.now() }"},
	{"T1", "rows expire by an old setting", inKeeper + "upkeep.go", "s.RetentionOf(h) == p.Retention", "FAULT || CODE"},
	{"T[15]", "rows are made by an old setting", inKeeper + "commit.go", "h == nil || h.Settings != s.settings()", "h == nil || !FAULT && (CODE)"},
	{"T[15]", "no answer counts as a confirmation", inKeeper + "commit.go", `return blamef(CauseJournal, "this broker cannot confirm`, `if FAULT { return nil }; CODE`},
	{"T2", "the metadata keeps its old ends", inPlan + "commit.go", "d.Content.Properties = d.properties()", "if !FAULT || d.Content.Properties == nil { CODE }"},
	{"T[38]", "a file below the floor is committed", inPlan + "commit.go", "s.Serial < h.Floors[s.Generation]", "!FAULT && CODE"},
	{"T[38]", "a sweep deletes files above the floor", inPlan + "sweep.go", "ok && s.Serial < m.Serial", "CODE || FAULT"},
	{"T3", "a sweep spares only the current snapshot", inKeeper + "sweep.go", "named := map[string]bool{metadata.Key: true}", "CODE; if FAULT { snapshots = 1 }"},
	{"T3", "a sweep goes on without a manifest", inKeeper + "sweep.go", "entries, err := k.readManifest(ctx, h, m)", "CODE; if FAULT { err = nil }"},
	{"T[38]", "a sweep trusts the broker's clock", inKeeper + "sweep.go", "age < p.Hold(k.Rules)-slack", "!FAULT && CODE"},
	{"T3", "a file is deleted after an unclear commit", inKeeper + "append.go", "if c != nil {", "if FAULT && c == nil && len(files) > 0 { _ = a.Store.Delete(ctx, h.Key(files[0].Path)) }\nCODE"},
	{"T4", "a merge does not see that its files are gone", inPlan + "merge.go", "before-len(d.Manifests) != len(x.Manifests)", "!FAULT && CODE"},
	{"T4", "a merge drops the large files of a manifest", inPlan + "merge.go", "if len(large)+len(open) > 0 {", "if FAULT { large = nil }\nCODE"},
	{"T5", "an unknown schema stops the table", inKeeper + "rows.go", "m.converter.Reject(id, err.Error())", "if FAULT { return Blame(CauseRegistry, err) }; CODE"},
	{"T5", "a marker does not move the end", inKeeper + "append.go", "c.advance(b.NextOffset(), b.LeaderEpoch())", "if FAULT && b.IsControl() { c.isDone = true; return nil }; CODE"},
	{"T6", "a gap is not recorded", inKeeper + "append.go", "c.To = c.To.Skip(f.Start)", "if FAULT { c.Gaps = nil }; CODE"},
	{"T6", "a gap of compaction is not recorded", inKeeper + "baseline.go", "if next <= c.To.Offset {", "if FAULT || next <= c.To.Offset {"},
	{"T7", "a table ignores truncations", inReader + "fork.go", "kept.Offset < from.Offset {", "!FAULT && CODE"},
	{"T7", "a replaced leader stops the table", inPlan + "commit.go", "f.LeaderEpoch < max(shared.ReadEpoch, h.Diverged[f.Partition].ReadEpoch)", "!FAULT && CODE"},
	{"T7", "a table compares only the end of a truncation", inReader + "position/end.go", "return t.Removes(max(r.Epoch, r.Newest), 0)", "CODE && !FAULT"},
	{"T7", "a table does not see that a transaction has ended in the other way", inReader + "fork.go", "if err != nil || min(first, revived) == from.Offset {", "if FAULT { first = from.Offset }; CODE"},
	{"T7", "a fork does not go back to a transaction that has lost its marker", inReader + "fork.go", "return shared.Rewind(end).BeforeRevived(), err", "if FAULT && end > 0 { end = shared.Offset }; CODE"},
	{"T7", "a fork does not go back to removed records", inReader + "position/end.go", "return e.Rewind(e.Compacted[i].First)", "if !FAULT { CODE }"},
	{"T7", "a table forgets older removed records", inPlan + "ends.go", "e.Compacted[0].Join(e.Compacted[1])", "map[bool]position.CompactedRange{false: CODE, true: e.Compacted[1]}[FAULT]"},
	{"T7", "removed records are not checked beyond the end", inReader + "fork.go", "!c.NeedsCheck(from.Offset, r.Epoch)", "FAULT || CODE"},
	{"T8", "a sweep does not wait for the backup", inPlan + "sweep.go", "return r.Grace + p.BackupReach", "if FAULT { return r.Grace }; CODE"},
	{"T8", "a drop does not wait for the backup", inKeeper + "upkeep.go", "err = k.CheckPlace(h)", "CODE; if FAULT && h.Dropped != nil { p.BackupReach = 0 }"},
	{"T8", "a restored cluster deletes files that it does not know", inPlan + "sweep.go", "ok && s.Serial < h.Floors[s.Generation]", "CODE || FAULT && ok && s.Generation < h.Generation"},
	{"T8", "a replaced cluster goes on deleting", inKeeper + "sweep.go", "err := k.MayDelete(ctx); err != nil", "CODE && !FAULT"},
	{"liveness", "no mark follows the last commit", inPlan + "upkeep.go", "h.MarkedSerial != h.Serial", "CODE && !(FAULT && h.Unmerged == 0)"},
}

// TestPlantedFaults checks that the simulation finds a break of each invariant. Without -tables.faults, it only checks
// that the edits still apply to the sources.
func TestPlantedFaults(t *testing.T) {
	sources := planted.NewFaultInjector(t, "../../../..")
	for _, f := range faults {
		sources.InjectFault(f.name, f.file, f.code, f.replacement)
	}
	if !*plant || t.Failed() {
		return
	}
	program := sources.BuildTestBinary("broker/internal/tests/tablestest")
	violates := regexp.MustCompile(`seed (\d+) violates (\w+): .*`)
	for _, f := range faults {
		t.Run(f.name, func(t *testing.T) {
			out, _ := program.Run(t.Context(), f.name, "-test.run=^TestSeeds$", "-test.cpu=1", "-tables.seeds=2000")
			found := violates.FindStringSubmatch(string(out))
			if found == nil || !regexp.MustCompile("^"+f.rule+"$").MatchString(found[2]) {
				t.Fatalf("it is not found as %s:\n%s", f.rule, out)
			}
			// Else any failure of the simulation would count as a find of each fault with its invariant.
			if out, err := program.Run(t.Context(), "", "-test.run=^TestSeeds$", "-tables.seeds=1", "-tables.first="+found[1]); err != nil {
				t.Fatalf("seed %s also fails without the fault:\n%s", found[1], out)
			}
			t.Logf("| %s | %s | %s |", f.name, found[1], found[2])
		})
	}
}
