package conventions

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// casesPage is the document that lists known bugs of other brokers, called cases. For each case it
// names the tests that show that Moldau does not have the bug.
const casesPage = "docs/evidence/cases.md"

// caseAreas maps the prefix of a case id, such as P in P01, to the highest number with that prefix.
// Cases have only odd numbers.
var caseAreas = map[string]int{"P": 19, "F": 23, "G": 23, "T": 21, "A": 25, "S": 19, "ST": 15, "C": 13, "O": 19}

var (
	caseRow    = regexp.MustCompile(`(?m)^\| ([A-Z]+\d\d) \|(.*)\|(.*)\|(.*)\|(.*)\|$`)
	scenarioID = regexp.MustCompile(`\{ID: "([a-z0-9.-]+)"`)
	goTest     = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz|Benchmark)\w+)\(`)
)

// bugCaseRow is a row of the table in casesPage: the id of a case, a remark, and the names of the
// tests that cover the case.
type bugCaseRow struct {
	id, remark string
	names      []string
}

// parseBugCaseRows parses the rows of the table of cases from the text of a Markdown page.
func parseBugCaseRows(text string) (rows []bugCaseRow) {
	for _, m := range caseRow.FindAllStringSubmatch(text, -1) {
		rows = append(rows, bugCaseRow{id: m[1], remark: strings.TrimSpace(m[5]), names: findCaptures(quoted, m[4])})
	}
	return rows
}

// scenarioIDs returns the ids of the compatibility scenarios. It reads their source files, because they are in
// another module.
func scenarioIDs(t *testing.T, root string) (ids []string) {
	t.Helper()
	for _, path := range glob(t, root, "compat/scenarios/*/*.go") {
		ids = append(ids, findCaptures(scenarioID, readFile(t, path))...)
	}
	return ids
}

func glob(t *testing.T, root, pattern string) []string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(root, filepath.FromSlash(pattern)))
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.FromSlash(path))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// checkBugCaseTable compares a table of cases with the tests, scripts and scenarios below root. It returns a
// message for each mismatch.
func checkBugCaseTable(t *testing.T, root, table string) (wrong []string) {
	t.Helper()
	complain := func(format string, args ...any) { wrong = append(wrong, fmt.Sprintf(format, args...)) }
	missing := map[string]bool{}
	for area, last := range caseAreas {
		for n := 1; n <= last; n += 2 {
			missing[fmt.Sprintf("%s%02d", area, n)] = true
		}
	}
	scenarios := scenarioIDs(t, root)
	for _, row := range parseBugCaseRows(table) {
		if !missing[row.id] {
			complain("%s is in the table twice, or is no case", row.id)
		}
		delete(missing, row.id)
		if len(row.names) == 0 && !strings.Contains(row.remark, "Does not apply") {
			complain("%s has no test", row.id)
		}
		for _, name := range row.names {
			folder, test, isTest := strings.Cut(name, " ")
			switch {
			case isTest:
				if !slices.Contains(testNamesIn(t, root, folder), test) {
					complain("%s: there is no %s in %s", row.id, test, folder)
				}
			case strings.Contains(name, "/"):
				if text, err := os.ReadFile(filepath.Join(root, filepath.FromSlash(name))); err != nil || !strings.Contains(string(text), row.id) {
					complain("%s: there is no %s that names it", row.id, name)
				}
			case !slices.Contains(scenarios, name):
				complain("%s: there is no scenario %s", row.id, name)
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(missing)) {
		complain("%s is not in the table", id)
	}
	return wrong
}

// testNamesIn returns the names of the tests, fuzz tests and benchmarks in one folder.
func testNamesIn(t *testing.T, root, folder string) (names []string) {
	t.Helper()
	for _, path := range glob(t, root, folder+"/*_test.go") {
		names = append(names, findCaptures(goTest, readFile(t, path))...)
	}
	return names
}

// TestCasesAreTested checks that casesPage lists every case, and that the tests, scripts and
// scenarios that it names exist.
func TestCasesAreTested(t *testing.T) {
	enterRoot(t)
	for _, w := range checkBugCaseTable(t, ".", readFile(t, casesPage)) {
		t.Errorf("%s: %s", casesPage, w)
	}
}

// TestBucketPageNamesTests checks that the tests on the page about tiered storage and the backup exist.
func TestBucketPageNamesTests(t *testing.T) {
	enterRoot(t)
	named := regexp.MustCompile("`(?:(\\S+) )?((?:Test|Benchmark)\\w+)`")
	for _, m := range named.FindAllStringSubmatch(readFile(t, "docs/evidence/bucket.md"), -1) {
		if folder := cmp.Or(m[1], "broker/internal/tests/tieredtest"); !slices.Contains(testNamesIn(t, ".", folder), m[2]) {
			t.Errorf("there is no %s in %s", m[2], folder)
		}
	}
}

// TestWrongCases checks that checkBugCaseTable reports each kind of mistake in a table of cases. It uses a
// fake repository with one test, one script and one scenario.
func TestWrongCases(t *testing.T) {
	enterRoot(t)
	root := t.TempDir()
	writeFile(t, root, "broker/x_test.go", "package broker\n\nfunc TestX(t *testing.T) {}\n")
	writeFile(t, root, "broker/testdata/x.script", "# P03: it is so.\n")
	writeFile(t, root, "compat/scenarios/x/x.go", "\t{ID: \"x.y\", Run: x},\n")
	var rest strings.Builder
	for area, last := range caseAreas {
		for n := 1; n <= last; n += 2 {
			if id := fmt.Sprintf("%s%02d", area, n); id != "P01" && id != "P03" && id != "P05" {
				fmt.Fprintf(&rest, "| %s | a | b | - | Does not apply. |\n", id)
			}
		}
	}
	sound := [3]string{"| P01 | a | b | `broker TestX` | |\n", "| P03 | a | b | `broker/testdata/x.script` | |\n", "| P05 | a | b | `x.y`<br>`broker TestX` | |\n"}
	for name, tc := range map[string]struct {
		row  int
		text string
		want string // Part of the expected message, or empty if the table is correct.
	}{
		"nothing":                  {0, sound[0], ""},
		"a test that is gone":      {0, "| P01 | a | b | `broker TestGone` | |\n", "P01: there is no TestGone in broker"},
		"a test of another folder": {0, "| P01 | a | b | `compat TestX` | |\n", "P01: there is no TestX in compat"},
		"no test":                  {0, "| P01 | a | b | - | |\n", "P01 has no test"},
		"a case that is left out":  {0, "", "P01 is not in the table"},
		"a case twice":             {0, sound[0] + sound[0], "P01 is in the table twice"},
		"no case":                  {0, sound[0] + "| P02 | a | b | `broker TestX` | |\n", "P02 is in the table twice, or is no case"},
		"a script that is gone":    {1, "| P03 | a | b | `broker/testdata/gone.script` | |\n", "P03: there is no broker/testdata/gone.script"},
		"a script of other cases":  {0, "| P01 | a | b | `broker/testdata/x.script` | |\n", "P01: there is no broker/testdata/x.script that names it"},
		"a scenario that is gone":  {0, "| P01 | a | b | `x.gone` | |\n", "P01: there is no scenario x.gone"},
	} {
		t.Run(name, func(t *testing.T) {
			rows := sound
			rows[tc.row] = tc.text
			got := strings.Join(checkBugCaseTable(t, root, strings.Join(rows[:], "")+rest.String()), "\n")
			if (tc.want == "") != (got == "") || !strings.Contains(got, tc.want) {
				t.Errorf("said %q, want %q", got, tc.want)
			}
		})
	}
}
