package suite_test

import (
	"cmp"
	"context"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/compat"
	"github.com/moldau-broker/moldau/compat/scenario"
)

// brokerAddr returns the address of the broker under test. If MOLDAU_COMPAT is set, it returns that
// value; otherwise it starts Moldau in this process. To test Apache Kafka, set MOLDAU_COMPAT to its
// address and set MOLDAU_COMPAT_STRICT=1.
func brokerAddr(t *testing.T) string {
	if addr := os.Getenv("MOLDAU_COMPAT"); addr != "" {
		return addr
	}
	// The admin listener enables client telemetry.
	return brokertest.Start(t, brokertest.Config("offsets.topic.num.partitions=4", "moldau.admin.listener=127.0.0.1:0")).Addr()
}

// TestScenarios checks that no compatibility scenario fails over TCP, the same way as they run
// against Apache Kafka. It skips the slow scenarios unless MOLDAU_COMPAT_SLOW is set.
func TestScenarios(t *testing.T) {
	r := compat.Runner{
		Bootstrap: brokerAddr(t), Parallel: 16,
		Quick:  os.Getenv("MOLDAU_COMPAT_SLOW") == "",
		Strict: os.Getenv("MOLDAU_COMPAT_STRICT") != "",
	}
	began := time.Now()
	scenarios := compat.Scenarios()
	for i, s := range scenarios {
		scenarios[i].Limit = patience * cmp.Or(s.Limit, scenario.DefaultLimit)
	}
	report, err := r.Run(t.Context(), scenarios)
	if err != nil {
		t.Fatal(err)
	}
	checkNoFailures(t, report)
	_, all := report.CountsByCategory()
	t.Logf("%d passed, %d deviate, %d do not apply, in %v", all.Passed, all.Deviates, all.NotApplicable, time.Since(began))
	if all.Passed < len(report.Results)/2 {
		t.Errorf("only %d of %d scenarios passed: the suite tells nothing", all.Passed, len(report.Results))
	}
}

// checkNoFailures reports a test error for each failed scenario, with its last requests and responses.
func checkNoFailures(t *testing.T, report *compat.Report) {
	for _, res := range report.Results {
		if res.Outcome != compat.Failed {
			continue
		}
		var wire strings.Builder
		for _, w := range res.Wire {
			wire.WriteString("\n> " + w.Request + "\n< " + w.Response)
		}
		t.Errorf("%s: %s\n%s%s", res.ID, res.Says, res.Why, wire.String())
	}
}

// TestSlowScenarios checks that no slow scenario fails. It runs them in a synctest bubble, where
// waiting for a session timeout takes no real time.
func TestSlowScenarios(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t)
		slow := slices.DeleteFunc(compat.Scenarios(), func(s scenario.Scenario) bool { return !s.Slow })
		r := compat.Runner{Bootstrap: mb.Addr(), Dial: mb.Dial}
		report, err := r.Run(t.Context(), slow)
		if err != nil {
			t.Fatal(err)
		}
		if len(report.Results) == 0 {
			t.Fatal("no scenario is slow")
		}
		checkNoFailures(t, report)
	})
}

// TestKafkasRebalanceDelay checks that no group scenario fails with Kafka's default of 3 s for
// group.initial.rebalance.delay.ms. More than half of them must apply and pass.
func TestKafkasRebalanceDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Config("group.initial.rebalance.delay.ms=3000"))
		groups := slices.DeleteFunc(compat.Scenarios(), func(s scenario.Scenario) bool { return s.FeatureArea() != "groups" || s.Restarts })
		report, err := compat.Runner{Bootstrap: mb.Addr(), Dial: mb.Dial}.Run(t.Context(), groups)
		if err != nil {
			t.Fatal(err)
		}
		checkNoFailures(t, report)
		if _, all := report.CountsByCategory(); all.Passed <= len(groups)/2 {
			t.Errorf("only %d of %d group scenarios passed", all.Passed, len(groups))
		}
	})
}

// TestFirstQuestion checks that a broker answers ConsumerGroupDescribe for an empty group id
// correctly right after its start, when no group coordinator is running yet.
func TestFirstQuestion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t)
		first := slices.DeleteFunc(compat.Scenarios(), func(s scenario.Scenario) bool { return s.ID != "groups.consumer.describe-empty-id" })
		report, err := compat.Runner{Bootstrap: mb.Addr(), Dial: mb.Dial}.Run(t.Context(), first)
		if err != nil {
			t.Fatal(err)
		}
		if len(report.Results) != 1 {
			t.Fatalf("%d scenarios were played", len(report.Results))
		}
		checkNoFailures(t, report)
	})
}

// TestScenariosAreWellFormed checks that each scenario has a valid and unique id, a description that
// ends with a period, and a function to run. If a scenario names a Kafka release, the release must be
// valid.
func TestScenariosAreWellFormed(t *testing.T) {
	id := regexp.MustCompile(`^[a-z]+(\.[a-z0-9-]+)+$`)
	seen := map[string]bool{}
	for _, s := range compat.Scenarios() {
		switch {
		case !id.MatchString(s.ID):
			t.Errorf("%s: not an id", s.ID)
		case seen[s.ID]:
			t.Errorf("%s: twice", s.ID)
		case s.Says == "" || !strings.HasSuffix(s.Says, "."):
			t.Errorf("%s: %q is no sentence", s.ID, s.Says)
		case s.Since != "" && !scenario.IsValidKafkaRelease(s.Since):
			t.Errorf("%s: %q is no release", s.ID, s.Since)
		case s.Run == nil:
			t.Errorf("%s: nothing to run", s.ID)
		}
		seen[s.ID] = true
	}
}

// TestRestarts checks that the scenarios that restart the broker pass, both after a clean shutdown
// and after a crash. It uses TCP instead of a synctest bubble, because clients that are never idle
// would stop the fake clock from advancing.
func TestRestarts(t *testing.T) {
	for name, end := range map[string]func(*brokertest.Cluster, ...int){"stop": (*brokertest.Cluster).Stop, "kill": (*brokertest.Cluster).Kill} {
		t.Run(name, func(t *testing.T) {
			mb := brokertest.Start(t)
			restarting := slices.DeleteFunc(compat.Scenarios(), func(s scenario.Scenario) bool { return !s.Restarts })
			times := 0
			r := compat.Runner{Bootstrap: mb.Addr(), Restart: func(context.Context) error {
				end(mb)
				mb.Restart()
				times++
				return nil
			}}
			report, err := r.Run(t.Context(), restarting)
			if err != nil {
				t.Fatal(err)
			}
			checkNoFailures(t, report)
			if _, all := report.CountsByCategory(); all.Passed < 10 {
				t.Errorf("%d scenarios passed", all.Passed)
			}
			if times > 5 {
				t.Errorf("%d scenarios restarted the broker %d times: they share restarts", len(report.Results), times)
			}
		})
	}
}
