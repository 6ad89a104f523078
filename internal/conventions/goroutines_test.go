package conventions

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"strings"
	"testing"
)

// TestGoroutinesAreNamed checks that the section "Goroutines" of docs/internals/architecture.md lists each file
// of the broker's production code that starts a goroutine.
func TestGoroutinesAreNamed(t *testing.T) {
	enterRoot(t)
	text := readFile(t, "docs/internals/architecture.md")
	_, table, ok := strings.Cut(text, "\n## Goroutines\n")
	table, _, ended := strings.Cut(table, "\n## ")
	if !ok || !ended {
		t.Fatal("docs/internals/architecture.md has no section Goroutines")
	}
	files := scanGoFiles(t, ".")
	starting := 0
	for _, f := range files {
		if f.isTest() || !isWithin(f.path, "broker", "coordinator", "internal/auth", "logstore", "protocol") || isWithin(f.path, "broker/brokertest") {
			continue
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), filepath.FromSlash(f.path), nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		if !startsGoroutine(parsed) {
			continue
		}
		starting++
		if !strings.Contains(table, "`"+f.path+"`") {
			t.Errorf("%s starts goroutines that docs/internals/architecture.md does not name", f.path)
		}
	}
	if starting == 0 {
		t.Error("no file starts a goroutine: the search is broken")
	}
}

// startsGoroutine reports whether a file has a go statement or calls a method like WaitGroup.Go.
func startsGoroutine(parsed *ast.File) (found bool) {
	ast.Inspect(parsed, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.GoStmt:
			found = true
		case *ast.CallExpr:
			f, ok := n.Fun.(*ast.SelectorExpr)
			found = found || ok && f.Sel.Name == "Go" && len(n.Args) == 1
		}
		return !found
	})
	return found
}
