package plan

import (
	"encoding/json"
	"errors"
	"slices"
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
		round.Topics = map[string]RoundTopic{"t": {IsAdopted: true}} // The local offset dates from before the mirror.
		g.Observe(round, offsets)
		due := g.Due(round, func(client.TopicPartition) int64 { return 200 })["queue"]
		if len(due) != want {
			t.Fatalf("round %d has the commits %v", i+1, due)
		}
		for _, c := range due {
			g.OnCommitted("queue", c)
		}
	}
}

// shareGroup plays the rounds of a share group with two partitions.
type shareGroup struct {
	*Groups
	rounds int
}

// round returns the partitions whose start it has set.
func (g *shareGroup) round(source, here [2]int64) (set []int32) {
	offsets := func(at [2]int64) Offsets {
		return Offsets{"queue": {{Topic: "t"}: {At: at[0]}, {Topic: "t", Partition: 1}: {At: at[1]}}}
	}
	g.rounds++
	round := &Round{Number: g.rounds, Offsets: offsets(source), Share: map[string]bool{"queue": true}}
	g.Observe(round, offsets(here))
	for _, c := range g.Due(round, func(client.TopicPartition) int64 { return 200 })["queue"] {
		g.OnCommitted("queue", c)
		set = append(set, c.Partition)
	}
	return slices.Sorted(slices.Values(set))
}

func (g *shareGroup) restart() {
	stored, _ := json.Marshal(g.ByName)
	g.Groups = NewGroups(time.Hour)
	_ = json.Unmarshal(stored, &g.ByName)
}

// The start of a share group does not show what it has acknowledged behind it, in a trial or before the mirror.
func TestEqualStartOfAShareGroupIsSetAgain(t *testing.T) {
	g := &shareGroup{Groups: NewGroups(time.Hour)}
	g.round([2]int64{10, 10}, [2]int64{NoOffset, NoOffset})
	g.restart()
	if set := g.round([2]int64{10, 10}, [2]int64{10, 10}); len(set) != 2 {
		t.Errorf("a new coordinator sets the partitions %v", set)
	}
	if set := g.round([2]int64{10, 10}, [2]int64{20, 10}); set != nil {
		t.Errorf("during a trial, the partitions %v are set", set)
	}
	if set := g.round([2]int64{30, 10}, [2]int64{20, 10}); !slices.Equal(set, []int32{1}) {
		t.Errorf("after the group has gone on at the source, the partitions %v are set", set)
	}
}

func TestDisputeEndsWithoutOffsetsAtTheSource(t *testing.T) {
	g, p := NewGroups(time.Hour), client.TopicPartition{Topic: "t"}
	g.Observe(&Round{Offsets: Offsets{"g": {p: {At: 5}}}}, Offsets{"g": {p: {At: 10, CommitMs: 1}}})
	if g.Disputed(&Round{Incomplete: errors.New("no coordinator")}) == nil {
		t.Error("the dispute ends, although the source has not answered")
	}
	if g.Disputed(&Round{}) != nil {
		t.Error("the dispute outlasts the group's deletion at the source")
	}
}

func TestStartOfAShareGroupIsAnOrphan(t *testing.T) {
	round := &Round{Topics: map[string]RoundTopic{"t": {SinceMs: 5}}}
	local := Offsets{"queue": {{Topic: "t"}: {At: 10}}, "own": {{Topic: "t"}: {At: 10, CommitMs: 6}}}
	if got := round.Orphans(local); !slices.Equal(got, []string{"queue"}) {
		t.Errorf("the orphans are %v", got)
	}
}
