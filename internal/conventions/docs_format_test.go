package conventions

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestFormatPagesShowTheGoldenFiles checks that each page in docs/internals/format shows the current content of
// the golden files that it links to, and has a section about crashes. Every golden file must appear
// on a page. The explanations in the files are checked elsewhere, by TestFormatPage in the packages
// that decode them.
func TestFormatPagesShowTheGoldenFiles(t *testing.T) {
	enterRoot(t)
	pages, err := filepath.Glob("docs/internals/format/*.md")
	if err != nil || len(pages) == 0 {
		t.Fatal("no pages", err)
	}
	golden, err := filepath.Glob("docs/internals/format/golden/*.hex")
	if err != nil || len(golden) == 0 {
		t.Fatal("no golden files", err)
	}
	var shown []string
	for _, page := range pages {
		text := readFile(t, page)
		if !strings.Contains(text, "\n## After a crash\n") {
			t.Errorf("%s has no section 'After a crash'", page)
		}
		for _, m := range link.FindAllStringSubmatch(text, -1) {
			if !strings.HasPrefix(m[1], "golden/") {
				continue
			}
			name := filepath.Join("docs", "internals", "format", filepath.FromSlash(m[1]))
			bytes := readFile(t, name)
			shown = append(shown, name)
			if !strings.Contains(text, "\n```\n"+bytes+"```\n") {
				t.Errorf("%s does not show the current content of %s", page, name)
			}
		}
	}
	for _, name := range golden {
		if !slices.Contains(shown, name) {
			t.Errorf("%s is shown on no page", name)
		}
	}
}
