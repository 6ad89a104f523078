package state

import (
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/repair"
	"github.com/moldau-broker/moldau/logstore/compact"
)

type oneEpoch struct{ horizon compact.Horizon }

func (oneEpoch) LocalStartOffset() int64                { return 0 }
func (l oneEpoch) Horizon() compact.Horizon             { return l.horizon }
func (oneEpoch) LastEpoch() int32                       { return 1 }
func (oneEpoch) EndOffsetForEpoch(int32) (int32, int64) { return 1, 10 }

func newCorruptReplica(leader int32) *ReplicaStateMachine {
	s := New(1, Config{MinISR: 1, LagTime: time.Minute, Backoff: time.Second}, oneEpoch{}, InitialLogOffsets{End: 10, Flushed: 10, HighWatermark: 2})
	s.Step(time.Time{}, PartitionMetadataReceived{Leader: leader, LeaderEpoch: 1, Replicas: []int32{1, 2}, ISR: []int32{max(leader, 1)}})
	s.Step(time.Time{}, CorruptionChanged{IsCorrupt: true})
	return s
}

func TestAfterAFailedRefill(t *testing.T) {
	type outcome struct{ fetches, rebuilds, isCandidate, offersSalvage bool }
	two := []int32{2}
	for name, c := range map[string]struct {
		leader int32
		result repair.Result
		want   outcome
	}{
		"the follower is corrupt too":              {1, repair.Result{Corrupt: two}, outcome{isCandidate: true, offersSalvage: true}},
		"the follower is away":                     {1, repair.Result{Silent: two}, outcome{isCandidate: true, offersSalvage: true}},
		"the leader has made progress":             {1, repair.Result{Filled: 1, Corrupt: two}, outcome{isCandidate: true}},
		"the leader has other bytes":               {2, repair.Result{Different: two}, outcome{rebuilds: true}},
		"the leader is corrupt too":                {2, repair.Result{Corrupt: two}, outcome{fetches: true, isCandidate: true}},
		"the leader shares only one of the ranges": {2, repair.Result{Corrupt: two, Different: two}, outcome{}},
		"the leader is away":                       {2, repair.Result{Silent: two}, outcome{}},
		"the leader lacks the offsets":             {2, repair.Result{OutOfRange: two}, outcome{fetches: true}},
		"there is no leader":                       {-1, repair.Result{Different: two}, outcome{isCandidate: true}},
	} {
		s, now := newCorruptReplica(c.leader), time.Unix(1, 0)
		eff := s.Step(now, RepairAttempted{c.result, 1, []int32{1, 2}, OffsetRange{4, 5}})
		_, fetches := s.NextFetchRequest(now)
		dir, _ := s.DirectoryToAssign()
		if got := (outcome{fetches, s.RebuildReason() == Unrepairable, dir == DirHere, eff.OfferSalvage}); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

// Otherwise the replicas would pass the leadership round for ever.
func TestLeaderHandsOverOnlyIfThatCanHelp(t *testing.T) {
	s, now := newCorruptReplica(1), time.Unix(1, 0)
	s.Step(now, RepairAttempted{repair.Result{Corrupt: []int32{2}}, 1, []int32{1, 2}, OffsetRange{4, 5}})
	s.Step(now, PartitionMetadataReceived{Leader: 1, LeaderEpoch: 1, PartitionEpoch: 1, Replicas: []int32{1, 2}, ISR: []int32{1, 2}, Substitute: true})
	if dir, _ := s.DirectoryToAssign(); dir != DirHere {
		t.Error("it hands over to a replica with the same corrupt range")
	}
	eff := s.Step(now, RepairAttempted{repair.Result{Different: []int32{2}}, 1, []int32{1, 2}, OffsetRange{4, 5}})
	if dir, _ := s.DirectoryToAssign(); dir != DirLost || eff.OfferSalvage {
		t.Error("it does not hand over to a replica that can read the range")
	}
}

// Replica 3 has compacted the range differently. It is corrupt elsewhere, so it stays outside the ISR, and cannot be elected.
func TestLeaderStaysUntilAReplicaThatCanReadTheRangeIsInSync(t *testing.T) {
	s, now, replicas := newCorruptReplica(1), time.Unix(1, 0), []int32{1, 2, 3}
	for i, isr := range [][]int32{{1}, {1, 2}, {1, 2, 3}} {
		s.Step(now, PartitionMetadataReceived{Leader: 1, LeaderEpoch: 1, PartitionEpoch: int32(i + 1), Replicas: replicas, ISR: isr, Substitute: len(isr) > 1})
		eff := s.Step(now, RepairAttempted{repair.Result{Corrupt: []int32{2}, Different: []int32{3}}, 1, replicas, OffsetRange{4, 5}})
		dir, _ := s.DirectoryToAssign()
		if stays := len(isr) < 3; (dir == DirHere) != stays || eff.OfferSalvage != stays {
			t.Errorf("with the ISR %v it assigns the directory %d, and offers a salvage: %t", isr, dir, eff.OfferSalvage)
		}
	}
}

func TestCorruptFollowerComparesItsLogButAppendsNothing(t *testing.T) {
	s, now := newCorruptReplica(2), time.Unix(1, 0)
	if _, ok := s.NextFetchRequest(now); ok {
		t.Fatal("a damaged follower fetches")
	}
	s.Step(now, RepairAttempted{repair.Result{OutOfRange: []int32{2}}, 1, []int32{1, 2}, OffsetRange{4, 5}})
	req, ok := s.NextFetchRequest(now)
	eff := s.Step(now, FetchResponseReceived{Request: req, Records: true, HighWatermark: 20, LogStart: 6})
	if _, again := s.NextFetchRequest(now); !ok || again || eff.Append || eff.AdvanceStart != 6 {
		t.Errorf("it fetches: %t, and again: %t, with the effects %+v", ok, again, eff)
	}
}

// The other replicas may have all committed records of the range, but can refill it only as a whole.
func TestRebuildDoesNotWaitForNewRecordsAfterATruncation(t *testing.T) {
	s, now := newCorruptReplica(2), time.Unix(1, 0)
	s.Step(now, RepairAttempted{repair.Result{Different: []int32{2}}, 1, []int32{1, 2}, OffsetRange{4, 5}})
	diverging := &EpochEndOffset{Epoch: 1, End: 8}
	req, _ := s.NextCopyRequest(nil)
	s.Step(now, CopyResponseReceived{Request: req, Diverging: diverging})
	req, _ = s.NextFetchRequest(now)
	if s.Step(now, FetchResponseReceived{Request: req, Diverging: diverging}).Truncate.Offset != 8 {
		t.Fatal("the log is not truncated")
	}
	s.Step(now, LogTruncated{End: 8})
	_, fetches := s.NextFetchRequest(now)
	if _, copies := s.NextCopyRequest(nil); fetches || !copies {
		t.Errorf("it fetches as a follower: %v; it copies: %v", fetches, copies)
	}
}

func TestLeaderAsksOnceForAnElectionIfItsRangeIsBeyondAllOtherLogs(t *testing.T) {
	s, now := newCorruptReplica(1), time.Unix(1, 0)
	for epoch, wantsElection := range []bool{true, false} {
		epoch := int32(epoch + 1)
		s.Step(now, PartitionMetadataReceived{Leader: 1, LeaderEpoch: epoch, PartitionEpoch: epoch, Replicas: []int32{1, 2}, ISR: []int32{1}})
		eff := s.Step(now, RepairAttempted{repair.Result{OutOfRange: []int32{2}}, epoch, []int32{1, 2}, OffsetRange{4, 10}})
		if dir, _ := s.DirectoryToAssign(); (dir == DirLost) != wantsElection || eff.OfferSalvage == wantsElection {
			t.Errorf("in epoch %d it assigns the directory %d, and offers a salvage: %t", epoch, dir, eff.OfferSalvage)
		}
	}
}
