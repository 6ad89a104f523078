package yamlfile

import (
	"fmt"
	"strings"
	"testing"
)

func TestLimits(t *testing.T) {
	list := "[" + strings.Repeat("a,", 1000) + "]"
	var keys strings.Builder
	for i := range maxKeys {
		fmt.Fprint(&keys, i, ",")
	}
	for name, tc := range map[string]struct{ text, want string }{
		"a dense list":               {"[" + strings.Repeat("a,", maxValues), "more than 500000"},
		"a dense list of dashes":     {strings.Repeat("-\n", maxValues) + "[", "more than 500000"},
		"aliases that multiply":      {"a: &a " + list + "\nb: " + strings.ReplaceAll(list, "a", "*a "), "more than 500000"},
		"an anchor inside of itself": {"&a [*a, *a]", "more than 500000"},
		"a wide mapping":             {"a:\n  {" + keys.String() + "a}", "line 2: a mapping has more than 1000 keys"},
		"the widest mapping":         {"{" + keys.String() + "}", ""},
		"a repeated key":             {"a:\na:\na:", `line 2: the key "a" is already defined in line 1`},
		"a second document":          {"a\n---\n---\nb", "more than one"},
		"an empty second document":   {"---\na\n---\n", ""},
	} {
		if _, err := Parse([]byte(tc.text)); (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: got %v, want %q", name, err, tc.want)
		}
	}
}
