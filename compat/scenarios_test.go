package compat

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/compat/scenario"
)

var (
	validID     = regexp.MustCompile(`^[a-z]+(\.[a-z0-9-]+)+$`)
	validSource = regexp.MustCompile(`^(KIP-\d+|KAFKA-\d+|RFC \d+|CVE-\d+-\d+|[A-Z]\w+\.(java|scala))$`)
	// privateWords matches what only the authors of the suite understand, such as the number of a case.
	privateWords = regexp.MustCompile(`\b[A-Z]{1,2}\d\d\b|#\d|Moldau`)
)

// longestRule is the length in bytes above which a sentence is no longer clear at first reading.
const longestRule = 200

func TestScenariosExplainThemselves(t *testing.T) {
	seen := map[string]bool{}
	for _, s := range Scenarios() {
		switch {
		case !validID.MatchString(s.ID) || seen[s.ID]:
			t.Errorf("%s: the id is invalid or not unique", s.ID)
		case s.Level != scenario.Core && s.Level != scenario.Detail:
			t.Errorf("%s: set Level to say whether clients depend on the rule", s.ID)
		case !strings.HasSuffix(s.Rule, ".") || strings.Contains(s.Rule, ". ") || len(s.Rule) > longestRule:
			t.Errorf("%s: the rule must be one sentence of at most %d bytes: %q", s.ID, longestRule, s.Rule)
		case privateWords.MatchString(s.Rule):
			t.Errorf("%s: the rule has %q, which means nothing to the maker of another broker", s.ID, privateWords.FindString(s.Rule))
		case len(s.Sources) == 0 || slices.ContainsFunc(s.Sources, func(source string) bool { return !validSource.MatchString(source) }):
			t.Errorf("%s: the sources must be KIPs, issues or source files of Kafka, RFCs or CVEs: %q", s.ID, s.Sources)
		case s.Since != "" && !scenario.IsValidKafkaRelease(s.Since):
			t.Errorf("%s: %q is not a release", s.ID, s.Since)
		case s.Run == nil:
			t.Errorf("%s: there is nothing to run", s.ID)
		}
		seen[s.ID] = true
	}
}

// TestErrorTextsAreDetails checks that the wording of an error cannot fail a scenario: no Require function and no
// condition of a Fatalf reads such a text, except within CheckDetails.
func TestErrorTextsAreDetails(t *testing.T) {
	files, err := filepath.Glob("scenarios/*/*.go")
	if err != nil || len(files) == 0 {
		t.Fatal("no source files", err)
	}
	fset := token.NewFileSet()
	for _, name := range files {
		file, err := parser.ParseFile(fset, name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			var checked ast.Node
			switch n := n.(type) {
			case *ast.CallExpr:
				if selects(n.Fun, "CheckDetail") {
					return false
				}
				if selects(n.Fun, "Require") && !selects(n.Fun, "RequireEqualFields") { // It treats messages as details.
					checked = n
				}
			case *ast.IfStmt:
				if selects(n.Body, "Fatalf") {
					checked = n.Cond
				}
			}
			if checked != nil && (selects(checked, "ErrorMessage") || selects(checked, "StatusDetail")) {
				t.Errorf("%s: compare the text of an error with CheckErrorMessage", fset.Position(n.Pos()))
			}
			return true
		})
	}
}

// selects reports whether the code has a selector such as x.Name whose name begins with prefix.
func selects(code ast.Node, prefix string) bool {
	for n := range ast.Preorder(code) {
		if s, ok := n.(*ast.SelectorExpr); ok && strings.HasPrefix(s.Sel.Name, prefix) {
			return true
		}
	}
	return false
}

func TestSelect(t *testing.T) {
	for pattern, want := range map[string][]string{
		"groups.delete":  {"groups.delete"},
		"groups.delete.": {"groups.delete.all-fields", "groups.delete.offsets-gone"},
		"fetch.epoch":    {"fetch.epoch.diverging", "fetch.epoch.fencing"},
		"fetch.epo":      nil,
	} {
		selected, err := Select(Scenarios(), pattern)
		var got []string
		for _, s := range selected {
			got = append(got, s.ID)
		}
		if !slices.Equal(got, want) || (err != nil) != (want == nil) {
			t.Errorf("%s selects %v, with the error %v", pattern, got, err)
		}
	}
}

// TestMoldausFailuresAreDocumented checks that each expected failure of Moldau is a documented deviation.
func TestMoldausFailuresAreDocumented(t *testing.T) {
	expected, err := ReadExpectedFailures("moldau-expected-failures.txt")
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile("../docs/reference/deviations.md")
	if err != nil {
		t.Skip("this copy of the module has no documentation:", err)
	}
	for id, e := range expected {
		if row, _, _ := strings.Cut(e.Comment, ":"); e.Text == "" || !strings.Contains(string(page), "`"+row+"`") {
			t.Errorf("%s: want the text of the failure, and a comment that begins with the id of a deviation", id)
		}
	}
}
