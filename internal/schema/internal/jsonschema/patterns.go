package jsonschema

import (
	"regexp"
	"regexp/syntax"

	"github.com/moldau-broker/moldau/internal/schema/internal/walk"
)

// patterns compiles the regular expressions that one walk needs, at the cost of its budget.
type patterns map[string]compiledPattern

type compiledPattern struct {
	re   *regexp.Regexp // nil if Go cannot compile it, such as one with a look-ahead.
	size int
}

// match reports whether the pattern is found in the text. known is false if that cannot be said.
func (p patterns) match(pattern, text string, budget *walk.Budget) (matches, known bool) {
	if !budget.Spend(1 + len(pattern)/64) {
		return false, false
	}
	compiled, ok := p[pattern]
	if !ok {
		if budget.Spend(100 * len(pattern)) { // A class such as \pL has hundreds of ranges.
			if tree, err := syntax.Parse(pattern, syntax.Perl); err == nil {
				if compiled.size = programSize(tree); budget.Spend(10 * compiled.size) {
					compiled.re, _ = regexp.Compile(pattern)
				}
			}
		}
		p[pattern] = compiled
	}
	// Matching takes at most one step of the program for each byte, and far less with ordinary patterns.
	if compiled.re == nil || !budget.Spend(int(min(int64(compiled.size)*int64(len(text))/32, 1<<30))) {
		return false, false
	}
	return compiled.re.MatchString(text), true
}

// programSize estimates the instructions of a compiled expression. Go's parser limits nested repeats to 1,000.
func programSize(re *syntax.Regexp) int {
	size := 1
	if re.Op == syntax.OpLiteral {
		size = len(re.Rune)
	}
	for _, sub := range re.Sub {
		size += programSize(sub)
	}
	return size * max(re.Min, re.Max, 1)
}
