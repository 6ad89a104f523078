package sim

import (
	"flag"
	"regexp"
	"slices"
	"strconv"
	"testing"

	"github.com/moldau-broker/moldau/broker/internal/tests/planted"
)

var plant = flag.Bool("sim.faults", false, "build the simulation with planted faults, and expect it to find each")

// faultSeeds is the number of seeds within which the simulation must detect each injected bug.
const faultSeeds = 200

// TestPlantedFaults checks that the simulation detects deliberately injected bugs. It builds one test
// binary from a copy of the sources that contains all the bugs, and switches on one bug at a time.
// Without -sim.faults, it only checks that the code edits still apply to the sources.
func TestPlantedFaults(t *testing.T) {
	findFaults(t, slices.Concat(faults, tieredFaults), "TestSeeds", "-sim.seeds=")
}

// TestPlantedBackupFaults is TestPlantedFaults for the rules of the backup.
func TestPlantedBackupFaults(t *testing.T) {
	findFaults(t, backupFaults, "TestBackupSeeds", "-sim.backups=")
}

func findFaults(t *testing.T, all []injectedBug, test, seedsFlag string) {
	sources := planted.NewFaultInjector(t, "../../../..")
	for _, f := range all {
		for _, e := range f.edits {
			sources.InjectFault(f.name, e.file, e.code, e.replacement)
		}
	}
	if !*plant || t.Failed() {
		return
	}
	program := sources.BuildTestBinary("broker/internal/tests/sim")
	violates := regexp.MustCompile(`seed (\d+) violates ([^:]+): .*`)
	run := func(name string, first, seeds string) ([]byte, error) {
		return program.Run(t.Context(), name, "-test.run=^"+test+"$", "-test.cpu=1",
			"-sim.shorten=false", "-sim.twice=0", "-sim.first="+first, seedsFlag+seeds)
	}
	for i, f := range all {
		first := "1"
		if i >= len(faults) {
			first = strconv.Itoa(tieredSeeds + 1)
		}
		t.Run(f.name, func(t *testing.T) {
			t.Parallel()
			out, _ := run(f.name, first, strconv.Itoa(faultSeeds))
			found := violates.FindStringSubmatch(string(out))
			if found == nil {
				t.Fatalf("not found within %d seeds:\n%s", faultSeeds, out)
			}
			if out, err := run("", found[1], "1"); err != nil {
				t.Fatalf("seed %s fails without the fault, too:\n%s", found[1], out)
			}
			t.Logf("%s\n| %s | `%s` | %s | %s |", found[0], f.name, f.edits[0].file, found[1], found[2])
		})
	}
}
