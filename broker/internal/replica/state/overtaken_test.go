package state

import (
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/repair"
)

func restartOvertaken(leader int32) *ReplicaStateMachine {
	s := New(1, Config{LagTime: time.Minute}, oneEpoch{}, InitialLogOffsets{End: 10, Flushed: 10, HighWatermark: 10, Overtaken: true})
	s.Step(time.Time{}, PartitionMetadataReceived{Leader: leader, LeaderEpoch: 1, Replicas: []int32{1, 2, 3}, ISR: []int32{leader}})
	return s
}

func TestOvertakenFollowerSendsNoFetchThatJoinsTheISR(t *testing.T) {
	s, now := restartOvertaken(2), time.Unix(1e9, 0)
	expect := func(when string, fetches bool) FetchRequest {
		t.Helper()
		f, got := s.NextFetchRequest(now)
		if _, compares := s.NextComparison(); got != fetches || compares == fetches {
			t.Fatalf("%s: it fetches: %v, and compares: %v", when, got, compares)
		}
		return f
	}
	pass := func(o repair.Outcome) {
		s.Step(now, LogCompared{repair.Compared{Outcome: o, Source: 2, HighWatermark: 20}, 1})
	}
	expect("after a start", false)
	pass(repair.Behind)
	s.Step(now, FetchResponseReceived{Request: expect("behind the leader", true), HighWatermark: 20, Records: true})
	s.Step(now, FollowerLogAppended{End: 20})
	expect("at the high watermark", false)
	pass(repair.Same)
	expect("after the first pass with this leader", false)
	pass(repair.Changed)
	expect("after a pass that has changed a deletion", false)
	pass(repair.NoSource)
	now = now.Add(time.Hour)
	pass(repair.NoSource)
	expect("while the leader does not answer", false)
	pass(repair.Same)
	expect("after the last pass", true)
}

func TestOvertakenLeaderWaitsForASourceOnlyForAWhile(t *testing.T) {
	s, began := restartOvertaken(1), time.Unix(1e9, 0)
	for _, after := range []time.Duration{0, time.Minute - 1, time.Minute} {
		if s.Step(began.Add(after), LogCompared{LeaderEpoch: 1}); s.IsOvertaken() != (after < time.Minute) {
			t.Errorf("after %v it is overtaken: %v", after, s.IsOvertaken())
		}
	}
}
