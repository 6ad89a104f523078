package security

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestParseUsersSkipsBlankLinesAndComments(t *testing.T) {
	got, err := ParseUsers("# users: for the shop\r\na:x, b:#y \r\n\r\n  \nc:z\n")
	if diff := cmp.Diff([]User{{"a", "x"}, {"b", "#y"}, {"c", "z"}}, got); err != nil || diff != "" {
		t.Errorf("%v\n%s", err, diff)
	}
}

func TestParseUsersRefusesQuotes(t *testing.T) {
	if got, err := ParseUsers(`"a:x,b:y"`); err == nil {
		t.Errorf("got %q", got)
	}
}
