package pattern

import "testing"

// TestReplacer has the results of Java's replaceFirst and replaceAll.
func TestReplacer(t *testing.T) {
	for name, tc := range map[string]struct{ text, expr, replacement, first, all string }{
		"an empty match follows the whole text": {"ann", ".*", "guest", "guest", "guestguest"},
		"its groups are empty":                  {"ann", "(.*)", "<$1$0>", "<annann>", "<annann><>"},
		"an anchor prevents it":                 {"ann", "^.*", "guest", "guest", "guest"},
		"empty matches in the middle":           {"bääc", "ä*", "-", "-bääc", "-b--c-"},
		"adjacent matches":                      {"aab", "a", "x", "xab", "xxb"},
		"a word boundary sees the last match":   {"ab a", `a|\b`, "-", "-b a", "-b- --"},
		"no match":                              {"ann", "x", "y", "ann", "ann"},
	} {
		r, err := NewReplacer(tc.expr, tc.replacement)
		if err != nil {
			t.Fatal(err)
		}
		if first, all := r.ReplaceFirst(tc.text), r.ReplaceAll(tc.text); first != tc.first || all != tc.all {
			t.Errorf("%s: %q and %q, want %q and %q", name, first, all, tc.first, tc.all)
		}
	}
}
