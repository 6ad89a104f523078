package compat

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/compat/scenario"
)

func TestWriteMarkdown(t *testing.T) {
	here := &Report{
		Name: "ours",
		APIs: []AdvertisedAPI{
			{Name: "Fetch", Versions: []scenario.APIVersionResult{{Version: 4, Answered: true}}},
			{Name: "Produce", Versions: []scenario.APIVersionResult{{Version: 0}, {Version: 1}, {Version: 2, Answered: true}, {Version: 3, Answered: true, Unsound: true}}},
		},
		Results: []Result{
			{ID: "b.x", Area: "b", Outcome: Passed},
			{ID: "b.y", Area: "b", Outcome: Failed, Why: "got 1, want 2\nmore"},
			{ID: "b.z", Area: "b", Outcome: Deviates, Why: "on purpose"},
			{ID: "c.x", Area: "c", Outcome: NotApplicable, Why: "not offered"},
		},
	}
	there := &Report{Bootstrap: "kafka:9092", Results: []Result{{ID: "a.x", Area: "a", Outcome: Passed}}}
	var b strings.Builder
	if err := WriteMarkdown(&b, here, there); err != nil {
		t.Fatal(err)
	}
	const want = `| area | ours | kafka:9092 |
|---|--:|--:|
| a | – | 100 % (1 of 1) |
| b | 66 % (2 of 3) | – |
| c | – | – |
| all | 66 % (2 of 3) | 100 % (1 of 1) |

These scenarios fail on ours:

- ` + "`b.y`" + `: got 1, want 2

These end differently from Kafka on purpose. They count as passed:

- ` + "`b.z`" + `: on purpose

These do not apply, because the broker does not offer what they need:

- 1 of the scenarios: not offered

Versions that ours advertises and no scenario got a well-formed answer in:

- Produce: 0, 1, 3
`
	if diff := cmp.Diff(want, b.String()); diff != "" {
		t.Error(diff)
	}
}
