package plan

import (
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
)

// To set the start offset of a share group also deletes its acknowledgements after that offset.
func TestUnchangedStartOfAShareGroupIsSetOnce(t *testing.T) {
	offsets := Offsets{"queue": {{Topic: "t"}: {At: 100}}}
	g, began := NewGroups(time.Hour), time.Unix(1, 0)
	for i, want := range []int{1, 0} {
		round := &Round{Number: i + 1, Began: began.Add(time.Duration(i) * time.Hour), Offsets: offsets, Share: map[string]bool{"queue": true}}
		g.Observe(round, offsets)
		due := g.Due(round, func(client.TopicPartition) int64 { return 200 })["queue"]
		if len(due) != want {
			t.Fatalf("round %d has the commits %v", i+1, due)
		}
		for _, c := range due {
			c.OnCommitted()
		}
	}
}
