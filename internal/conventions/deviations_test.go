package conventions

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	// deviationRow matches a row of docs/reference/deviations.md: its id, then three more cells.
	deviationRow = regexp.MustCompile("(?m)^\\| `([a-z0-9-]+)` \\|(?:[^|\n]*[^|\\s][^|\n]*\\|){3}$")
	// deviationUse matches a place where Go code refers to a row of docs/reference/deviations.md, and captures
	// the id of the row.
	deviationUse = regexp.MustCompile(`(?:deviations\.md#|\.ReportKnownDeviation\("|deviations \+ ")([a-z0-9-]+)`)
)

// findCaptures returns the first capture group of each match of pattern in text.
func findCaptures(pattern *regexp.Regexp, text string) []string {
	var found []string
	for _, match := range pattern.FindAllStringSubmatch(text, -1) {
		found = append(found, match[1])
	}
	return found
}

// TestDeviations checks that each row of docs/reference/deviations.md is complete and has a unique id. It also
// checks that each id that Go code refers to has a row.
func TestDeviations(t *testing.T) {
	page, err := os.ReadFile("docs/reference/deviations.md")
	if err != nil {
		t.Fatal(err)
	}
	rows := findCaptures(deviationRow, string(page))
	if all := strings.Count(string(page), "\n| `"); all != len(rows) || all == 0 {
		t.Errorf("%d of %d rows have an id, both behaviours and a reason", len(rows), all)
	}
	slices.Sort(rows)
	if unique := slices.Compact(slices.Clone(rows)); len(unique) != len(rows) {
		t.Errorf("an id is used twice: %q", rows)
	}
	used := 0
	err = filepath.WalkDir(".", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && path != "." && (strings.HasPrefix(d.Name(), ".") || d.Name() == "node_modules" || d.Name() == "bin") {
			return filepath.SkipDir
		}
		if filepath.Ext(path) != ".go" {
			return nil
		}
		code, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		for _, id := range findCaptures(deviationUse, string(code)) {
			used++
			if !slices.Contains(rows, id) {
				t.Errorf("%s refers to %q, which is no row of docs/reference/deviations.md", path, id)
			}
		}
		return nil
	})
	if err != nil || used == 0 {
		t.Errorf("%d references found: %v", used, err)
	}
}
