// Program judge checks the results of running a Kafka client library's own test suite against a
// broker.
//
// It reads the output of "go test -json" and compares it with two lists in the working directory.
// Every test in tests.allow must pass. Every skipped test must be in tests.excluded, with a reason.
// The script "run" of each suite (compat/franz-go, compat/confluent-kafka-go, compat/segmentio)
// starts this program.
package main

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
)

func main() {
	suite := flag.String("suite", "", "the name of the suite, for messages")
	all := flag.Bool("all", false, "the broker has every feature: what tests.excluded names must pass too")
	excluded := flag.Bool("excluded", false, "only what the control is said to fail ran, on the control: nothing of it may pass")
	leftOut := flag.String("left-out", "", "a test of tests.allow that was not run on purpose")
	flag.Parse()
	rules := findUnexpectedResults
	if *excluded {
		rules = checkExcludedTestsFailOnKafka
	}
	if err := run(os.Stdin, os.Stdout, *all, *leftOut, rules); err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", *suite, err)
		os.Exit(1)
	}
}

func run(stream io.Reader, out io.Writer, all bool, leftOut string, judge testResultChecker) error {
	allow, err := readTestList("tests.allow")
	if err != nil {
		return err
	}
	delete(allow, leftOut)
	excluded, err := readTestList("tests.excluded")
	if err != nil {
		return err
	}
	results, err := readTestResults(stream)
	if err != nil {
		return err
	}
	wrong := judge(results, allow, excluded, all)
	for _, name := range slices.Sorted(maps.Keys(results)) {
		if !strings.Contains(name, "/") {
			fmt.Fprintf(out, "%-4s %7.2fs %s\n", results[name].action, results[name].seconds, name)
		}
	}
	if len(wrong) > 0 {
		printFailedTestOutput(out, results)
	}
	for _, w := range wrong {
		fmt.Fprintln(out, "WRONG:", w)
	}
	if len(wrong) > 0 {
		return fmt.Errorf("%d of the suite's rules are broken", len(wrong))
	}
	return nil
}

// printFailedTestOutput prints the last output lines of each test that failed or never finished.
func printFailedTestOutput(out io.Writer, results map[string]testResult) {
	for _, name := range slices.Sorted(maps.Keys(results)) {
		if r := results[name]; r.action == "fail" || r.action == "run" {
			fmt.Fprintf(out, "last output of %s:\n", name)
			for _, line := range r.lastLines {
				fmt.Fprintf(out, "\t%s\n", line)
			}
		}
	}
}

// maxOutputLines is the number of output lines that are kept for each test.
const maxOutputLines = 40

// testResult is the result of a test or subtest.
type testResult struct {
	action    string // "pass", "fail" or "skip"; "run" if the test never finished.
	seconds   float64
	lastLines []string
}

// readTestResults reads results from the output of "go test -json".
func readTestResults(stream io.Reader) (map[string]testResult, error) {
	results := map[string]testResult{}
	in := bufio.NewScanner(stream)
	in.Buffer(nil, 16<<20)
	for in.Scan() {
		var event struct {
			Action, Test, Output string
			Elapsed              float64
		}
		if err := json.Unmarshal(in.Bytes(), &event); err != nil {
			return nil, fmt.Errorf("not the output of go test -json: %w: %s", err, in.Bytes())
		}
		if event.Test == "" {
			continue
		}
		r, known := results[event.Test]
		switch event.Action {
		case "run", "pass", "fail", "skip":
			results[event.Test] = testResult{event.Action, event.Elapsed, r.lastLines}
		case "output":
			if known {
				lines := r.lastLines[max(len(r.lastLines)+1-maxOutputLines, 0):]
				results[event.Test] = testResult{r.action, r.seconds, append(lines, strings.TrimSuffix(event.Output, "\n"))}
			}
		}
	}
	return results, in.Err()
}

// testResultChecker is a function that checks test results and returns a message for each violation.
type testResultChecker func(results map[string]testResult, allow, excluded map[string]string, all bool) []string

// checkExcludedTestsFailOnKafka checks the results of a run against Apache Kafka. In tests.excluded,
// the reason "control" marks the tests that are expected to fail on Kafka too. The function returns a
// message for each such test that passed or did not run.
func checkExcludedTestsFailOnKafka(results map[string]testResult, _, excluded map[string]string, _ bool) []string {
	var wrong []string
	for name, reason := range excluded {
		if reason != "control" {
			continue
		}
		if r, ok := results[name]; !ok {
			wrong = append(wrong, name+": did not run")
		} else if r.action == "pass" {
			wrong = append(wrong, name+": passes on the control, and is excluded")
		}
	}
	slices.Sort(wrong)
	return wrong
}

// findUnexpectedResults returns a message for each test that:
//   - failed or never finished,
//   - was skipped but is not in tests.excluded, or
//   - is in tests.allow but was skipped or did not run.
//
// Set "all" if the broker has every feature. Then most tests in tests.excluded must run too (see
// mustRunOnFullFeaturedBroker).
func findUnexpectedResults(results map[string]testResult, allow, excluded map[string]string, all bool) []string {
	var wrong []string
	for name, r := range results {
		_, listed := excluded[name]
		switch {
		case r.action == "fail" || r.action == "run":
			wrong = append(wrong, fmt.Sprintf("%s: %s", name, r.action))
		case r.action == "skip" && !listed:
			wrong = append(wrong, name+": skipped without a reason in tests.excluded")
		case r.action == "skip" && all && mustRunOnFullFeaturedBroker(name, excluded):
			wrong = append(wrong, name+": skipped by a broker that has every feature")
		}
	}
	for name := range allow {
		if r, ok := results[name]; !ok {
			wrong = append(wrong, name+": did not run")
		} else if r.action == "skip" {
			wrong = append(wrong, name+": skipped, and stands in tests.allow")
		}
	}
	if all {
		for name := range excluded {
			if _, ok := results[name]; !ok && mustRunOnFullFeaturedBroker(name, excluded) {
				wrong = append(wrong, name+": did not run")
			}
		}
	}
	slices.Sort(wrong)
	return wrong
}

// mustRunOnFullFeaturedBroker reports whether a test on the exclusion list must still run when the broker
// supports every feature. It returns false for subtests, because the test suite may skip them
// regardless of the broker's features.
func mustRunOnFullFeaturedBroker(name string, excluded map[string]string) bool {
	return !strings.Contains(name, "/") && !slices.Contains([]string{"sasl", "control"}, excluded[name])
}

// reasons lists the valid reasons for excluding a test. Most reasons name a feature that the tested
// broker lacks. Three reasons have a different meaning:
//   - "control": Apache Kafka fails the test too.
//   - "suite": the test suite itself skips the test.
//   - "race": the result depends on timing.
var reasons = []string{
	"share-groups", "sasl", "acls", "scram", "quotas", "several-brokers",
	"control", "suite", "race",
}

// readTestList reads a file with one test name per line. In the list of excluded tests, a reason
// follows each name. Empty lines and lines that start with # are skipped.
func readTestList(path string) (map[string]string, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	list := map[string]string{}
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		switch {
		case len(fields) == 0 || strings.HasPrefix(fields[0], "#"):
		case len(fields) == 1:
			list[fields[0]] = ""
		case len(fields) == 2 && slices.Contains(reasons, fields[1]):
			list[fields[0]] = fields[1]
		default:
			return nil, fmt.Errorf("%s: %q: want a test, and for an exclusion one of %v", path, strings.TrimSpace(line), reasons)
		}
	}
	return list, nil
}
