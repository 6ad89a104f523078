package conventions

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// findForbiddenSleeps returns the positions of the forbidden uses of time.Sleep in a test file. Sleeping is
// allowed only in a synctest bubble, where it is exact and takes no real time. So a file may sleep if
// it imports testing/synctest.
//
// The parameter bubbles says whether any file of the package imports testing/synctest. If so, a file
// that has only helpers may sleep too, because tests in bubbles call the helpers.
func findForbiddenSleeps(name string, source any, bubbles bool) ([]string, error) {
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, name, source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(file.Imports, func(spec *ast.ImportSpec) bool { return spec.Path.Value == strconv.Quote(synctest) }) {
		return nil, nil
	}
	tests := slices.ContainsFunc(file.Decls, func(d ast.Decl) bool {
		f, ok := d.(*ast.FuncDecl)
		return ok && strings.HasPrefix(f.Name.Name, "Test")
	})
	if bubbles && !tests {
		return nil, nil
	}
	var found []string
	ast.Inspect(file, func(n ast.Node) bool {
		if sel, ok := n.(*ast.SelectorExpr); ok && sel.Sel.Name == "Sleep" {
			if pkg, ok := sel.X.(*ast.Ident); ok && pkg.Name == "time" {
				found = append(found, fset.Position(sel.Pos()).String())
			}
		}
		return true
	})
	return found, nil
}

const synctest = "testing/synctest"

// TestNoSleepOutsideBubble checks that test files use time.Sleep only together with testing/synctest.
func TestNoSleepOutsideBubble(t *testing.T) {
	enterRoot(t)
	files := scanGoFiles(t, ".")
	bubbles := map[string]bool{}
	for _, f := range files {
		bubbles[path.Dir(f.path)] = bubbles[path.Dir(f.path)] || slices.Contains(f.imports, synctest)
	}
	for _, f := range files {
		if !f.isTest() {
			continue
		}
		text := readFile(t, f.path)
		found, err := findForbiddenSleeps(f.path, text, bubbles[path.Dir(f.path)])
		if err != nil {
			t.Fatal(err)
		}
		for _, at := range found {
			t.Errorf("%s: time.Sleep outside a synctest bubble: wait for the event instead", at)
		}
	}
}

// TestSleeps checks which uses of time.Sleep are reported as forbidden, using small source files.
func TestSleeps(t *testing.T) {
	enterRoot(t)
	const call = "func TestF() { time.Sleep(1) }"
	for name, tc := range map[string]struct {
		imports string
		body    string
		bubbles bool // Whether other files of the package use synctest.
		want    int
	}{
		"a sleep":                {`"time"`, call, false, 1},
		"in a bubble":            {`"time"; "testing/synctest"`, call, false, 0},
		"another's Sleep":        {`"x"`, strings.ReplaceAll(call, "time.", "x."), false, 0},
		"mentioned, not so":      {`"time"`, "// time.Sleep(1)\nvar _ = time.Now", false, 0},
		"passed on":              {`"time"`, "var nap = time.Sleep", false, 1},
		"a test among bubbles":   {`"time"`, call, true, 1},
		"a helper among bubbles": {`"time"`, "func f() { time.Sleep(1) }", true, 0},
		"a helper of none":       {`"time"`, "func f() { time.Sleep(1) }", false, 1},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := findForbiddenSleeps("x_test.go", "package x\nimport ("+tc.imports+")\n"+tc.body, tc.bubbles)
			if err != nil {
				t.Fatal(err)
			}
			if len(got) != tc.want {
				t.Errorf("sleeps at %q, want %d", got, tc.want)
			}
		})
	}
}
