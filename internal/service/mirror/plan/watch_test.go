package plan

import "testing"

func TestWatchFollowsASourceThatHasLostItsEnd(t *testing.T) {
	p := &Promotion{Ends: []int64{100}, Stable: []int64{100}}
	if p.Watch([]int64{100}) || p.Watch([]int64{-1}) || !p.Watch([]int64{10}) || len(p.Shortened) != 1 || len(p.Beyond) > 0 {
		t.Fatalf("after the loss it is %+v", p)
	}
	if !p.Watch([]int64{30}) || len(p.Beyond) != 1 || p.Stable[0] != 10 {
		t.Errorf("after new records it is %+v", p)
	}
}
