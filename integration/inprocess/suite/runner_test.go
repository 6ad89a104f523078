package suite_test

import (
	"bytes"
	"encoding/json"
	"encoding/xml"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/compat"
	"github.com/moldau-broker/moldau/compat/scenario"
)

// made holds fake scenarios that together produce every possible outcome.
var made = []scenario.Scenario{
	{ID: "a.passes", Says: "It passes.", Run: func(*scenario.T) {}},
	{ID: "a.deviates", Says: "It deviates.", Run: func(t *scenario.T) { t.ReportKnownDeviation("null-array", "on purpose") }},
	{ID: "a.slow", Says: "It is slow.", Slow: true, Run: func(*scenario.T) {}},
	{ID: "b.not-served", Says: "It is not served.", Run: func(t *scenario.T) { t.ForEachAPIVersion(kmsg.Metadata, 90, 99, func(int16) {}) }},
	{ID: "b.fails", Says: "It fails.", Since: "4.0", Run: func(t *scenario.T) {
		t.Cleanup(func() { t.Fatalf("a setting") })
		resp := scenario.RoundTrip[*kmsg.MetadataResponse](t, 1, scenario.NewMetadataRequest())
		scenario.RequireEqual(t, "topics", len(resp.Topics), 7)
	}},
	{ID: "b.panics", Says: "It panics.", Run: func(*scenario.T) { panic("oh") }},
	{ID: "b.waits", Says: "It waits for ever.", Limit: 20 * time.Millisecond, Run: func(t *scenario.T) { t.WaitUntil("the end of time", func() bool { return false }) }},
}

func runFakeScenarios(t *testing.T, r compat.Runner) *compat.Report {
	t.Helper()
	mb := brokertest.Start(t, brokertest.MemoryNetwork())
	r.Bootstrap, r.Dial = mb.Addr(), mb.Dial
	report, err := r.Run(t.Context(), made)
	if err != nil {
		t.Fatal(err)
	}
	return report
}

func TestOutcomes(t *testing.T) {
	for name, tc := range map[string]struct {
		r    compat.Runner
		want map[string]compat.Outcome
	}{
		"as it is": {compat.Runner{}, map[string]compat.Outcome{
			"a.passes": compat.Passed, "a.slow": compat.Passed, "a.deviates": compat.Deviates, "b.not-served": compat.NotApplicable,
			"b.fails": compat.Failed, "b.panics": compat.Failed, "b.waits": compat.Failed,
		}},
		"as an older release": {compat.Runner{Release: "3.9"}, map[string]compat.Outcome{
			"a.passes": compat.Passed, "a.slow": compat.Passed, "a.deviates": compat.Deviates, "b.not-served": compat.NotApplicable,
			"b.fails": compat.NotApplicable, "b.panics": compat.Failed, "b.waits": compat.Failed,
		}},
		"as that release": {compat.Runner{Release: "4.0.0"}, map[string]compat.Outcome{
			"a.passes": compat.Passed, "a.slow": compat.Passed, "a.deviates": compat.Deviates, "b.not-served": compat.NotApplicable,
			"b.fails": compat.Failed, "b.panics": compat.Failed, "b.waits": compat.Failed,
		}},
		"strict and quick": {compat.Runner{Strict: true, Quick: true, Parallel: 1}, map[string]compat.Outcome{
			"a.passes": compat.Passed, "a.deviates": compat.Failed, "b.not-served": compat.NotApplicable,
			"b.fails": compat.Failed, "b.panics": compat.Failed, "b.waits": compat.Failed,
		}},
		"to the first failure": {compat.Runner{FailFast: true, Quick: true, Parallel: 1}, map[string]compat.Outcome{
			"a.passes": compat.Passed, "a.deviates": compat.Deviates, "b.not-served": compat.NotApplicable, "b.fails": compat.Failed,
		}},
	} {
		t.Run(name, func(t *testing.T) {
			report := runFakeScenarios(t, tc.r)
			if len(report.Results) != len(tc.want) {
				t.Errorf("%d results, want %d", len(report.Results), len(tc.want))
			}
			for _, res := range report.Results {
				if res.Outcome != tc.want[res.ID] {
					t.Errorf("%s %s (%s), want %s", res.ID, res.Outcome, res.Why, tc.want[res.ID])
				}
			}
		})
	}
}

// TestFailuresAreReadable checks that the text report of a failed scenario shows the expected value,
// the actual value, and the last request and response.
func TestFailuresAreReadable(t *testing.T) {
	var table bytes.Buffer
	if err := runFakeScenarios(t, compat.Runner{}).WriteTable(&table); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"failed  b.fails\n    It fails. (since Kafka 4.0)\n    topics: got 0, want 7\n",
		"\n    > MetadataRequest v1 {Topics:[]}\n    < MetadataResponse v1 {Brokers:[",
		"the scenario itself panicked: oh",
		"waited in vain for the end of time",
		"Metadata 90 to 99 is not advertised",
		"want 7\n    not undone: a setting\n    >",
		"all       2         1       3    1   50.0",
	} {
		if !strings.Contains(table.String(), want) {
			t.Errorf("the table lacks %q:\n%s", want, table.String())
		}
	}
}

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

func TestFormats(t *testing.T) {
	report := runFakeScenarios(t, compat.Runner{})
	var b bytes.Buffer
	if err := report.WriteJSON(&b); err != nil {
		t.Fatal(err)
	}
	var again compat.Report
	if err := json.Unmarshal(b.Bytes(), &again); err != nil {
		t.Fatal(err)
	}
	if len(again.Results) != len(report.Results) || len(again.APIs) != len(report.APIs) || !again.HasFailures() {
		t.Errorf("JSON has %d results of %d and %d APIs of %d", len(again.Results), len(report.Results), len(again.APIs), len(report.APIs))
	}
	b.Reset()
	if err := report.WriteJUnit(&b); err != nil {
		t.Fatal(err)
	}
	var suite struct {
		Tests    int        `xml:"tests,attr"`
		Failures int        `xml:"failures,attr"`
		Skipped  int        `xml:"skipped,attr"`
		Cases    []struct{} `xml:"testcase"`
	}
	if err := xml.Unmarshal(b.Bytes(), &suite); err != nil {
		t.Fatal(err)
	}
	if suite.Tests != 7 || suite.Failures != 3 || suite.Skipped != 1 || len(suite.Cases) != 7 {
		t.Errorf("JUnit has %d tests, %d failures, %d skipped", suite.Tests, suite.Failures, suite.Skipped)
	}
}
