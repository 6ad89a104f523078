package quiettest

import (
	"flag"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/broker/internal/tests/planted"
)

var python = flag.String("quiet.python", "", "run the check of quietness for each fault, with the python of compat/tables/install")

const root = "../../../.."

var faults = []struct {
	name                    string
	file, code, replacement string // See planted.FaultInjector.InjectFault.
	events                  string // For -quiet.only.
	finding                 string // A regular expression for what the check must report.
}{
	{
		name: "a kill of all nodes counts as an unclean election",
		file: "broker/internal/observe/metrics/node.go", code: "if p.LossEpoch() == 0 {",
		replacement: "if FAULT && p.Recovering && p.Leader >= 0 { a.uncleanElections.Add(1) }; CODE",
		events:      "kill-all,kill-all,kill-all", // The order of the starts decides whether a replica stays eligible.
		finding:     `the alerts \[MoldauUncleanLeaderElection\] have fired`,
	},
	{
		name: "an abort on a full disk takes the partition offline",
		file: "logstore/append.go", code: "if err := l.indexAbort(active, b); err != nil {",
		replacement: "CODE if FAULT { return l.markFailed(err) };",
		events:      "full-disk",
		finding:     `an operator is needed|health without an operator`,
	},
	{
		name: "compaction does not wait for a table",
		file: "broker/internal/replica/options.go", code: "o.Readers == nil", replacement: "FAULT || CODE",
		events:  "kill,kill",
		finding: `the table lacks rows|MoldauTableGap`,
	},
	{
		name: "a fetch waits at the end of a segment",
		file: "broker/internal/api/fetch.go", code: "return r.backlog.SpansSegments", replacement: "if FAULT { return false }; CODE",
		events:  "kill,kill",
		finding: `has stalled in the old segments`,
	},
}

// Without -quiet.python, the test only checks that each fault still fits the code.
func TestPlantedFaults(t *testing.T) {
	sources := planted.NewFaultInjector(t, root)
	for _, f := range faults {
		sources.InjectFault(f.name, f.file, f.code, f.replacement)
	}
	if *python == "" || t.Failed() {
		return
	}
	moldau, check := sources.BuildCommand("cmd/moldau"), filepath.Join(t.TempDir(), "quiet.test")
	dir := filepath.Join(root, "integration/quiet")
	if out, err := exec.CommandContext(t.Context(), "go", "test", "-C", dir, "-c", "-o", check).CombinedOutput(); err != nil {
		t.Fatalf("building the check: %v\n%s", err, out)
	}
	for _, f := range faults {
		t.Run(f.name, func(t *testing.T) {
			cmd := exec.CommandContext(t.Context(), check, "-test.v", "-test.run=^TestQuiet$", "-binary", moldau,
				"-quiet=1s", "-quiet.only", f.events, "-quiet.python", *python)
			// A failed check keeps its evidence in the temporary directory.
			cmd.Dir, cmd.Env = dir, append(planted.Environ(f.name), "TMPDIR="+t.TempDir())
			out, err := cmd.CombinedOutput()
			found := regexp.MustCompile(".*(" + f.finding + ").*").Find(out)
			switch {
			case err == nil && strings.Contains(string(out), "--- SKIP: TestQuiet"):
				t.Skipf("%s", out)
			case err == nil || found == nil:
				t.Errorf("the check does not find it:\n%s", out)
			default:
				t.Logf("%s", found)
			}
		})
	}
}
