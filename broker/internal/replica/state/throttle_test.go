package state

import (
	"testing"
	"time"
)

func TestLeaderSlowsOnlyFollowersThatNobodyWaitsFor(t *testing.T) {
	leaves := PartitionMetadataReceived{Leader: 1, LeaderEpoch: 1, PartitionEpoch: 2, Replicas: []int32{1, 2}, ISR: []int32{1}}
	for name, tt := range map[string]struct {
		isr    []int32
		events []Event // The log has 10 records before them, and 100 afterwards.
		offset int64
		want   bool
	}{
		"it is new":                                {[]int32{1}, nil, 0, true},
		"it is in the ISR":                         {[]int32{1, 2}, nil, 0, false},
		"it is proposed for the ISR":               {[]int32{1}, []Event{followerFetchEvent(2, 10, 10)}, 5, false},
		"this fetch brings it into the ISR":        {[]int32{1}, nil, 100, false},
		"it has all that its last fetch could get": {[]int32{1}, []Event{followerFetchEvent(2, 0, 10)}, 10, false},
		"it lacks one of those records":            {[]int32{1}, []Event{followerFetchEvent(2, 0, 10)}, 9, true},
		"it was in the ISR a moment ago":           {[]int32{1, 2}, []Event{followerFetchEvent(2, 10, 10), leaves}, 10, true},
	} {
		s := newLeaderState(t, testConfig(), 2, tt.isr...)
		s.Step(epoch0, LeaderLogAppended{End: 10})
		for _, ev := range append(tt.events, LeaderLogAppended{End: 100}) {
			s.Step(epoch0, ev)
		}
		if got := s.MaySlowFollower(epoch0, 2, tt.offset); got != tt.want {
			t.Errorf("%s: may be slowed: %v", name, got)
		}
		s.Step(epoch0, followerFetchEvent(2, tt.offset, 100))
		if s.Step(epoch0, LeaderLogAppended{End: 101}); tt.want && s.HighWatermark() != 101 {
			t.Errorf("%s: the high watermark waits at %d for a slowed follower", name, s.HighWatermark())
		}
	}
}

func TestFollowerSlowsItselfOnlyWhileItIsBehind(t *testing.T) {
	s, now, partitionEpoch := New(2, testConfig(), &memLog{}, InitialLogOffsets{}), epoch0, int32(0)
	want := func(slows bool, when string) {
		t.Helper()
		if s.MaySlowItself(now) != slows {
			t.Errorf("%s: slows itself: %v", when, !slows)
		}
	}
	setISR := func(isr ...int32) {
		partitionEpoch++
		s.Step(now, PartitionMetadataReceived{Leader: 1, LeaderEpoch: 1, PartitionEpoch: partitionEpoch, Replicas: []int32{1, 2}, ISR: isr})
	}
	fetch := func(end, highWatermark int64) {
		req, _ := s.NextFetchRequest(now)
		s.Step(now, FetchResponseReceived{Request: req, HighWatermark: highWatermark, Records: true})
		s.Step(now, FollowerLogAppended{End: end})
	}
	setISR(1)
	fetch(9, 10)
	want(true, "below the high watermark")
	fetch(10, 10)
	fetch(11, 20)
	want(false, "after it has reached the high watermark")
	now = now.Add(testConfig().LagTime + time.Second)
	want(true, "when the leader has stopped waiting")
	setISR(1, 2)
	want(false, "in the ISR")
	fetch(20, 20)
	setISR(1)
	want(true, "after it has left the ISR")
}
