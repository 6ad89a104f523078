// Package pattern compiles the regular expressions that clients send in requests. It also replaces
// matches as Java does, for the rules that give users their names (replace.go), and compiles the program's own
// expressions when they are first used.
//
// Go's package regexp matches in linear time, but compiling can be expensive. It accepts expressions
// of a few KiB that need seconds and hundreds of MiB to compile. This package rejects such
// expressions before it compiles them (docs/reference/deviations.md#pattern-size).
package pattern

import (
	"regexp"
	"regexp/syntax"
	"strings"
	"sync"
)

const (
	// maxSize limits both the length of an expression in bytes and the estimated number of
	// instructions in its compiled form. The limit is high enough for an expression that lists a
	// thousand topic names.
	maxSize = 32 << 10
	// maxUnicodeClasses limits the number of Unicode character classes in an expression, because they
	// are expensive to parse. One \pL takes 5 KiB of memory, and one case-insensitive range over all
	// of Unicode takes milliseconds.
	maxUnicodeClasses = 16
)

// unicodeClass finds the parts of an expression that can be expensive to parse: named Unicode
// classes such as \pL, and character ranges that end in \x{...} or in a non-ASCII character.
var unicodeClass = regexp.MustCompile(`\\[pP]|-\\x\{|-[^[:ascii:]]`)

// CompileOnUse is regexp.MustCompile for a package-level variable. It compiles the expression at the first call of
// the result, so that a feature that is not used costs no time and no memory at the start of the program.
func CompileOnUse(expr string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expr) })
}

// CompileFullMatchRegexp compiles an RE2 expression so that it matches only whole strings. Errors have the type
// *syntax.Error.
func CompileFullMatchRegexp(expr string) (*regexp.Regexp, error) {
	tooLarge := &syntax.Error{Code: syntax.ErrLarge, Expr: expr}
	mayHaveClasses := strings.ContainsAny(expr, `[\`)
	if len(expr) > maxSize || mayHaveClasses && len(unicodeClass.FindAllStringIndex(expr, -1)) > maxUnicodeClasses {
		return nil, tooLarge
	}
	// Parse the expression before wrapping it in \A(?:...)\z. Otherwise an invalid expression such as
	// "a)(b" would be accepted, because its parentheses would pair with those of the wrapper.
	parsed, err := syntax.Parse(expr, syntax.Perl)
	if err != nil {
		return nil, err
	}
	if estimateCompiledSize(parsed) > maxSize {
		return nil, tooLarge
	}
	if _, err := syntax.Parse(expr+`\E`, syntax.Perl); err == nil {
		expr += `\E` // The expression has an open \Q, which would also quote the text added below.
	}
	return regexp.Compile(`\A(?:` + expr + `)\z`)
}

// estimateCompiledSize returns the size of an expression after repetitions such as x{9} are expanded.
func estimateCompiledSize(re *syntax.Regexp) int {
	if re.Op == syntax.OpLiteral {
		return len(re.Rune)
	}
	n := 1
	for _, sub := range re.Sub {
		n += estimateCompiledSize(sub)
	}
	if re.Op == syntax.OpRepeat {
		n *= max(1, re.Min, re.Max)
	}
	return n
}
