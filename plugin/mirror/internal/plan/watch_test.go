package plan

import (
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/protocol/config"
)

func TestWatchFollowsASourceThatHasLostItsEnd(t *testing.T) {
	p := &Promotion{Ends: []int64{100}, Stable: []int64{100}, Told: []CopyEnd{{End: 100, Stable: 100}}}
	if p.Watch([]int64{100}) || p.Watch([]int64{-1}) || !p.Watch([]int64{10}) || len(p.Shortened) != 1 || len(p.Beyond) > 0 {
		t.Fatalf("after the loss it is %+v", p)
	}
	if !p.Watch([]int64{30}) || len(p.Beyond) != 1 || p.Stable[0] != 10 || p.Told[0].Stable != 10 {
		t.Errorf("after new records it is %+v", p)
	}
}

func TestPromotedTopicIsWatchedWhileGroupsAreCopied(t *testing.T) {
	p, groups := &Promotion{}, mirrorstate.Choice{Groups: ".*"}
	for spec, want := range map[Spec]bool{{Choice: groups}: true, {Choice: groups, Ended: true}: false, {}: false} {
		if got := spec.Watches(p, p.At.Add(WatchTime)); got != want {
			t.Errorf("%+v: got %v", spec, got)
		}
	}
}

func TestMayHaveOwnRecords(t *testing.T) {
	topic := &Topic{Partitions: map[int32]*Progress{0: {Proven: true}}}
	for _, c := range []struct {
		partitions      int32
		isAdopted, want bool
	}{{1, true, false}, {2, true, true}, {2, false, false}} {
		if topic.NoteAdopted(LocalTopic{Partitions: c.partitions, Link: config.MirrorLink{Adopted: c.isAdopted}}); topic.MayHaveOwnRecords() != c.want {
			t.Errorf("%+v: it says the opposite", c)
		}
	}
	if !(&Topic{Promotion: &Promotion{Reverse: "b"}}).MayHaveOwnRecords() {
		t.Error("a topic that has changed sides has no records of its own")
	}
}

func TestOlderComparisonDoesNotUndoANewerOne(t *testing.T) {
	topic := new(Topic)
	topic.OnCompared(time.Unix(2, 0), time.Unix(3, 0), mirrorstate.Partition{}, false)
	if topic.OnCompared(time.Unix(1, 0), time.Unix(4, 0), mirrorstate.Partition{}, true) {
		t.Error("the older one counts")
	}
	if !topic.OnCompared(time.Unix(5, 0), time.Unix(6, 0), mirrorstate.Partition{}, true) {
		t.Error("a later one does not count")
	}
}
