package pattern

import (
	"errors"
	"regexp/syntax"
	"strings"
	"testing"
)

func TestMatchesWholeStrings(t *testing.T) {
	longest := strings.Repeat("a", maxSize)
	for name, tc := range map[string]struct{ expr, matching, other string }{
		"alternatives":           {`a|b`, "b", "ab"},
		"an open quotation":      {`\Qa.`, "a.", "ab"},
		"a closed quotation":     {`\Qa.\E+`, "a..", "ab"},
		"any topic name":         {`[\w.-]{1,249}`, longest[:249], longest[:250]},
		"nested repetitions":     {`(a+)+$`, longest[:249], longest[:248] + "b"},
		"the longest expression": {longest, longest, "a"},
		"the most classes":       {strings.Repeat(`\pL`, maxUnicodeClasses), longest[:maxUnicodeClasses], "a"},
	} {
		if re, err := CompileFullMatchRegexp(tc.expr); err != nil {
			t.Errorf("%s: %.80v", name, err)
		} else if !re.MatchString(tc.matching) || re.MatchString(tc.other) {
			t.Errorf("%s: want a match of %.20q and none of %.20q", name, tc.matching, tc.other)
		}
	}
}

func TestExpensiveExpressionsAreRejected(t *testing.T) {
	for name, expr := range map[string]string{
		"a long expression":        "[" + strings.Repeat("a", maxSize-1) + "]",
		"many repetitions":         strings.Repeat(`a{1000}`, 40),
		"a repeated long text":     "(" + strings.Repeat("a", 40) + "){1000,}",
		"nested repetitions":       "((" + strings.Repeat(".", 40) + "){0,30}){0,30}",
		"many Unicode classes":     strings.Repeat(`\pL`, maxUnicodeClasses+1),
		"many wide ranges":         "(?i)" + strings.Repeat("[B-\U0001e942]", maxUnicodeClasses+1),
		"many escaped wide ranges": "(?i)" + strings.Repeat(`[B-\x{1e942}]`, maxUnicodeClasses+1),
	} {
		_, err := CompileFullMatchRegexp(expr)
		if invalid, ok := errors.AsType[*syntax.Error](err); !ok || invalid.Code != syntax.ErrLarge {
			t.Errorf("%s: error %.80v, want %q", name, err, syntax.ErrLarge)
		}
	}
}
