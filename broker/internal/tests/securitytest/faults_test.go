package securitytest

import (
	"flag"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/broker/internal/tests/planted"
)

var runFaults = flag.Bool("security.faults", false, "build tests with planted vulnerabilities, and expect them to find each")

// TestPlantedFaults injects each vulnerability of the faults list into the source code. It checks
// that the matching test passes without the vulnerability and fails with it, and logs a table row for
// each. Without the flag -security.faults, it checks only that the code to replace still exists.
func TestPlantedFaults(t *testing.T) {
	sources := planted.NewFaultInjector(t, "../../../..")
	for _, f := range faults {
		sources.InjectFault(f.name, f.file, f.code, f.replacement)
	}
	if !*runFaults || t.Failed() {
		return
	}
	programs := map[string]planted.TestBinary{}
	for _, f := range faults {
		if _, built := programs[f.testDir]; !built {
			programs[f.testDir] = sources.BuildTestBinary(f.testDir)
		}
		t.Run(f.name, func(t *testing.T) {
			program, args := programs[f.testDir], []string{"-test.run=^" + f.test + "$", "-test.timeout=5m"}
			if f.testDir == aclDir {
				args = append(args, "-rapid.seed=1", "-rapid.nofailfile", "-rapid.shrinktime=0")
			}
			if out, err := program.Run(t.Context(), "", args...); err != nil {
				t.Fatalf("%s fails without the fault: %v\n%s", f.test, err, out)
			}
			out, _ := program.Run(t.Context(), f.name, args...)
			_, failure, found := strings.Cut(string(out), "--- FAIL: "+f.test)
			if !found {
				t.Fatalf("%s does not find the fault:\n%s", f.test, out)
			}
			t.Logf("%.400s\n| %s | %s | `%s` | `%s` |", failure, f.class, f.name, f.file, f.test)
		})
	}
}
