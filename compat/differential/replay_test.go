package differential

import (
	"context"
	"testing"
)

func TestReplayExplainsOnlyChangesOfKafka(t *testing.T) {
	first := &ResponseDifference{HereAnswer: "a", ThereAnswer: "b"}
	for name, c := range map[string]struct {
		differingReplays int
		hereAnswer       string
		err              error
		want             bool
	}{
		"Kafka changes its response":      {hereAnswer: "a", want: true},
		"Kafka agrees in the last replay": {differingReplays: maxReplays - 1, hereAnswer: "a", want: true},
		"the broker changes its response": {hereAnswer: "b"},
		"the difference stays":            {differingReplays: maxReplays, hereAnswer: "a"},
		"the replays fail":                {hereAnswer: "a", err: context.DeadlineExceeded},
	} {
		replays := 0
		got := matchesKafkaOnReplay(first, func() (again *ResponseDifference, _ []TranscriptEntry, _ error) {
			if replays++; replays <= c.differingReplays {
				again = first
			}
			return again, []TranscriptEntry{{hereAnswer: c.hereAnswer}}, c.err
		})
		if got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}
