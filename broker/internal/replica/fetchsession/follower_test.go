package fetchsession

import (
	"maps"
	"testing"

	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// TestBothHalvesAgree runs a follower's fetch session against a leader's session cache. Requests and
// responses get lost, the leader restarts, and its cache may have no slots. After each accepted
// request, the leader's session must have exactly the partitions and offsets that the follower wants.
func TestBothHalvesAgree(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		slots := rapid.SampledFrom([]int{-1, 1, 1, 1}).Draw(t, "slots")
		leader, f, want := NewCache(Config{Slots: slots}), NewFollowerFetchSession(), map[PartitionKey]PartitionFetchParams{}
		for range rapid.IntRange(1, 40).Draw(t, "requests") {
			for range rapid.IntRange(0, 4).Draw(t, "changes") {
				k := PartitionKey{TopicID: kafkaid.ID{1}, Partition: rapid.Int32Range(0, 4).Draw(t, "partition")}
				if rapid.IntRange(0, 2).Draw(t, "remove") == 0 {
					f.RemovePartition(k)
					delete(want, k)
					continue
				}
				want[k] = PartitionFetchParams{Offset: rapid.Int64Range(0, 3).Draw(t, "offset")}
				f.SetPartition(k, want[k])
			}
			if f.Len() != len(want) {
				t.Fatalf("%d partitions, want %d", f.Len(), len(want))
			}
			switch rapid.IntRange(0, 9).Draw(t, "fault") {
			case 0: // The request is lost.
				f.NextRequest()
				f.OnFetchFailed()
				continue
			case 1: // The leader restarts.
				leader = NewCache(Config{Slots: slots})
			}
			req := f.NextRequest()
			p, err := leader.BeginFetch(t0, req)
			if err != nil {
				f.OnFetchFailed()
				continue
			}
			got := map[PartitionKey]PartitionFetchParams{}
			for e := range p.Session.Partitions() {
				got[e.PartitionKey] = e.want
			}
			if !maps.Equal(got, want) {
				t.Fatalf("the leader reads %v, the follower wants %v", got, want)
			}
			id, err := p.Finish(t0, rng)
			if err != nil {
				t.Fatal(err)
			}
			if rapid.IntRange(0, 9).Draw(t, "response") == 0 { // The response is lost.
				f.OnFetchFailed()
				continue
			}
			f.OnFetchSucceeded(id)
		}
	})
}

// TestQuietPartitionsAreNotNamed checks that an incremental fetch request lists only the partitions
// that changed or were removed.
func TestQuietPartitionsAreNotNamed(t *testing.T) {
	f := NewFollowerFetchSession()
	for n := range int32(1000) {
		f.SetPartition(testPartitionKey("t", n), PartitionFetchParams{Offset: 5})
	}
	if got := len(f.NextRequest().Parts); got != 1000 {
		t.Fatalf("the first request names %d partitions", got)
	}
	f.OnFetchSucceeded(7)
	f.SetPartition(testPartitionKey("t", 3), PartitionFetchParams{Offset: 6})
	f.SetPartition(testPartitionKey("t", 4), PartitionFetchParams{Offset: 5})
	f.RemovePartition(testPartitionKey("t", 9))
	req := f.NextRequest()
	if len(req.Parts) != 1 || req.Parts[0].Partition != 3 || len(req.Forgotten) != 1 || req.SessionID != 7 || req.Epoch != 1 {
		t.Errorf("the second request is %+v", req)
	}
}

// BenchmarkLeaderRefusesAll is what a follower does if it learns of an election before the new leader.
func BenchmarkLeaderRefusesAll(b *testing.B) {
	f := NewFollowerFetchSession()
	f.OnFetchSucceeded(1)
	for b.Loop() {
		for p := range int32(30_000) {
			f.SetPartition(PartitionKey{Partition: p}, PartitionFetchParams{})
		}
		f.NextRequest()
		for p := range int32(30_000) {
			f.RemovePartition(PartitionKey{Partition: p})
		}
	}
}
