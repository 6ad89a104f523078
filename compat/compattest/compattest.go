// Package compattest runs the Kafka compatibility suite from a Go test, for example against a broker in the
// test's own process.
package compattest

import (
	"testing"

	"github.com/moldau-broker/moldau/compat"
	"github.com/moldau-broker/moldau/compat/scenario"
)

// Run runs the suite with r, and makes a subtest of each scenario. The subtest has the id of the scenario as its
// name, so the flags -run and -skip of go test select scenarios, and -short sets Runner.Quick. A subtest fails if
// its result is unexpected (see compat.Result.Unexpected).
//
// Run returns after all scenarios have run. The report is nil if no scenario is selected. In a synctest bubble,
// which allows no subtests, use compat.Runner.Run instead.
//
// A panic of a broker in the same process ends the whole test. List the scenario that causes it in Runner.Skip.
func Run(t *testing.T, r compat.Runner) *compat.Report {
	t.Helper()
	var selected []scenario.Scenario
	results := map[string]compat.Result{}
	for _, s := range compat.Scenarios() {
		t.Run(s.ID, func(sub *testing.T) {
			selected = append(selected, s)
			sub.Parallel() // This suspends the subtest until its parent has returned, when the result is known.
			switch res, ok := results[s.ID]; {
			case !ok:
				sub.Skip("the suite could not start")
			case res.Unexpected():
				res.Repeat = "go test -run '^" + t.Name() + "$/^" + s.ID + "$'"
				sub.Errorf("%s\n%s", res.Verdict(), res.Explain())
			case res.Outcome != compat.Passed:
				sub.Skip(res.Verdict())
			}
		})
	}
	if len(selected) == 0 {
		return nil
	}
	r.Quick = r.Quick || testing.Short()
	report, err := r.Run(t.Context(), selected)
	if report == nil {
		t.Fatal(err)
	}
	if err != nil {
		t.Error(err)
	}
	for _, outage := range report.Outages {
		t.Error(outage)
	}
	for _, res := range report.Results {
		results[res.ID] = res
	}
	return report
}
