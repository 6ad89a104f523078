package main

import (
	"slices"
	"strings"
	"testing"
)

// TestJudge checks which results in the output of "go test -json" are reported as unexpected.
func TestJudge(t *testing.T) {
	allow := map[string]string{"TestA": ""}
	excluded := map[string]string{"TestShare": "share-groups", "TestA/share": "share-groups", "TestScram": "sasl"}
	for name, tc := range map[string]struct {
		stream string
		all    bool
		want   []string
	}{
		"everything allowed passed":   {"pass TestA", false, nil},
		"a failure":                   {"fail TestA", false, []string{"TestA: fail"}},
		"a test that never ended":     {"run TestA", false, []string{"TestA: run"}},
		"a test that did not run":     {"", false, []string{"TestA: did not run"}},
		"a skip of an allowed test":   {"skip TestA", false, []string{"TestA: skipped without a reason in tests.excluded", "TestA: skipped, and stands in tests.allow"}},
		"an excluded part is skipped": {"pass TestA,skip TestA/share", false, nil},
		"another part is skipped":     {"pass TestA,skip TestA/x", false, []string{"TestA/x: skipped without a reason in tests.excluded"}},
		"all features, all passed":    {"pass TestA,pass TestShare,skip TestScram", true, nil},
		"all features, one missing":   {"pass TestA", true, []string{"TestShare: did not run"}},
		"all features, one skipped":   {"pass TestA,skip TestShare", true, []string{"TestShare: skipped by a broker that has every feature"}},
	} {
		t.Run(name, func(t *testing.T) {
			var stream strings.Builder
			for event := range strings.SplitSeq(tc.stream, ",") {
				if action, test, ok := strings.Cut(event, " "); ok {
					stream.WriteString(`{"Action":"run","Test":"` + test + "\"}\n")
					stream.WriteString(`{"Action":"` + action + `","Test":"` + test + `","Elapsed":1}` + "\n")
				}
			}
			results, err := readTestResults(strings.NewReader(stream.String()))
			if err != nil {
				t.Fatal(err)
			}
			if got := findUnexpectedResults(results, allow, excluded, tc.all); !slices.Equal(got, tc.want) {
				t.Errorf("wrong %q, want %q", got, tc.want)
			}
		})
	}
}

// TestJudgeExcluded checks the tests that are excluded with the reason "control", which means that
// they also fail on Apache Kafka. Such a test must be reported if it passes on Kafka or does not run
// there.
func TestJudgeExcluded(t *testing.T) {
	excluded := map[string]string{"TestA": "control", "TestB/part": "control", "TestC": "sasl"}
	for name, tc := range map[string]struct {
		results map[string]testResult
		want    []string
	}{
		"none passes":     {map[string]testResult{"TestA": {action: "fail"}, "TestB/part": {action: "run"}}, nil},
		"one passes":      {map[string]testResult{"TestA": {action: "skip"}, "TestB/part": {action: "pass"}}, []string{"TestB/part: passes on the control, and is excluded"}},
		"one did not run": {map[string]testResult{"TestB/part": {action: "fail"}}, []string{"TestA: did not run"}},
	} {
		t.Run(name, func(t *testing.T) {
			if got := checkExcludedTestsFailOnKafka(tc.results, nil, excluded, false); !slices.Equal(got, tc.want) {
				t.Errorf("wrong %q, want %q", got, tc.want)
			}
		})
	}
}

func TestLastOutputOfFailedTestsIsPrinted(t *testing.T) {
	event := func(action, test, line string) string {
		return `{"Action":"` + action + `","Test":"` + test + `","Output":"` + line + `\n"}` + "\n"
	}
	results, err := readTestResults(strings.NewReader(
		event("run", "TestFails", "") + event("output", "TestFails", "early") +
			strings.Repeat(event("output", "TestFails", "late"), maxOutputLines) + event("fail", "TestFails", "") +
			event("run", "TestHangs", "") + event("output", "TestHangs", "waiting") +
			event("run", "TestPasses", "") + event("output", "TestPasses", "fine") + event("pass", "TestPasses", "")))
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	printFailedTestOutput(&out, results)
	want := "last output of TestFails:\n" + strings.Repeat("\tlate\n", maxOutputLines) + "last output of TestHangs:\n\twaiting\n"
	if out.String() != want {
		t.Errorf("printed %q, want %q", out.String(), want)
	}
}
