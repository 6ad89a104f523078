package conventions

import (
	"go/ast"
	"go/parser"
	"go/token"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A privateWord is a word whose meaning here an engineer who knows Kafka cannot guess. The docs use another term.
type privateWord struct {
	forms   string // A regular expression.
	instead string

	// The word has its everyday meaning in these phrases, and in these folders or files.
	phrases, places []string
	// isCommonVerb allows the word in tests, in local variables, and as a part of a file name.
	isCommonVerb bool
}

var privateWords = []privateWord{
	{forms: "holes?", instead: "corrupt range, or gap"},
	{forms: "(un)?damaged?", instead: "corruption, or corrupt"},
	{forms: "ledgers?", instead: "segment manifest", places: []string{"coordinator/group", "integration"}},
	{forms: "doubt(s|ed|ful)?", instead: "unknown outcome, or failover warning"},
	{forms: "thinn(ings?|ed)", instead: "compacted range"},
	{forms: "aside", instead: "quarantine", phrases: []string{"steps aside"}},
	{forms: "look(s|ed|ing)?", instead: "poll", phrases: []string{"look up", "look ahead", "looks like"}, isCommonVerb: true},
	{
		forms: "cut(s|ting)?", instead: "restore point, or truncation", isCommonVerb: true,
		// A network cuts a node off, and a parser cuts bytes as strings.Cut does.
		phrases: []string{"power cut", "cut power", "cut off", "cut at last", "cut name", "cut value", "cut string", "cut levels", "cut chunk"},
		places:  []string{"compat", "internal/schema/internal/protobuf/decode.go"},
	},
}

// TestNamesUseTheVocabulary checks the path of each Go file, and each name that the file declares.
func TestNamesUseTheVocabulary(t *testing.T) {
	enterRoot(t)
	check := newVocabularyCheck(t)
	for _, f := range scanGoFiles(t, ".") {
		for _, finding := range check(f.path, readFile(t, f.path)) {
			t.Error(finding)
		}
	}
}

func TestVocabularyCheck(t *testing.T) {
	check := newVocabularyCheck(t)
	for name, tc := range map[string]struct{ path, code, want string }{
		"a type":                    {"x.go", "type Hole int", "corrupt range"},
		"a method":                  {"x.go", "func (T) checkNoDamage() {}", "corruption"},
		"a field":                   {"x.go", "type T struct{ OldestCut int }", "restore point"},
		"a parameter":               {"x.go", "func f(doubtFrom int) {}", "unknown outcome"},
		"a local variable":          {"x.go", "func f() { thinned := 1 }", "compacted range"},
		"a loop variable":           {"x.go", "func f() { for _, hole := range x {} }", "corrupt range"},
		"a word after an acronym":   {"x.go", "var ISRLook int", "poll"},
		"a test":                    {"x_test.go", "func TestKeptAside() {}", "quarantine"},
		"a file":                    {"logstore/keepaside.go", "", "quarantine"},
		"a file with a common verb": {"catalog/cut.go", "", "restore point"},
		"a folder":                  {"logstore/ledger/x.go", "", "segment manifest"},
		"a part of another word":    {"whole.go", "var IsWhole, lookup, execute int", ""},
		"an everyday phrase":        {"powercut.go", "func HadPowerCut() { strings.Cut() }", ""},
		"a common verb in a test":   {"x_test.go", "func cutBytes() {}", ""},
		"a common verb in a body":   {"x.go", "func f() { cut := 1 }", ""},
		"the ledger of a test":      {"integration/ledger_test.go", "type ledger int", ""},
	} {
		got := check(tc.path, "package x\n"+tc.code)
		if tc.want == "" && len(got) > 0 || tc.want != "" && (len(got) != 1 || !strings.Contains(got[0], tc.want)) {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}

// newVocabularyCheck returns a function that describes each private word of a Go file.
func newVocabularyCheck(t *testing.T) func(path, source string) []string {
	t.Helper()
	wordOfName := regexp.MustCompile(`[A-Z]?[a-z]+`)
	var inName, inPath []*regexp.Regexp
	for _, w := range privateWords {
		pathPattern := w.forms // A file name has no spaces between its words.
		if w.isCommonVerb {
			pathPattern = `(^|/)(` + w.forms + `)[/._]`
		}
		inName, inPath = append(inName, regexp.MustCompile(`\b(`+w.forms+`)\b`)), append(inPath, regexp.MustCompile(pathPattern))
	}
	return func(path, source string) (findings []string) {
		file, err := parser.ParseFile(token.NewFileSet(), path, source, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for i, w := range privateWords {
			if !isWithin(path, w.places...) && inPath[i].MatchString(strings.ReplaceAll(path, "whole", "")) {
				findings = append(findings, path+" has a private word; write "+w.instead)
			}
		}
		forEachDeclaredName(file, func(name string, isLocal bool) {
			words := strings.ToLower(strings.Join(wordOfName.FindAllString(name, -1), " "))
			for i, w := range privateWords {
				rest := words
				for _, phrase := range w.phrases {
					rest = strings.ReplaceAll(rest, phrase, "")
				}
				isAllowed := isWithin(path, w.places...) || w.isCommonVerb && (isLocal || strings.HasSuffix(path, "_test.go"))
				if !isAllowed && inName[i].MatchString(rest) {
					findings = append(findings, path+": "+name+" has a private word; write "+w.instead)
				}
			}
		})
		return findings
	}
}

// forEachDeclaredName visits the names that a file declares. Parameters and results count as local.
func forEachDeclaredName(file *ast.File, visit func(name string, isLocal bool)) {
	ast.PreorderStack(file, nil, func(n ast.Node, stack []ast.Node) bool {
		var names []*ast.Ident
		var defined []ast.Expr
		switch n := n.(type) {
		case *ast.FuncDecl:
			names = append(names, n.Name)
		case *ast.TypeSpec:
			names = append(names, n.Name)
		case *ast.ValueSpec:
			names = n.Names
		case *ast.Field:
			names = n.Names
		case *ast.RangeStmt:
			defined = append(defined, n.Key, n.Value)
		case *ast.AssignStmt:
			if n.Tok == token.DEFINE {
				defined = n.Lhs
			}
		}
		for _, e := range defined {
			if id, ok := e.(*ast.Ident); ok {
				names = append(names, id)
			}
		}
		for _, id := range names {
			visit(id.Name, slices.ContainsFunc(stack, isInFunction))
		}
		return true
	})
}

func isInFunction(parent ast.Node) bool {
	switch parent.(type) {
	case *ast.FuncType, *ast.BlockStmt:
		return true
	}
	return false
}
