package plan

import (
	"testing"

	"github.com/moldau-broker/moldau/protocol/tagged/mirrorstate"
)

func TestWatchFollowsASourceThatHasLostItsEnd(t *testing.T) {
	p := &Promotion{Ends: []int64{100}, Stable: []int64{100}}
	if p.Watch([]int64{100}) || p.Watch([]int64{-1}) || !p.Watch([]int64{10}) || len(p.Shortened) != 1 || len(p.Beyond) > 0 {
		t.Fatalf("after the loss it is %+v", p)
	}
	if !p.Watch([]int64{30}) || len(p.Beyond) != 1 || p.Stable[0] != 10 {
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
