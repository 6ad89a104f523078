package suite_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/compat"
	"github.com/moldau-broker/moldau/compat/scenario"
)

// TestSettingsAreTakenBack checks that the runner resets the broker configs that a scenario has
// changed, even if the scenario timed out or closed its connection. If the broker rejects a reset,
// the report must say so.
func TestSettingsAreTakenBack(t *testing.T) {
	const key = "log.retention.ms"
	change := func(t *scenario.T) {
		version := t.NewestAPIVersion(kmsg.IncrementalAlterConfigs, 1)
		t.ResetConfigsOnCleanup(version, kmsg.ConfigResourceTypeBroker, "", key)
		t.RequireNoErrorCode("set", t.AlterConfigs(version, kmsg.ConfigResourceTypeBroker, "", scenario.NewSetConfigChange(key, "7654321")).ErrorCode)
	}
	for name, s := range map[string]scenario.Scenario{
		"past the limit": {Limit: 700 * time.Millisecond, Run: func(t *scenario.T) {
			change(t)
			t.WaitUntil("the end of time", func() bool { return false })
		}},
		"connection closed": {Run: func(t *scenario.T) {
			change(t)
			t.Conn().Close()
		}},
		"refused": {Run: func(t *scenario.T) {
			change(t)
			t.ResetConfigsOnCleanup(1, kmsg.ConfigResourceTypeBroker, "4711", key)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mb := brokertest.Start(t)
				var left string
				s.ID, s.Alone = "a.sets", true
				after := scenario.Scenario{ID: "b.reads", Alone: true, Run: func(t *scenario.T) {
					left = t.ConfigValue(kmsg.ConfigResourceTypeBroker, t.CurrentBrokerIDString(), key)
				}}
				report, err := compat.Runner{Bootstrap: mb.Addr(), Dial: mb.Dial}.Run(t.Context(), []scenario.Scenario{s, after})
				if err != nil {
					t.Fatal(err)
				}
				if left != "" {
					t.Errorf("the next scenario reads %s=%s", key, left)
				}
				if told := strings.Join(report.Results[0].Left, "; "); (name == "refused") != strings.Contains(told, "4711") || name != "refused" && told != "" {
					t.Errorf("told as not undone: %q", told)
				}
			})
		})
	}
}

// TestStateThatCannotBeTakenBack checks that a scenario that leaves the broker unable to accept records is named,
// and that the next scenario does not fail because of it.
func TestStateThatCannotBeTakenBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t)
		spoils := scenario.Scenario{ID: "a.spoils", Alone: true, Run: func(t *scenario.T) {
			t.AlterConfigs(1, kmsg.ConfigResourceTypeBroker, "", scenario.NewSetConfigChange("message.max.bytes", "10"))
			t.Fatalf("a failure before the cleanup was registered")
		}}
		produces := scenario.Scenario{ID: "b.produces", Alone: true, Run: func(t *scenario.T) {
			t.MustProduce(t.CreateUniqueTopic(1), scenario.NewBatchFromValues("a"))
		}}
		report, _ := compat.Runner{Bootstrap: mb.Addr(), Dial: mb.Dial}.Run(t.Context(), []scenario.Scenario{spoils, produces})
		if a, b := report.Results[0], report.Results[1]; a.Outcome != compat.Crashed || b.Outcome != compat.Skipped {
			t.Errorf("the first scenario %s\nthe second one %s", a.Verdict(), b.Verdict())
		}
	})
}
