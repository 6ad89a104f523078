package state

import (
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/repair"
	"github.com/moldau-broker/moldau/logstore/compact"
)

// testFollower is the replica 1, whose log ends at offset 10.
type testFollower struct {
	*ReplicaStateMachine

	t *testing.T
}

func newTestFollower(t *testing.T, own compact.Horizon) testFollower {
	at := InitialLogOffsets{End: 10, Flushed: 10, HighWatermark: 10}
	return testFollower{New(1, Config{MinISR: 2, LagTime: time.Minute}, oneEpoch{own}, at), t}
}

func (s testFollower) follow(epoch, uncleanEpoch int32, isr ...int32) {
	s.Step(epoch0, PartitionMetadataReceived{
		Leader: isr[0], LeaderEpoch: epoch, PartitionEpoch: epoch, Replicas: []int32{1, 2, 3}, ISR: isr, LastUncleanEpoch: uncleanEpoch,
	})
}

func (s testFollower) fetchFrom(leader compact.Horizon) Effects {
	s.t.Helper()
	request, ok := s.NextFetchRequest(epoch0)
	if !ok {
		s.t.Fatal("the follower does not fetch")
	}
	return s.Step(epoch0, FetchResponseReceived{Request: request, Records: true, HighWatermark: 50, Horizon: leader})
}

// copyFrom answers the next request of the rebuild, and appends five offsets if it is told to.
func (s testFollower) copyFrom(c *Copy, ev FetchResponseReceived, want CopyAction) {
	s.t.Helper()
	ev.Request, _ = s.NextCopyRequest(c)
	ev.Records = true
	if got := s.Step(epoch0, CopyResponseReceived{ev, c}).Copy; got != want {
		s.t.Fatalf("the response to %+v leads to the action %d, want %d", ev.Request, got, want)
	}
	if want == AppendToCopy {
		c.End += 5
	}
}

func TestFollowerContinuesOnlyBehindRemovedDeletions(t *testing.T) {
	for name, c := range map[string]struct {
		leader  compact.Horizon
		appends bool
		want    RebuildReason
	}{
		"the leader sends no horizon":        {compact.Horizon{}, true, NoRebuild},
		"it has removed only values":         {compact.Horizon{Values: 40}, true, NoRebuild},
		"the follower has the last deletion": {compact.Horizon{Values: 40, Deletions: 10}, true, NoRebuild},
		"the follower lacks it":              {compact.Horizon{Values: 40, Deletions: 11}, false, MissedDeletions},
		"the leader is removing it":          {compact.Horizon{Values: 40, Deletions: 11, Removals: compact.RemovalInProgress}, false, NoRebuild},
	} {
		s := newTestFollower(t, compact.Horizon{})
		s.follow(1, 0, 2, 3)
		eff := s.fetchFrom(c.leader)
		if eff.Append != c.appends || s.RebuildReason() != c.want {
			t.Errorf("%s: it appends: %t, and rebuilds because %v", name, eff.Append, s.RebuildReason())
		}
		if _, fetches := s.NextFetchRequest(epoch0.Add(time.Hour)); fetches && c.want != NoRebuild {
			t.Errorf("%s: it sends a fetch that could bring it into the ISR", name)
		}
	}
}

func TestIncompleteLogIsRebuiltOnlyAfterAnUncleanElection(t *testing.T) {
	for name, c := range map[string]struct {
		values       int64
		uncleanEpoch int32
		want         RebuildReason
	}{
		"a clean election":                   {11, 0, NoRebuild},
		"an unclean one":                     {11, 2, LacksValues},
		"an unclean one before its records":  {11, 1, NoRebuild},
		"an unclean one, and a complete log": {10, 2, NoRebuild},
	} {
		s := newTestFollower(t, compact.Horizon{Values: c.values})
		if s.follow(2, c.uncleanEpoch, 2); s.RebuildReason() != c.want {
			t.Errorf("%s: it rebuilds because %v", name, s.RebuildReason())
		}
	}
}

