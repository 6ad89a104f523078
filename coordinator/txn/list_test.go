package txn

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

func TestNewFilter(t *testing.T) {
	for name, tc := range map[string]struct {
		pattern string
		states  []string
		unknown []string
		code    int16
	}{
		"nothing":            {},
		"states":             {states: []string{"Ongoing", "Dead", "PrepareEpochFence"}},
		"a state in capital": {states: []string{"ONGOING", "Empty", "x", "x"}, unknown: []string{"ONGOING", "x"}},
		"a pattern":          {pattern: "a|b"},
		"no pattern":         {pattern: "[", code: kerr.InvalidRegularExpression.Code},
		"an open quotation":  {pattern: `\Qa`},
		"a huge program":     {pattern: strings.Repeat("a{1000}", 40), code: kerr.InvalidRegularExpression.Code},
		"one that escapes":   {pattern: "a)(?:b", code: kerr.InvalidRegularExpression.Code},
	} {
		t.Run(name, func(t *testing.T) {
			req := kmsg.NewPtrListTransactionsRequest()
			req.Version, req.StateFilters, req.TransactionalIDPattern = 2, tc.states, &tc.pattern
			if _, unknown, code := NewListFilter(req); code != tc.code || !slices.Equal(unknown, tc.unknown) {
				t.Errorf("code %d, unknown %q", code, unknown)
			}
		})
	}
}

// TestFilterWithManyStates checks that NewListFilter handles 800,000 state names. If NewListFilter
// compared all pairs of names, the test would reach the timeout of go test.
func TestFilterWithManyStates(t *testing.T) {
	slow.Test(t)
	names := make([]string, 800_000)
	for i := range names {
		names[i] = strconv.Itoa(i)
	}
	if _, unknown, _ := NewListFilter(&kmsg.ListTransactionsRequest{StateFilters: names}); !slices.Equal(unknown, names) {
		t.Errorf("%d unknown states, want all %d in their order", len(unknown), len(names))
	}
}
