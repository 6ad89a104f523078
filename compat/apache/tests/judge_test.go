package main

import (
	"os"
	"strings"
	"testing"
)

func TestJudge(t *testing.T) {
	const pass, fail, excuse = "PASS\tC\tm\t1\t\t\n", "FAIL\tC\tm\t1\twhy\tlogs\n", "C m deviation one-logger\n"
	for name, tc := range map[string]struct{ list, results, expected, wrong string }{
		"it passes":                  {"1 C m", pass, "", ""},
		"one of its runs fails":      {"1 C", fail + pass, "", "FAIL C m: why logs"},
		"that is expected":           {"1 C", fail + pass, excuse, ""},
		"it passes against the list": {"1 C", pass, excuse, "C m passes; remove it from expected.txt"},
		"nothing excuses a panic":    {"1 C", "PANIC\tC\tm\t1\twhy\tlogs\n", excuse, "PANIC C m: why logs"},
		"a method is misspelled":     {"1 C m n", pass, "", "C n has not run"},
		"a setting is no method":     {"1 C a=b -n", pass, "", ""},
		"a class is skipped":         {"1 C", "SKIP\tC\tm\t1\t\t\n", "", "no test of C has run"},
	} {
		if _, wrong := judge(tc.list, tc.results, tc.expected); strings.Join(wrong, "|") != tc.wrong {
			t.Errorf("%s: got %q, want %q", name, wrong, tc.wrong)
		}
	}
}

func TestEveryExpectedFailureHasAReason(t *testing.T) {
	read := func(path string) string {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	deviations := read("../../../docs/reference/deviations.md")
	for _, row := range rows(read("expected.txt")) {
		if len(row) < 4 || row[2] != "internals" && (row[2] != "deviation" || !strings.Contains(deviations, "\n| `"+row[3]+"` |")) {
			t.Errorf("%v names neither a row of deviations.md nor internals", row)
		}
	}
}