func TestCopyBeginsAgainOnlyIfItMayHaveMissedSomething(t *testing.T) {
	first := compact.Horizon{Values: 15, Deletions: 12, Removals: 2}
	for name, c := range map[string]struct {
		epoch, uncleanEpoch int32
		next                FetchResponseReceived
		want                CopyAction
	}{
		"nothing has changed":                   {1, 0, FetchResponseReceived{Horizon: first}, AppendToCopy},
		"the leader has removed more":           {1, 0, FetchResponseReceived{Horizon: compact.Horizon{Values: 15, Deletions: 12, Removals: 4}}, DiscardCopy},
		"a new leader has removed deletions":    {2, 0, FetchResponseReceived{Horizon: first}, DiscardCopy},
		"a new leader has all that it needs":    {2, 0, FetchResponseReceived{Horizon: compact.Horizon{Values: 15, Deletions: 5}}, AppendToCopy},
		"a new leader has other records":        {2, 0, FetchResponseReceived{Diverging: &EpochEndOffset{}}, DiscardCopy},
		"a new leader was elected uncleanly":    {2, 2, FetchResponseReceived{}, DiscardCopy},
		"the leader has deleted the next batch": {1, 0, FetchResponseReceived{Failure: OutOfRange}, DiscardCopy},
		"the leader does not answer":            {1, 0, FetchResponseReceived{Failure: Later}, PauseCopy},
	} {
		t.Run(name, func(t *testing.T) {
			s, fresh := newTestFollower(t, compact.Horizon{}), new(Copy)
			s.follow(1, 0, 2, 3)
			s.fetchFrom(first)
			s.copyFrom(nil, FetchResponseReceived{}, BeginCopy)
			s.copyFrom(fresh, FetchResponseReceived{Horizon: first}, AppendToCopy)
			if s.follow(c.epoch, c.uncleanEpoch, 2, 3); c.epoch > 1 && c.uncleanEpoch == 0 {
				s.copyFrom(fresh, FetchResponseReceived{}, ContinueCopy) // The new leader confirms the old log first.
			}
			if s.copyFrom(fresh, c.next, c.want); c.want != AppendToCopy {
				return
			}
			if s.IsCopyComplete(fresh) {
				t.Error("the copy is complete below the records that have replaced its values")
			}
			if s.copyFrom(fresh, c.next, c.want); !s.IsCopyComplete(fresh) {
				t.Error("the copy is not complete")
			}
		})
	}
}

func TestOldLogIsTruncatedBeforeItIsCopied(t *testing.T) {
	s := newTestFollower(t, compact.Horizon{Values: 11})
	s.follow(2, 2, 2)
	diverging := &EpochEndOffset{Epoch: 1, End: 6}
	s.copyFrom(nil, FetchResponseReceived{Diverging: diverging}, PauseCopy)
	request, _ := s.NextFetchRequest(epoch0)
	cut := s.Step(epoch0, FetchResponseReceived{Request: request, Diverging: diverging}).Truncate
	if cut.Offset != 6 || !s.MayTruncateCommitted(cut) {
		t.Fatalf("the truncation is %+v", cut)
	}
	s.Step(epoch0, LogTruncated{End: 6})
	if _, fetches := s.NextFetchRequest(epoch0); fetches {
		t.Error("the follower sends a fetch that could bring it into the ISR")
	}
	s.copyFrom(nil, FetchResponseReceived{}, BeginCopy)
}

func TestLogWithoutASecondCopyIsDroppedOnlyIfThatIsSafe(t *testing.T) {
	for name, c := range map[string]struct {
		isr      []int32
		isTiered bool
		want     TruncationKind
	}{
		"enough replicas are in sync": {[]int32{2, 3}, false, To},
		"too few are":                 {[]int32{2}, false, Keep},
		"this one still counts":       {[]int32{2, 3, 1}, false, Keep},
		"the log is tiered":           {[]int32{2}, true, To},
	} {
		s := newTestFollower(t, compact.Horizon{})
		s.follow(2, 2, c.isr...)
		s.Step(epoch0, CorruptionChanged{IsCorrupt: true})
		failed := RepairAttempted{repair.Result{Different: []int32{2}}, 2, []int32{1, 2, 3}, OffsetRange{4, 5}}
		if s.Step(epoch0, failed); !s.IsInSyncByMetadata() { // After an unclean election, the leader must first confirm the log.
			s.fetchFrom(compact.Horizon{})
			s.Step(epoch0, failed)
		}
		s.copyFrom(nil, FetchResponseReceived{}, BeginCopy)
		cut := s.Step(epoch0, CopyImpossible{IsTiered: c.isTiered}).Truncate
		if cut.Kind != c.want || c.want == To && (cut.Offset != 4 || !s.cond.LacksRecords() || s.MayTruncateCommitted(cut)) {
			t.Errorf("%s: the truncation is %+v", name, cut)
		}
	}
}

// raisedEpoch is a log whose last batch, at offset 9, has a corrupt leader epoch.
type raisedEpoch struct{ oneEpoch }

func (raisedEpoch) LastEpoch() int32                       { return 1 << 20 }
func (raisedEpoch) EndOffsetForEpoch(int32) (int32, int64) { return 1, 9 }

func TestUnverifiedLogDropsAnEpochThatNoLeaderHasReached(t *testing.T) {
	s := testFollower{New(1, Config{MinISR: 2, LagTime: time.Minute}, raisedEpoch{}, InitialLogOffsets{End: 10, Flushed: 10}), t}
	s.Step(epoch0, LogUnverified{})
	s.follow(1, 0, 2, 3)
	s.copyFrom(nil, FetchResponseReceived{Failure: OutOfRange}, PauseCopy)
	request, _ := s.NextFetchRequest(epoch0)
	s.Step(epoch0, FetchResponseReceived{Request: request, Failure: OutOfRange})
	if cut := s.Step(epoch0, LeaderOffsetsReceived{CurrentEpoch: 1, End: 10}).Truncate; cut.Kind != To || cut.Offset != 9 {
		t.Errorf("the truncation is %+v", cut)
	}
}
