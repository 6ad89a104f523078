package main

import (
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/compat/clients/script"
)

func newClientResults(kind string, results ...[]script.Result) ClientResults {
	return ClientResults{Name: "c", Version: "1", Kind: kind, Results: results}
}

// TestRed checks that CountUnexpectedFailures counts a failure on the first broker only if the same
// script does not also fail on the reference broker.
func TestRed(t *testing.T) {
	ok := []script.Result{{Script: "s", OK: true}}
	failed := []script.Result{{Script: "s", Error: "e"}}
	left := []script.Result{{Script: "s", NotApplicable: "n"}}
	for name, tc := range map[string]struct {
		results [][]script.Result
		want    int
	}{
		"both pass":                      {[][]script.Result{ok, ok}, 0},
		"the first fails":                {[][]script.Result{failed, ok}, 1},
		"the last fails":                 {[][]script.Result{ok, failed}, 0},
		"both fail":                      {[][]script.Result{failed, failed}, 0},
		"neither applies":                {[][]script.Result{left, left}, 0},
		"the first did not run":          {[][]script.Result{nil, ok}, 1},
		"one broker, which fails":        {[][]script.Result{failed}, 1},
		"one broker, which passes":       {[][]script.Result{ok}, 0},
		"the first fails, other left it": {[][]script.Result{failed, left}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			r := ClientTestReport{Brokers: make([]TestedBroker, len(tc.results)), Clients: []ClientResults{newClientResults(general, tc.results...)}}
			if got := r.CountUnexpectedFailures(); got != tc.want {
				t.Errorf("%d are red, want %d", got, tc.want)
			}
		})
	}
}

// TestMarkdown checks that the Markdown page shows the brokers, clients, results and notes of the
// report.
func TestMarkdown(t *testing.T) {
	r := ClientTestReport{
		Brokers: []TestedBroker{{"A", "1"}, {"B", "2"}},
		Clients: []ClientResults{
			newClientResults(general,
				[]script.Result{{Script: "s", OK: true, Without: []string{"zstd"}}, {Script: "t", Error: "why\nso"}},
				[]script.Result{{Script: "s", OK: true}, {Script: "t", OK: true}}),
			{Name: "d", Version: "2", Kind: general, NotHad: "no reason"},
		},
	}
	page := r.Markdown()
	for _, want := range []string{
		"with A 1 / B 2", "| client | version | s | t |", "| c | 1 | ok / ok | **failed** / ok |",
		"| d | 2 | not installed | not installed |", "- c, t, with A: why so", "- d: no reason", "- c, s, without: zstd",
	} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %q:\n%s", want, page)
		}
	}
}

// TestRead checks that readScriptResults accepts JSON result lines and empty lines, and rejects other
// lines.
func TestRead(t *testing.T) {
	got, err := readScriptResults(strings.NewReader(`{"script":"s","ok":true,"seconds":1}` + "\n\n" + `{"script":"t","error":"e"}`))
	if err != nil || len(got) != 2 || !got[0].OK || got[1].Error != "e" {
		t.Errorf("read %v, %v", got, err)
	}
	for _, line := range []string{"panic: x", "{}"} {
		if _, err := readScriptResults(strings.NewReader(line)); err == nil {
			t.Errorf("%q was taken for a result", line)
		}
	}
}
