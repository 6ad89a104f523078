package state

import (
	"slices"
	"testing"
)

func TestPreferredReadReplica(t *testing.T) {
	// The leader has the offsets 2 to 10. Brokers 2 and 3 are in sync, and broker 4 is not.
	s := newLeaderState(t, testConfig(), 4, 1, 2, 3)
	s.Step(epoch0, LeaderLogAppended{End: 10})
	late := followerFetchEvent(2, 9, 10)
	late.LogStart = 4
	for _, ev := range []Event{late, followerFetchEvent(3, 8, 10), followerFetchEvent(4, 10, 10), LogStartAdvanced{Start: 2}} {
		s.Step(epoch0, ev)
	}
	for name, tt := range map[string]struct {
		rack   []int32
		offset int64
		want   int32
	}{
		"the leader is in the rack":           {[]int32{1, 2}, 5, -1},
		"no replica is in the rack":           {nil, 5, -1},
		"the follower with the most records":  {[]int32{2, 3}, 5, 2},
		"the follower is not in sync":         {[]int32{4}, 5, -1},
		"the offset is the follower's end":    {[]int32{3}, 8, 3},
		"the follower has not reached it":     {[]int32{3}, 9, -1},
		"one follower has deleted the offset": {[]int32{2, 3}, 3, 3},
		"only the leader has deleted it":      {[]int32{3}, 1, -1},
	} {
		if got, ok := s.PreferredReadReplica(tt.offset, func(id int32) bool { return slices.Contains(tt.rack, id) }); got != tt.want || ok != (got >= 0) {
			t.Errorf("%s: got %d, %v, want %d", name, got, ok, tt.want)
		}
	}
}
