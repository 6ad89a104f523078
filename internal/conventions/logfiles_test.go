package conventions

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path"
	"path/filepath"
	"slices"
	"testing"
)

// nameChanges are the functions of packages os and logstore/vfs that rename or remove a file.
var nameChanges = []string{"Rename", "Remove", "RemoveAll", "WriteFileAtomic", "WriteTempFile", "CommitTempFile"}

// nameChangers are the folders and files of the log store that may call them. Only the first has the files of a log.
var nameChangers = []string{
	"logstore/internal/logfiles",
	"logstore/vfs", "logstore/internal/journal", "internal/objectstore", "logstore/remote",
	// These have the files that are directly in a data directory.
	"logstore/internal/checkpoint", "logstore/internal/wal",
}

// TestOnlyOnePackageRenamesTheFilesOfALog checks that all other code of the log store asks package logfiles.
func TestOnlyOnePackageRenamesTheFilesOfALog(t *testing.T) {
	enterRoot(t)
	seen := 0
	for _, f := range scanGoFiles(t, ".") {
		if f.isTest() || !isWithin(path.Dir(f.path), "logstore") {
			continue
		}
		fset := token.NewFileSet()
		parsed, err := parser.ParseFile(fset, filepath.FromSlash(f.path), nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for n := range ast.Preorder(parsed) {
			if use, ok := n.(*ast.SelectorExpr); ok && slices.Contains(nameChanges, use.Sel.Name) {
				if seen++; !isWithin(f.path, nameChangers...) {
					t.Errorf("%s:%d uses %s; ask package logfiles instead", f.path, fset.Position(use.Pos()).Line, use.Sel.Name)
				}
			}
		}
	}
	if seen == 0 {
		t.Error("found no code that renames a file")
	}
}
