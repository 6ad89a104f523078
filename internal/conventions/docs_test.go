package conventions

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	// quoted matches a Markdown code span. link matches a Markdown link and captures its target.
	quoted = regexp.MustCompile("`([^`\n]+)`")
	link   = regexp.MustCompile(`\]\(([^)#\s]+)(?:#[^)]*)?\)`)
	// pathLike matches the text of a code span that looks like the path of a file or folder.
	pathLike = regexp.MustCompile(`^(\.ci/|[a-z0-9_-]+/)*[A-Za-z0-9_.-]+(\.go|\.md|\.xml|\.yml)$|^(\.ci/)?[a-z0-9_-]+(/[a-z0-9_.-]+)+/?$`)
)

// findMissingPaths returns the paths that a document names but that do not exist below root. It checks the
// targets of links, which are relative to dir, the folder of the document. It also checks code spans
// that look like paths, which are relative to root.
func findMissingPaths(root, dir, text string) []string {
	exists := func(name string) bool {
		if isWithin(name, "bin") {
			return false // A build creates bin, so a fresh checkout does not have it.
		}
		_, err := os.Stat(filepath.Join(root, filepath.FromSlash(name)))
		return err == nil
	}
	var found []string
	for _, m := range link.FindAllStringSubmatch(text, -1) {
		if target := m[1]; !strings.Contains(target, "://") && !exists(path.Join(dir, target)) {
			found = append(found, target)
		}
	}
	for _, m := range quoted.FindAllStringSubmatch(text, -1) {
		if pathLike.MatchString(m[1]) && !isExternalImport(m[1]) && !exists(m[1]) {
			found = append(found, m[1])
		}
	}
	return slices.Compact(found)
}

// isExternalImport reports whether a code span is an import path of another module or of the standard library.
// Such a path looks like a path in this repository, but must not be checked as one.
func isExternalImport(span string) bool {
	first, _, nested := strings.Cut(span, "/")
	return nested && strings.Contains(first, ".") && first != ".ci" ||
		slices.Contains([]string{"testing", "net", "math", "log", "sync"}, first)
}

// documentPaths returns the pages that TestDocumentsNameWhatExists checks.
func documentPaths(t *testing.T, root string) []string {
	t.Helper()
	names := []string{"README.md", "CONTRIBUTING.md"}
	for _, pattern := range []string{"docs/*.md", "docs/guide/*.md", "docs/reference/*.md", "docs/internals/*.md", "docs/internals/*/*.md"} {
		found, err := filepath.Glob(filepath.Join(root, filepath.FromSlash(pattern)))
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range found {
			rel, err := filepath.Rel(root, name)
			if err != nil {
				t.Fatal(err)
			}
			names = append(names, filepath.ToSlash(rel))
		}
	}
	return names
}

// TestDocumentsNameWhatExists fails if a document names a file that was renamed or deleted.
func TestDocumentsNameWhatExists(t *testing.T) {
	names := documentPaths(t, ".")
	if !slices.Contains(names, "docs/internals/architecture.md") {
		t.Fatalf("documents %q lack the architecture", names)
	}
	for _, name := range names {
		text, err := os.ReadFile(filepath.FromSlash(name))
		if err != nil {
			t.Fatal(err)
		}
		for _, gone := range findMissingPaths(".", path.Dir(name), string(text)) {
			t.Errorf("%s names %s, which does not exist", name, gone)
		}
	}
}

// TestMissing checks which links and code spans are reported as paths that do not exist. It uses a
// small fake repository.
func TestMissing(t *testing.T) {
	root := t.TempDir()
	writeFileWithImport(t, root, "broker/internal/api/table.go", "fmt")
	writeFileWithImport(t, root, "docs/there.go", "fmt")
	writeFileWithImport(t, root, "bin/built.go", "fmt")
	for name, tc := range map[string]struct {
		text string
		want []string
	}{
		"a path that exists":       {"see `broker/internal/api/table.go`", nil},
		"a folder that exists":     {"see `broker/internal/api`", nil},
		"a path that does not":     {"see `broker/internal/api/gone.go`", []string{"broker/internal/api/gone.go"}},
		"a folder that does not":   {"see `broker/internal/gone`", []string{"broker/internal/gone"}},
		"a file of a build":        {"see `bin/built.go`", []string{"bin/built.go"}},
		"a file at the root":       {"see `gone_test.go`", []string{"gone_test.go"}},
		"a link beside it":         {"[x](there.go#l3)", nil},
		"a dead link":              {"[x](gone.md)", []string{"gone.md"}},
		"a link into the web":      {"[x](https://kafka.apache.org/gone.md)", nil},
		"somebody else's module":   {"`go.etcd.io/raft/v3` and `testing/synctest`", nil},
		"a URL's path is no file":  {"`/metrics`", nil},
		"a configuration is none":  {"`flush.messages=1`, `segment.bytes`", nil},
		"a command with arguments": {"`go test ./gone/...`", nil},
	} {
		t.Run(name, func(t *testing.T) {
			if got := findMissingPaths(root, "docs", tc.text); !slices.Equal(got, tc.want) {
				t.Errorf("missing %q, want %q", got, tc.want)
			}
		})
	}
}
