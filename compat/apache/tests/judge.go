// Command tests judges a run of Apache Kafka's own tests. The script "run" starts it with the directory that
// has the files "list" and "results.tsv". README.md describes the check.
package main

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

func main() {
	control := flag.Bool("control", false, "the tests ran on Apache Kafka, so no failure is expected")
	flag.Parse()
	read := func(path string) string {
		text, err := os.ReadFile(path)
		if err != nil {
			fmt.Fprintln(os.Stderr, "apache-tests: no test has run:", err)
			os.Exit(1)
		}
		return string(text)
	}
	expected := read("expected.txt")
	if *control {
		expected = ""
	}
	summary, wrong := judge(read(filepath.Join(flag.Arg(0), "list")), read(filepath.Join(flag.Arg(0), "results.tsv")), expected)
	for _, line := range wrong {
		fmt.Fprintln(os.Stdout, "WRONG:", line)
	}
	if fmt.Fprintln(os.Stdout, "apache-tests:", summary); len(wrong) > 0 {
		os.Exit(1)
	}
}

// test is a method of a class. It runs several times if it has parameters.
type test struct{ class, method string }

func (t test) String() string { return t.class + " " + t.method }

// rows returns the words of each line that is not empty and no comment.
func rows(text string) (all [][]string) {
	for line := range strings.Lines(text) {
		if words := strings.Fields(line); len(words) > 0 && !strings.HasPrefix(line, "#") {
			all = append(all, words)
		}
	}
	return all
}

// judge compares the results with the list of tests and with expected.txt.
func judge(list, results, expected string) (summary string, wrong []string) {
	excuse := map[test]string{} // "deviation" or "internals".
	for _, row := range rows(expected) {
		excuse[test{row[0], row[1]}] = row[2]
	}
	failed, counts := map[test]bool{}, map[string]int{} // failed has every test that ran.
	for line := range strings.Lines(results) {
		// The columns are status, class, method, milliseconds, reason and the directory of the logs.
		f := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		status, t := f[0], test{f[1], f[2]}
		if status != "SKIP" {
			failed[t] = failed[t] || status != "PASS"
		}
		switch {
		case status == "PASS", status == "SKIP":
			counts[status]++
		case excuse[t] != "" && status != "PANIC":
			counts["expected ("+excuse[t]+")"]++
		default:
			counts["WRONG"]++
			wrong = append(wrong, fmt.Sprintf("%s %v: %s %s", status, t, f[4], f[5]))
		}
	}
	classes := map[string]bool{}
	for t, hasFailed := range failed {
		if classes[t.class] = true; excuse[t] != "" && !hasFailed {
			wrong = append(wrong, fmt.Sprintf("%v passes; remove it from expected.txt", t))
		}
	}
	for _, row := range rows(list) {
		row = slices.DeleteFunc(row, func(word string) bool { return strings.ContainsAny(word, "=-") }) // No tests.
		if len(row) == 2 && !classes[row[1]] {
			wrong = append(wrong, "no test of "+row[1]+" has run")
		}
		for _, method := range row[2:] {
			if _, ran := failed[test{row[1], method}]; !ran {
				wrong = append(wrong, fmt.Sprintf("%v has not run", test{row[1], method}))
			}
		}
	}
	var parts []string
	for _, status := range slices.Sorted(maps.Keys(counts)) {
		parts = append(parts, fmt.Sprint(counts[status], " ", status))
	}
	slices.Sort(wrong)
	return strings.Join(parts, ", "), wrong
}
