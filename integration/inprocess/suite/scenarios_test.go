package suite_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/compat"
	"github.com/moldau-broker/moldau/compat/compattest"
	"github.com/moldau-broker/moldau/compat/scenario"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// expectedFailures returns Moldau's deliberate differences from Kafka.
func expectedFailures(t *testing.T) compat.ExpectedFailures {
	t.Helper()
	expected, err := compat.ReadExpectedFailures("../../../compat/moldau-expected-failures.txt")
	if err != nil {
		t.Fatal(err)
	}
	// Unlike the program, a broker of brokertest does not let clients change the level of its log.
	expected["admin.loggers.alter"] = compat.ExpectedFailure{Outcome: compat.Differs, Text: "no such logger: got error INVALID_REQUEST"}
	return expected
}

// TestScenarios runs the scenarios over TCP, in the way that compat/README.md shows to the makers of other brokers.
// TestSlowScenarios has the rest.
func TestScenarios(t *testing.T) {
	slow.Test(t)
	// The admin listener enables client telemetry.
	mb := brokertest.Start(t, brokertest.Config("offsets.topic.num.partitions=4", "moldau.admin.listener=127.0.0.1:0"))
	report := compattest.Run(t, compat.Runner{
		Bootstrap: mb.Addr(), Expected: expectedFailures(t),
		Parallel: 16, Quick: true, Exhausting: true, NoRetry: true,
	})
	if report == nil {
		return
	}
	for _, res := range report.Results {
		if res.Outcome == compat.NotOffered {
			t.Errorf("%s %s", res.ID, res.Verdict())
		}
	}
}

// runScenarios runs the scenarios that keep selects, and reports an error for each unexpected result.
func runScenarios(t *testing.T, r compat.Runner, keep func(scenario.Scenario) bool) (passed, all int) {
	t.Helper()
	r.Expected, r.NoRetry = expectedFailures(t), true
	report, err := r.Run(t.Context(), slices.DeleteFunc(compat.Scenarios(), func(s scenario.Scenario) bool { return !keep(s) }))
	if err != nil {
		t.Fatal(err)
	}
	if len(report.Results) == 0 {
		t.Fatal("no scenario is selected")
	}
	for _, res := range report.Results {
		if res.Unexpected() {
			t.Errorf("%s %s\n%s", res.ID, res.Verdict(), res.Explain())
		}
	}
	for _, outage := range report.Outages {
		t.Error(outage)
	}
	return report.Summary("").Outcomes[compat.Passed], len(report.Results)
}

// TestSlowScenarios checks that no slow scenario fails. It runs them in a synctest bubble, where
// waiting for a session timeout takes no real time.
func TestSlowScenarios(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t)
		runScenarios(t, compat.Runner{Bootstrap: mb.Addr(), Dial: mb.Dial}, func(s scenario.Scenario) bool { return s.Slow })
	})
}

// TestKafkasRebalanceDelay checks that no group scenario fails with Kafka's default of 3 s for
// group.initial.rebalance.delay.ms. More than half of them must apply and pass.
func TestKafkasRebalanceDelay(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Config("group.initial.rebalance.delay.ms=3000"))
		passed, all := runScenarios(t, compat.Runner{Bootstrap: mb.Addr(), Dial: mb.Dial}, func(s scenario.Scenario) bool {
			return s.FeatureArea() == "groups"
		})
		if passed <= all/2 {
			t.Errorf("only %d of %d group scenarios passed", passed, all)
		}
	})
}

// TestFirstQuestion checks that a broker answers ConsumerGroupDescribe for an empty group id
// correctly right after its start, when no group coordinator is running yet.
func TestFirstQuestion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t)
		runScenarios(t, compat.Runner{Bootstrap: mb.Addr(), Dial: mb.Dial}, func(s scenario.Scenario) bool {
			return s.ID == "groups.consumer.describe-empty-id"
		})
	})
}

// TestRestarts checks that the scenarios that restart the broker pass, both after a clean shutdown
// and after a crash. It uses TCP instead of a synctest bubble, because clients that are never idle
// would stop the fake clock from advancing.
func TestRestarts(t *testing.T) {
	slow.Test(t)
	for name, end := range map[string]func(*brokertest.Cluster, ...int){"stop": (*brokertest.Cluster).Stop, "kill": (*brokertest.Cluster).Kill} {
		t.Run(name, func(t *testing.T) {
			mb := brokertest.Start(t)
			times := 0
			r := compat.Runner{Bootstrap: mb.Addr(), Restart: func(context.Context) error {
				end(mb)
				mb.Restart()
				times++
				return nil
			}}
			passed, all := runScenarios(t, r, func(s scenario.Scenario) bool { return s.Restarts })
			if passed != all {
				t.Errorf("%d of %d scenarios passed", passed, all)
			}
			if times > 5 {
				t.Errorf("%d scenarios restarted the broker %d times: they share restarts", all, times)
			}
		})
	}
}
