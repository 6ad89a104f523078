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
	if set := g.round([2]int64{20, 10}, [2]int64{20, 10}); len(set) != 2 {
		t.Errorf("after the group has gone on at the source, the partitions %v are set", set)
	}
}

func TestStartOfAShareGroupThatAPowerCutBringsBack(t *testing.T) {
	g := &shareGroup{Groups: NewGroups(time.Hour)}
	g.round([2]int64{10, 10}, [2]int64{NoOffset, NoOffset})
	g.round([2]int64{10, 10}, [2]int64{70, 10})
	g.round([2]int64{20, 10}, [2]int64{70, 10})
	g.restart()
	if g.round([2]int64{20, 10}, [2]int64{70, 10}); g.Disputed(nil) == nil {
		t.Error("the start of the trial passes for new work")
	}
}

// A trial has read both partitions up to 10, and then the group goes on at the source in the first one.
func TestEndOfATrial(t *testing.T) {
	offsets := func(first, second Offset) Offsets {
		return Offsets{"g": {{Topic: "t"}: first, {Topic: "t", Partition: 1}: second}}
	}
	poll := func(g *Groups, number int, source int64, here Offset) []Commit {
		round := &Round{Number: number, Offsets: offsets(Offset{At: source}, Offset{At: 10})}
		g.Observe(round, offsets(here, here))
		return g.Due(round, func(client.TopicPartition) int64 { return 200 })["g"]
	}
	begin := func() (*Groups, []Commit) {
		g := NewGroups(time.Hour)
		poll(g, 1, 5, Offset{At: 10, CommitMs: 1})
		return g, poll(g, 2, 7, Offset{At: 10, CommitMs: 1})
	}

	g, due := begin()
	clear(g.Changed)
	for _, c := range due {
		g.OnCommitted("g", c)
	}
	if len(g.Moved()) > 0 || !g.Changed["g"] {
		t.Errorf("after the commits %v, the groups %v have moved, and %v must be stored", due, g.Moved(), g.Changed)
	}

	g, _ = begin() // A crash has come before that.
	if g.Recall(World{}, offsets(Offset{At: 7, IsCopy: true}, Offset{At: 10, IsCopy: true}), nil); len(g.Moved()) > 0 {
		t.Error("a group with copies counts as moved")
	}
	g, _ = begin()
	if due := poll(g, 3, 7, Offset{At: 10, CommitMs: 2}); len(due) > 0 {
		t.Errorf("a group that has come as far as the trial is set back: %v", due)
	}
}

func TestOnlyALaterCommitEndsADispute(t *testing.T) {
	for here, want := range map[Offset]bool{{At: 90, CommitMs: 4}: true, {At: 100, CommitMs: 5}: true, {At: 90, CommitMs: 6}: false} {
		at := &Position{Moved: true, IsDisputed: true, Here: 100, CommitMs: 5, Seen: 60, Source: 60}
		if at.observe(&Round{}, "t", here, 60, false, false); at.IsDisputed != want {
			t.Errorf("after %+v it is %+v", here, at)
		}
	}
}

// The offsets of a moved group expire at the source, so that no round has it.
func TestDisputeEndsWithoutOffsetsAtTheSource(t *testing.T) {
	p := client.TopicPartition{Topic: "t"}
	for _, later := range []map[client.TopicPartition]Offset{{}, {p: {At: 11, CommitMs: 2}}} {
		g := NewGroups(time.Hour)
		g.Observe(&Round{Number: 1, Offsets: Offsets{"g": {p: {At: 5}}}}, Offsets{"g": {p: {At: 10, CommitMs: 1}}})
		if g.Observe(&Round{Number: 2, Incomplete: errors.New("no coordinator")}, Offsets{"g": later}); g.Disputed(nil) == nil {
			t.Errorf("%v ends the dispute, although the source has not answered", later)
		}
		if g.Observe(&Round{Number: 3}, Offsets{"g": later}); g.Disputed(nil) != nil {
			t.Errorf("%v does not end the dispute", later)
		}
	}
}

func TestOffsetFromBeforeTheMirrorThatAPowerCutBringsBackIsNoMove(t *testing.T) {
	at := &Position{Moved: true, Here: 20, CommitMs: 9, Seen: 10, Source: 10}
	if at.observe(&Round{Topics: map[string]RoundTopic{"t": {SinceMs: 5}}}, "t", Offset{At: 3, CommitMs: 2}, 10, false, false); at.Moved {
		t.Errorf("it is %+v", at)
	}
}

func TestStartOfAShareGroupIsAnOrphan(t *testing.T) {
	round := &Round{Topics: map[string]RoundTopic{"t": {SinceMs: 5}}}
	local := Offsets{"queue": {{Topic: "t"}: {At: 10}}, "own": {{Topic: "t"}: {At: 10, CommitMs: 6}}}
	if got := round.Orphans(local); !slices.Equal(got, []string{"queue"}) {
		t.Errorf("the orphans are %v", got)
	}
}

func TestLostCommitOfAResetIsFound(t *testing.T) {
	copied := func(at int64) Offsets { return Offsets{"g": {{Topic: "t"}: {At: at, IsCopy: true}}} }
	for _, c := range []struct {
		source   []int64
		left     int64 // What a power cut has left here.
		isRaised bool
	}{{[]int64{50, 100}, 100, false}, {[]int64{100, 10}, 100, true}, {[]int64{50, 100, 10}, 50, true}, {[]int64{100, 10, 20}, 20, false}, {[]int64{100, 10, 120}, 100, false}} {
		g, here, stored := NewGroups(time.Hour), Offsets{}, []byte(nil)
		for i, at := range c.source {
			round := &Round{Number: i + 1, Offsets: copied(at)}
			g.Observe(round, here)
			g.OnCommitted("g", g.Due(round, func(client.TopicPartition) int64 { return 200 })["g"][0])
			if here = copied(at); g.Changed["g"] {
				stored, _ = json.Marshal(g.ByName)
			}
			clear(g.Changed)
		}
		g = NewGroups(time.Hour)
		_ = json.Unmarshal(stored, &g.ByName)
		for range 2 { // The preview, and the promotion.
			g.Recall(World{}, copied(c.left), nil)
			if raised := g.Raised(copied(c.left)); len(raised) > 0 != c.isRaised {
				t.Errorf("%+v: Raised names %v", c, raised)
			}
		}
	}
}
