package conventions

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"strings"
	"testing"
)

// wiringPackages create and connect components. Each new feature adds to them, so they have limits.
var wiringPackages = []string{
	"broker", "broker/internal/node", "broker/internal/settings", "broker/internal/datadir", "broker/internal/control", "broker/internal/shards",
}

// TestWiringStaysSmall checks that package broker has fewer than 1,000 lines, with its tests, and that no
// type of a package that wires has more than 25 methods.
func TestWiringStaysSmall(t *testing.T) {
	enterRoot(t)
	for _, dir := range wiringPackages {
		names, err := filepath.Glob(filepath.Join(dir, "*.go"))
		if err != nil || len(names) == 0 {
			t.Fatalf("%s has no Go files: %v", dir, err)
		}
		lines, methods := 0, map[string]int{}
		for _, name := range names {
			fset := token.NewFileSet()
			parsed, err := parser.ParseFile(fset, name, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			lines += fset.File(parsed.Pos()).LineCount()
			for _, decl := range parsed.Decls {
				if f, ok := decl.(*ast.FuncDecl); ok && f.Recv != nil {
					methods[strings.TrimPrefix(types.ExprString(f.Recv.List[0].Type), "*")]++
				}
			}
		}
		if dir == "broker" && lines >= 1000 {
			t.Errorf("package broker has %d lines, want fewer than 1000; move the logic to broker/internal", lines)
		}
		for name, n := range methods {
			if n > 25 {
				t.Errorf("%s: %s has %d methods, want at most 25; make a component of some", dir, name, n)
			}
		}
	}
}
