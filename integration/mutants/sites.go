package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// mutationSite is one possible mutation: a place in a source file and the replacement text that
// injects a fault there.
type mutationSite struct {
	path       string // Relative to the root of the repository.
	line       int
	start, end int    // The byte range of the replaced text.
	old, text  string // The text before and after the change.
	kind       string
}

func (s mutationSite) String() string {
	return fmt.Sprintf("%s:%d %s: %s -> %s", s.path, s.line, s.kind, collapseToOneLine(s.old), collapseToOneLine(s.text))
}

// collapseToOneLine formats a text on one line.
func collapseToOneLine(text string) string {
	text = strings.Join(strings.Fields(text), " ")
	if text == "" {
		return "(nothing)"
	}
	if len(text) > 60 {
		text = text[:57] + "..."
	}
	return text
}

// findMutationsInFolder returns the possible mutations in the Go files under folder. It skips tests,
// test data, and files for Windows or macOS.
func findMutationsInFolder(root, folder string) ([]mutationSite, error) {
	var sites []mutationSite
	err := filepath.WalkDir(filepath.Join(root, folder), func(path string, d os.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name := d.Name()
		if d.IsDir() && name == "testdata" {
			return filepath.SkipDir
		}
		if d.IsDir() || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") ||
			strings.HasSuffix(name, "_windows.go") || strings.HasSuffix(name, "_darwin.go") {
			return nil
		}
		source, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		relative, err := filepath.Rel(root, path)
		if err != nil {
			return err
		}
		found, err := findMutationsInFile(relative, source)
		sites = append(sites, found...)
		return err
	})
	return sites, err
}

// opposite maps each operator to the similar but wrong operator that a mutation replaces it
// with.
var opposite = map[token.Token]token.Token{
	token.LSS: token.LEQ, token.LEQ: token.LSS, token.GTR: token.GEQ, token.GEQ: token.GTR,
	token.EQL: token.NEQ, token.NEQ: token.EQL, token.LAND: token.LOR, token.LOR: token.LAND,
}

// findMutationsInFile returns the possible mutations in one source file.
func findMutationsInFile(path string, source []byte) ([]mutationSite, error) {
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, path, source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	var sites []mutationSite
	add := func(kind string, from, to token.Pos, text string) {
		start, end := fset.Position(from), fset.Position(to)
		sites = append(sites, mutationSite{path, start.Line, start.Offset, end.Offset, string(source[start.Offset:end.Offset]), text, kind})
	}
	codes := kafkaErrorCodesInFile(file)
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.BinaryExpr:
			if op, ok := opposite[n.Op]; ok && !isNilIdentifier(n.Y) {
				add("comparison", n.OpPos, n.OpPos+token.Pos(len(n.Op.String())), op.String())
			}
			if one, ok := n.Y.(*ast.BasicLit); ok && one.Value == "1" && (n.Op == token.ADD || n.Op == token.SUB) {
				add("off by one", n.X.End(), n.Y.End(), "")
			}
		case *ast.BlockStmt:
			for _, s := range n.List {
				addStatementRemovalMutation(s, add)
			}
		case *ast.CaseClause:
			for _, s := range n.Body {
				addStatementRemovalMutation(s, add)
			}
		case *ast.SelectorExpr:
			if name := n.Sel.Name; isKafkaErrorCode(n) && len(codes) > 1 {
				other := codes[(slices.Index(codes, name)+1)%len(codes)]
				add("code", n.Sel.Pos(), n.Sel.End(), other)
			}
		}
		return true
	})
	return sites, nil
}

// addStatementRemovalMutation adds a mutation that removes s, if s is an assignment to a field or a
// call whose results are unused.
func addStatementRemovalMutation(s ast.Stmt, add func(kind string, from, to token.Pos, text string)) {
	switch s := s.(type) {
	case *ast.AssignStmt:
		if s.Tok != token.ASSIGN || len(s.Lhs) != 1 {
			return
		}
		if _, ok := s.Lhs[0].(*ast.SelectorExpr); ok {
			add("dropped field", s.Lhs[0].Pos(), s.Lhs[0].End(), "_")
		}
	case *ast.ExprStmt:
		if _, ok := s.X.(*ast.CallExpr); ok {
			add("dropped call", s.Pos(), s.End(), "")
		}
	}
}

func isNilIdentifier(e ast.Expr) bool {
	id, ok := e.(*ast.Ident)
	return ok && id.Name == "nil"
}

// isKafkaErrorCode reports whether an expression is an error code of package kerr.
func isKafkaErrorCode(n *ast.SelectorExpr) bool {
	id, ok := n.X.(*ast.Ident)
	return ok && id.Name == "kerr" && n.Sel.Name != "ErrorForCode" && n.Sel.Name != "Error" && n.Sel.Name != "TypedErrorForCode"
}

// kafkaErrorCodesInFile returns the Kafka error codes (package kerr) that a source file uses, in the
// order of their first use.
func kafkaErrorCodesInFile(file *ast.File) []string {
	var codes []string
	ast.Inspect(file, func(n ast.Node) bool {
		if sel, ok := n.(*ast.SelectorExpr); ok && isKafkaErrorCode(sel) && !slices.Contains(codes, sel.Sel.Name) {
			codes = append(codes, sel.Sel.Name)
		}
		return true
	})
	return codes
}
