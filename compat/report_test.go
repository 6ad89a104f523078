package compat

import (
	"bytes"
	"encoding/xml"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

func requireContains(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing from:\n%s", part, text)
		}
	}
}

func writeTemp(t *testing.T, text string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

func TestTable(t *testing.T) {
	report, _ := runInBubble(t, new(stubBroker).runner(), everyOutcome...)
	var b strings.Builder
	if err := report.WriteTable(&b); err != nil {
		t.Fatal(err)
	}
	requireContains(t, strings.Join(strings.Fields(b.String()), " "),
		"FAILED a.fails (core) rule The rule. source KIP-1 difference brokers: got 1, want 7 request MetadataRequest v1 {Topics:[]} "+
			"received MetadataResponse v1 {Brokers:[{Host:\"stub\" Port:1}]", "repeat moldau-compat --bootstrap stub:1 --case a.fails",
		"timed out waiting for a topic", "the scenario cannot use the response", "stub:1, 2000-01-01",
		"all 55 % (5 of 9) 0 % (0 of 2) 2 1")
}

// TestFailureShowsTheRecordedResponse runs a real scenario, which the stub fails because it returns no topics.
func TestFailureShowsTheRecordedResponse(t *testing.T) {
	scenarios, err := Select(Scenarios(), "metadata.invalid-name")
	if err != nil {
		t.Fatal(err)
	}
	for release, want := range map[string]string{"": "Kafka 4.4.0", "3.9": "Kafka 3.9.1"} {
		r := new(stubBroker).runner()
		r.Release = release
		report, _ := runInBubble(t, r, scenarios...)
		requireContains(t, report.Results[0].Explain(), want, "INVALID_TOPIC_EXCEPTION (17)")
	}
}

func TestExpectedFailures(t *testing.T) {
	const id = "fetch.waits"
	for name, tc := range map[string]struct {
		line       string
		run        func(*scenario.T)
		unexpected bool
		rewritten  string
	}{
		"a failure that is not listed":    {"", fails, true, id + " failed\n"},
		"a listed failure":                {id + " failed # our issue 7", fails, false, id + " failed # our issue 7\n"},
		"a listed failure that passes":    {id + " failed", passes, true, ""},
		"a listed detail that now fails":  {id + " differs", fails, true, id + " failed\n"},
		"the listed text":                 {id + " failed got 1, want", fails, false, id + " failed got 1, want\n"},
		"another text":                    {id + " failed got 2, want", fails, true, id + " failed\n"},
		"a listed failure that's skipped": {id + " failed", func(t *scenario.T) { t.Skipf("not here") }, false, id + " failed\n"},
	} {
		t.Run(name, func(t *testing.T) {
			r := new(stubBroker).runner()
			var err error
			if r.Expected, err = ReadExpectedFailures(writeTemp(t, "# A comment.\n"+tc.line+"\n")); err != nil {
				t.Fatal(err)
			}
			report, _ := runInBubble(t, r, core(id, tc.run), core("z.passes", passes))
			var file, junit strings.Builder
			report.WriteExpectedFailures(&file)
			report.WriteJUnit(&junit)
			_, entries, _ := strings.Cut(file.String(), "\n")
			if report.HasUnexpected() != tc.unexpected || strings.Contains(junit.String(), "<failure") != tc.unexpected || entries != tc.rewritten {
				t.Errorf("unexpected: %v, new entries: %q\n%s", report.HasUnexpected(), entries, junit.String())
			}
		})
	}
	for _, text := range []string{"no.such.scenario failed", id, id + " passed", id + " failed\n" + id + " failed"} {
		if _, err := ReadExpectedFailures(writeTemp(t, text)); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

func TestJSONAndJUnit(t *testing.T) {
	report, _ := runInBubble(t, new(stubBroker).runner(), everyOutcome...)
	var b bytes.Buffer
	report.WriteJSON(&b)
	again, err := ReadReport(writeTemp(t, b.String()))
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(report.Summary(""), again.Summary("")); diff != "" || len(Diff(report, again)) > 0 {
		t.Error(diff, Diff(report, again))
	}
	again.Results[0].Outcome = Crashed
	if diff := cmp.Diff([]string{"a.differs: differs, then crashed"}, Diff(report, again)); diff != "" {
		t.Error(diff)
	}
	b.Reset()
	report.WriteJUnit(&b)
	var suite junitSuite
	if err := xml.Unmarshal(b.Bytes(), &suite); err != nil {
		t.Fatal(err)
	}
	if suite.Tests != 13 || len(suite.Cases) != 13 || suite.Failures != 6 || suite.Skipped != 3 {
		t.Errorf("JUnit has %d tests, %d failures, %d skipped", suite.Tests, suite.Failures, suite.Skipped)
	}
}

func TestMarkdown(t *testing.T) {
	ours, _ := runInBubble(t, new(stubBroker).runner(), everyOutcome...)
	theirs := &Report{Broker: Broker{Name: "Other", Version: "1.0"}, EndedEarly: "lost", Results: []Result{{ID: "b.x", Area: "b", Outcome: NotOffered}}}
	var b strings.Builder
	if err := WriteMarkdown(&b, ours, theirs); err != nil {
		t.Fatal(err)
	}
	requireContains(t, b.String(), "| stub:1 | Other 1.0 |", "| details | 0 % (0 of 2) | – |", "| b | 100 % (1 of 1) | not offered |", "INCOMPLETE: lost")
}

func TestOnlyAFullScoreIs100(t *testing.T) {
	if got := (Score{999, 1000}).String(); got != "99 % (999 of 1000)" {
		t.Error(got)
	}
}

func TestUncoveredDifferenceIsNamed(t *testing.T) {
	r := new(stubBroker).runner()
	r.Expected = ExpectedFailures{"a.two": {Outcome: Failed, Text: "want 7"}}
	report, _ := runInBubble(t, r, core("a.two", func(t *scenario.T) { differs(t); fails(t) }))
	res := report.Results[0]
	requireContains(t, strings.Join(strings.Fields(res.Explain()), " "),
		"got 1, want 7 request", `"Kafka's" NOT COVERED this difference lacks the listed text "want 7"`)
	requireContains(t, res.Verdict(), `failed, without the listed text "want 7": error message`)
}

func TestRunThatTestsNothingFails(t *testing.T) {
	r := new(stubBroker).runner()
	r.Skip = []string{"a"}
	report, _ := runInBubble(t, r, core("a.skipped", passes), core("b.no-api", func(t *scenario.T) { t.RequireAPIs(kmsg.Fetch) }))
	if !report.HasUnexpected() {
		t.Error("the run would pass a build")
	}
	requireContains(t, strings.Join(report.Warnings(), ""), "NOTHING TESTED")
}

func TestTimeoutShowsTheLastValue(t *testing.T) {
	report, _ := runInBubble(t, new(stubBroker).runner(), core("a.waits", func(t *scenario.T) {
		scenario.WaitUntilEqual(t, "a config", func() string { return "old" }, "new")
	}))
	requireContains(t, report.Results[0].Why, `timed out waiting for a config: got "old", want "new"`)
}
