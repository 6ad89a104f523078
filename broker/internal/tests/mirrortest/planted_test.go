package mirrortest

import (
	"regexp"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/broker/internal/tests/planted"
)

const follow, plan = "broker/internal/replica/mirror/follow/", "plugin/mirror/internal/plan/"

// In a replacement, CODE is the original code, and FAULT is true if the fault is switched on. The name begins with the
// invariant that the fault breaks.
var faults = []struct{ name, file, code, replacement string }{
	{
		"M1 a gap takes the place of a compressed batch", follow + "copy.go",
		"case b.IsFiller():", "case b.IsFiller() || FAULT && b.Codec() != 0:",
	},
	{"M2 any anchor agrees", follow + "anchor.go", "if at < 0 {", "if at < 0 || FAULT {"},
	{"M2 a later leader ignores the stored restart", "broker/internal/replica/restart.go", "return p.log.StartOffset() < r.To && p.log.EpochForOffset(min(p.log.EndOffset(), r.To)-1) <= r.LeaderEpoch", "if FAULT && p.view.Load().LeaderEpoch > r.LeaderEpoch { return false }\nCODE"},
	{"M3 a leader lets producers in", "broker/internal/replica/config.go", "link.IsSet() {\n\t\treturn &PolicyViolationError", "link.IsSet() && !FAULT {\n\t\treturn &PolicyViolationError"},
	{"M4 producer ids stay", "protocol/batch/mirror.go", "id >= 0 && !IsMirroredProducer(id)", "CODE && !(FAULT && !b.IsTransactional())"},
	{"M5 a round does not wait for open transactions", plan + "rounds.go", "p.Stable >= mark:", "(p.Stable >= mark || FAULT && p.Committed >= mark):"},
	{"M5 a round does not wait for the output", plan + "rounds.go", "for i, mark := range t.Marks {", "CODE\nif FAULT && name != \"in\" { break }"},
	{"M5 the log start follows at once", plan + "history.go", "if !isNeeded || needed >= start {", "if FAULT || !isNeeded || needed >= start {"},
	{
		"M6 a planned promotion leaves the last offsets out", "plugin/mirror/promote.go",
		"c.groups.Due(later, later.LooseLimit(reports, topics))", "map[bool]map[string][]plan.Commit{false: CODE}[FAULT]",
	},
	{"M7 a promotion aborts nothing", "broker/internal/replica/mirrored.go", "for _, e := range open {", "if FAULT { return nil }; CODE"},
	{"M8 each gap is passed", follow + "copy.go", "case h == nil || isFirstAnswer && p.end >= h.GapsBelow:", "case FAULT:\nCODE"},
}

// TestPlantedFaults checks that the simulation finds each fault, with a seed that is clean without it. Without -mirror.faults, it only checks
// that the edits still apply to the sources.
func TestPlantedFaults(t *testing.T) {
	sources := planted.NewFaultInjector(t, "../../../..")
	for _, f := range faults {
		sources.InjectFault(f.name, f.file, f.code, f.replacement)
	}
	if !*plant || t.Failed() {
		return
	}
	program := sources.BuildTestBinary("broker/internal/tests/mirrortest")
	for _, f := range faults {
		t.Run(f.name, func(t *testing.T) {
			out, _ := program.Run(t.Context(), f.name, "-test.run=^TestSeeds$", "-test.cpu=1", "-test.failfast", "-mirror.seeds=400", "-mirror.log=0")
			invariant, _, _ := strings.Cut(f.name, " ")
			found := regexp.MustCompile(`seed (\d+) violates (\w+: .{0,80})`).FindStringSubmatch(string(out))
			if found == nil {
				t.Fatalf("not found:\n%.5000s", out)
			}
			if out, err := program.Run(t.Context(), "", "-test.run=^TestSeeds$", "-test.cpu=1", "-test.count=3", "-mirror.first="+found[1], "-mirror.seeds=1", "-mirror.log=0"); err != nil {
				t.Fatalf("seed %s also fails without the fault:\n%.5000s", found[1], out)
			}
			t.Logf("| %s | %s | %s | %s |", invariant, f.name[len(invariant)+1:], found[1], found[2])
		})
	}
}
