package conventions

import (
	"path"
	"regexp"
	"testing"
)

// TestRowsComeFromTheCheckedReader checks that tables and the export neither build a Fetch request nor use a consumer.
// Both would bypass the checks for a rewritten history.
func TestRowsComeFromTheCheckedReader(t *testing.T) {
	enterRoot(t)
	ownFetch, seen := regexp.MustCompile(`\bkmsg\.(New(Ptr)?)?FetchRe\w+|\bkgo\.Consume\w+`), map[string]bool{}
	const reader, tables, export = "internal/checkedread", "plugin/tables", "cmd/moldau/internal/export"
	for _, f := range scanGoFiles(t, ".") {
		dir := path.Dir(f.path)
		if f.isTest() || !isWithin(dir, reader, tables, export) {
			continue
		}
		switch found := ownFetch.FindString(readFile(t, f.path)); {
		case dir == reader:
			seen[dir] = seen[dir] || found != ""
		case found != "":
			t.Errorf("%s uses %s; read through %s instead", f.path, found, reader)
		default:
			seen[dir] = true
		}
	}
	if !seen[reader] || !seen[tables] || !seen[export] {
		t.Errorf("a folder has moved, or the pattern misses the reader's own request: %v", seen)
	}
}
