package state

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

var epoch0 = time.Unix(5000, 0)

var alive = RegisteredBrokers{{ID: 1, Epoch: 11}, {ID: 2, Epoch: 12}, {ID: 3, Epoch: 13}}

func testConfig() Config {
	return Config{MinISR: 1, LagTime: 30 * time.Second, Backoff: time.Second}
}

// newLeaderState returns the state machine of broker 1 as the leader in epoch 1. The log is empty, and the
// replicas are the brokers 1 to n.
func newLeaderState(t *testing.T, cfg Config, n int, isr ...int32) *ReplicaStateMachine {
	t.Helper()
	s := New(1, cfg, &memLog{}, InitialLogOffsets{})
	s.Step(epoch0, alive)
	var replicas []int32
	for i := range n {
		replicas = append(replicas, int32(i+1))
	}
	eff := s.Step(epoch0, PartitionMetadataReceived{Leader: 1, LeaderEpoch: 1, PartitionEpoch: 1, Replicas: replicas, ISR: isr})
	if eff.AssignEpoch != 1 || !eff.View {
		t.Fatalf("effects of becoming leader: %+v", eff)
	}
	return s
}

func followerFetchEvent(id int32, offset, leaderEnd int64) FollowerFetchServed {
	return FollowerFetchServed{Replica: id, BrokerEpoch: int64(10 + id), Offset: offset, LeaderEnd: leaderEnd, HasEpoch: true}
}

func TestLeaderForgetsProgressInEachEpoch(t *testing.T) {
	for epoch, want := range map[int32]int64{1: 5, 2: -1, 3: -1} {
		s := newLeaderState(t, testConfig(), 3, 1, 2, 3)
		s.Step(epoch0, LeaderLogAppended{End: 5})
		s.Step(epoch0, followerFetchEvent(2, 5, 5))
		eff := s.Step(epoch0, PartitionMetadataReceived{Leader: 1, LeaderEpoch: epoch, PartitionEpoch: 3, Replicas: []int32{1, 2, 3}, ISR: []int32{1, 2}})
		if eff.HighWatermark != want {
			t.Errorf("from epoch 1 to %d: high watermark %d, want %d", epoch, eff.HighWatermark, want)
		}
	}
}

func TestFollowerJoinsOnlyByAFetchOfItsOwn(t *testing.T) {
	outOfISR := func(epoch int32) Event {
		return PartitionMetadataReceived{Leader: 1, LeaderEpoch: epoch, PartitionEpoch: 3, Replicas: []int32{1, 2}, ISR: []int32{1}}
	}
	withoutBrokerEpoch := followerFetchEvent(2, 5, 5)
	withoutBrokerEpoch.BrokerEpoch = -1
	for name, tt := range map[string]struct {
		isr    []int32
		events []Event
	}{
		"it was removed and added again":  {[]int32{1, 2}, []Event{followerFetchEvent(2, 5, 5), outOfISR(2)}},
		"it has reported its log as lost": {[]int32{1, 2}, []Event{followerFetchEvent(2, 5, 5), outOfISR(1)}},
		"it has restarted, and its fetches have no broker epoch": {[]int32{1}, []Event{
			RegisteredBrokers{alive[0], {ID: 2, Epoch: 7, Fenced: true}}, withoutBrokerEpoch, alive,
		}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newLeaderState(t, testConfig(), 2, tt.isr...)
			s.Step(epoch0, LeaderLogAppended{End: 5})
			for _, ev := range append(tt.events, ISRCheckTick{}, alive) {
				if eff := s.Step(epoch0, ev); eff.Propose != nil {
					t.Fatalf("%T makes the leader propose %+v", ev, eff.Propose)
				}
			}
			if s.Step(epoch0, withoutBrokerEpoch).Propose == nil {
				t.Error("the follower is not proposed after its fetch")
			}
		})
	}
}

func TestFlushedOnlyLeaderCommitsWhatIsFlushed(t *testing.T) {
	cfg := testConfig()
	cfg.FlushedOnly = true
	s := newLeaderState(t, cfg, 1, 1)
	if eff := s.Step(epoch0, LeaderLogAppended{End: 5}); eff.HighWatermark != -1 || eff.Flush {
		t.Errorf("append: %+v", eff)
	}
	if eff := s.Step(epoch0, LogFlushed{To: 3}); eff.HighWatermark != 3 {
		t.Errorf("flushed to 3: high watermark %d", eff.HighWatermark)
	}
	// Turning FlushedOnly off commits all records at once. Turning it on again requests a flush.
	if eff := s.Step(epoch0, ConfigChanged{testConfig()}); eff.HighWatermark != 5 {
		t.Errorf("flush.messages unset: high watermark %d", eff.HighWatermark)
	}
	s.Step(epoch0, LeaderLogAppended{End: 6})
	if eff := s.Step(epoch0, ConfigChanged{cfg}); !eff.Flush {
		t.Error("flush.messages=1 set: no flush asked for")
	}
}

func TestFlushedOnlyFollowerFetchesAfterFlush(t *testing.T) {
	cfg := testConfig()
	cfg.FlushedOnly = true
	s := New(2, cfg, &memLog{}, InitialLogOffsets{})
	s.Step(epoch0, PartitionMetadataReceived{Leader: 1, LeaderEpoch: 1, PartitionEpoch: 1, Replicas: []int32{1, 2}, ISR: []int32{1, 2}})
	ask, ok := s.NextFetchRequest(epoch0)
	if !ok {
		t.Fatal("nothing to fetch")
	}
	if eff := s.Step(epoch0, FetchResponseReceived{Request: ask, HighWatermark: 4, Records: true}); !eff.Append {
		t.Fatalf("response with records: %+v", eff)
	}
	eff := s.Step(epoch0, FollowerLogAppended{End: 4})
	if !eff.Flush || eff.HighWatermark != -1 {
		t.Errorf("written: %+v", eff)
	}
	if _, ok := s.NextFetchRequest(epoch0); ok {
		t.Error("fetches before the flush: the leader would count what may be lost")
	}
	if eff := s.Step(epoch0, LogFlushed{To: 4}); eff.HighWatermark != 4 {
		t.Errorf("flushed: high watermark %d", eff.HighWatermark)
	}
	if next, ok := s.NextFetchRequest(epoch0); !ok || next.Offset != 4 {
		t.Errorf("next fetch %+v %v", next, ok)
	}
}

func TestEligible(t *testing.T) {
	for name, tc := range map[string]struct {
		brokers RegisteredBrokers
		epoch   int64
		want    bool
	}{
		"registered":             {alive, 12, true},
		"without a broker epoch": {alive, -1, true},
		"newer than we know":     {alive, 99, false},
		"fenced":                 {RegisteredBrokers{{ID: 2, Epoch: 12, Fenced: true}}, 12, false},
		"shutting down":          {RegisteredBrokers{{ID: 2, Epoch: 12, ShuttingDown: true}}, 12, false},
		"unregistered":           {RegisteredBrokers{}, 12, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newLeaderState(t, testConfig(), 2, 1)
			s.Step(epoch0, tc.brokers)
			f := followerFetchEvent(2, 0, 0)
			f.BrokerEpoch = tc.epoch
			if eff := s.Step(epoch0, f); (eff.Propose != nil) != tc.want {
				t.Errorf("proposal %+v", eff.Propose)
			}
		})
	}
}

func TestProposalCarriesBrokerEpochs(t *testing.T) {
	s := newLeaderState(t, testConfig(), 3, 1, 3)
	eff := s.Step(epoch0, followerFetchEvent(2, 0, 0))
	want := &ISRProposal{ID: 1, LeaderEpoch: 1, PartitionEpoch: 1, ISR: []ISRMember{{1, 11}, {3, -1}, {2, 12}}}
	if diff := cmp.Diff(want, eff.Propose); diff != "" {
		t.Error(diff)
	}
	if eff := s.Step(epoch0, followerFetchEvent(2, 0, 0)); eff.Propose != nil {
		t.Error("a second proposal while one is pending")
	}
}

func TestAnswered(t *testing.T) {
	for name, tc := range map[string]struct {
		ans     AlterPartitionResponseReceived
		pending bool
		isr     []int32
	}{
		"accepted":                {AlterPartitionResponseReceived{Proposal: 1, LeaderEpoch: 1, PartitionEpoch: 2, ISR: []int32{1, 2}}, false, []int32{1, 2}},
		"accepted, no change":     {AlterPartitionResponseReceived{Proposal: 1, LeaderEpoch: 1, PartitionEpoch: 1, ISR: []int32{1, 2}}, false, []int32{1, 2}},
		"of another leader epoch": {AlterPartitionResponseReceived{Proposal: 1, LeaderEpoch: 2, PartitionEpoch: 2, ISR: []int32{1, 2}}, true, []int32{1}},
		"older than known":        {AlterPartitionResponseReceived{Proposal: 1, LeaderEpoch: 1, PartitionEpoch: 0, ISR: []int32{1, 2}}, true, []int32{1}},
		"to another proposal":     {AlterPartitionResponseReceived{Proposal: 7, LeaderEpoch: 1, PartitionEpoch: 2, ISR: []int32{1, 2}}, true, []int32{1}},
		"reverted":                {AlterPartitionResponseReceived{Proposal: 1, Verdict: Reverted}, false, []int32{1}},
		"unsettled":               {AlterPartitionResponseReceived{Proposal: 1, Verdict: Unsettled}, true, []int32{1}},
		"unanswered":              {AlterPartitionResponseReceived{Proposal: 1, Verdict: Unanswered}, true, []int32{1}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newLeaderState(t, testConfig(), 2, 1)
			first := s.Step(epoch0, followerFetchEvent(2, 0, 0)).Propose
			eff := s.Step(epoch0, tc.ans)
			if again := eff.Propose; (again != nil) != (tc.ans.Verdict == Unanswered) || again != nil && !cmp.Equal(again, first) {
				t.Errorf("proposed again: %+v", again)
			}
			if (s.pending != nil) != tc.pending || !slices.Equal(s.isr, tc.isr) {
				t.Errorf("pending %v, isr %v", s.pending, s.isr)
			}
		})
	}
}

// TestMetadataOfKnownEpochKeepsPending checks that a pending ISR proposal survives metadata whose
// partition epoch the leader already knows. The leader can learn that epoch earlier, from an
// AlterPartition response.
func TestMetadataOfKnownEpochKeepsPending(t *testing.T) {
	s := newLeaderState(t, testConfig(), 3, 1)
	s.Step(epoch0, followerFetchEvent(2, 0, 0))
	s.Step(epoch0, AlterPartitionResponseReceived{Proposal: 1, LeaderEpoch: 1, PartitionEpoch: 2, ISR: []int32{1, 2}})
	s.Step(epoch0, followerFetchEvent(3, 0, 0))
	a := PartitionMetadataReceived{Leader: 1, LeaderEpoch: 1, PartitionEpoch: 2, Replicas: []int32{1, 2, 3}, ISR: []int32{1, 2}}
	s.Step(epoch0, a)
	if s.pending == nil {
		t.Error("lost by metadata of the same partition epoch")
	}
	a.PartitionEpoch, a.ISR = 3, []int32{1, 2, 3}
	s.Step(epoch0, a)
	if s.pending != nil || !slices.Equal(s.isr, []int32{1, 2, 3}) {
		t.Errorf("after newer metadata: pending %v, isr %v", s.pending, s.isr)
	}
	a.PartitionEpoch, a.ISR = 2, []int32{1}
	if eff := s.Step(epoch0, a); eff.View {
		t.Error("older metadata taken")
	}
}

// TestIdleFollowerJoins checks that the leader proposes to add a follower to the ISR, although the
// follower's only fetch came while another ISR change was pending.
func TestIdleFollowerJoins(t *testing.T) {
	replicas := []int32{1, 2, 3}
	for name, tc := range map[string]struct {
		events []Event
		want   []int32
	}{
		"the answer comes first": {[]Event{AlterPartitionResponseReceived{Proposal: 1, LeaderEpoch: 1, PartitionEpoch: 2, ISR: []int32{1, 2}}}, []int32{1, 2, 3}},
		"the metadata comes first": {[]Event{
			PartitionMetadataReceived{Leader: 1, LeaderEpoch: 1, PartitionEpoch: 2, Replicas: replicas, ISR: []int32{1, 2}},
		}, []int32{1, 2, 3}},
		"the controller refuses": {[]Event{AlterPartitionResponseReceived{Proposal: 1, Verdict: Reverted}, ISRCheckTick{}}, []int32{1, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newLeaderState(t, testConfig(), 3, 1)
			s.Step(epoch0, followerFetchEvent(2, 0, 0))
			s.Step(epoch0, followerFetchEvent(3, 0, 0))
			var eff Effects
			for _, ev := range tc.events {
				eff = s.Step(epoch0, ev)
			}
			var got []int32
			if eff.Propose != nil {
				for _, m := range eff.Propose.ISR {
					got = append(got, m.ID)
				}
			}
			if !slices.Equal(got, tc.want) {
				t.Errorf("proposed %v, want %v", got, tc.want)
			}
		})
	}
}

// TestMinISRAfterAppend checks a leader whose ISR becomes smaller than min.insync.replicas after an
// append. A producer that waits for the commit gets NotEnoughReplicasError, and the high watermark
// stops advancing.
func TestMinISRAfterAppend(t *testing.T) {
	s := newLeaderState(t, testConfig(), 2, 1)
	s.Step(epoch0, LeaderLogAppended{End: 2})
	cfg := testConfig()
	cfg.MinISR = 2
	s.Step(epoch0, ConfigChanged{cfg})
	eff := s.Step(epoch0, CommitWaitRequested{Ticket: 1, Offset: 2})
	want := []OffsetWaitResult{{Ticket: 1, Err: &NotEnoughReplicasError{InSync: 1, Min: 2, Appended: true}}}
	if diff := cmp.Diff(want, eff.Answers); diff != "" {
		t.Error(diff)
	}
	if _, err := s.CheckRecordsCommitted(2); err == nil {
		t.Error("Committed does not tell of it")
	}
	if eff := s.Step(epoch0, LeaderLogAppended{End: 3}); eff.HighWatermark != -1 {
		t.Errorf("high watermark %d with too few in sync", eff.HighWatermark)
	}
	if eff := s.Step(epoch0, ConfigChanged{testConfig()}); eff.HighWatermark != 3 {
		t.Errorf("minimum lowered: high watermark %d", eff.HighWatermark)
	}
}

func TestWaitsAreAnsweredInOrder(t *testing.T) {
	s := newLeaderState(t, testConfig(), 2, 1, 2)
	s.Step(epoch0, LeaderLogAppended{End: 9})
	for ticket, offset := range map[WaiterID]int64{1: 5, 2: 3, 3: 9, 4: 4} {
		s.Step(epoch0, CommitWaitRequested{Ticket: ticket, Offset: offset})
	}
	s.Step(epoch0, OffsetWaitCanceled{Ticket: 4})
	tickets := func(eff Effects) (ts []WaiterID) {
		for _, a := range eff.Answers {
			ts = append(ts, a.Ticket)
		}
		return ts
	}
	if got := tickets(s.Step(epoch0, followerFetchEvent(2, 5, 9))); !slices.Equal(got, []WaiterID{2, 1}) {
		t.Errorf("at 5 answered %v", got)
	}
	eff := s.Step(epoch0, PartitionMetadataReceived{Leader: 2, LeaderEpoch: 2, PartitionEpoch: 2, Replicas: []int32{1, 2}, ISR: []int32{1, 2}})
	var lost *NotLeaderError
	if got := tickets(eff); !slices.Equal(got, []WaiterID{3}) || !errors.As(eff.Answers[0].Err, &lost) || lost.Leader != 2 {
		t.Errorf("leadership lost: %+v", eff.Answers)
	}
	if eff := s.Step(epoch0, CommitWaitRequested{Ticket: 5, Offset: 1}); !errors.As(eff.Answers[0].Err, &lost) {
		t.Errorf("wait at a follower: %+v", eff.Answers)
	}
}

// TestFollowerStopsHoldingBack checks that a caught-up follower outside the ISR holds back the high
// watermark, but only for Config.LagTime.
func TestFollowerStopsHoldingBack(t *testing.T) {
	s := newLeaderState(t, testConfig(), 2, 1)
	s.Step(epoch0, followerFetchEvent(2, 0, 0))
	s.Step(epoch0, AlterPartitionResponseReceived{Proposal: 1, Verdict: Reverted})
	if eff := s.Step(epoch0, LeaderLogAppended{End: 1}); eff.HighWatermark != -1 {
		t.Fatalf("high watermark %d, though broker 2 may join", eff.HighWatermark)
	}
	if eff := s.Step(epoch0.Add(30*time.Second), ISRCheckTick{}); eff.HighWatermark != -1 {
		t.Error("let go exactly at the limit")
	}
	if eff := s.Step(epoch0.Add(30*time.Second+1), ISRCheckTick{}); eff.HighWatermark != 1 {
		t.Errorf("high watermark %d after the lag time", eff.HighWatermark)
	}
}

func TestShrinkBoundary(t *testing.T) {
	s := newLeaderState(t, testConfig(), 2, 1, 2)
	s.Step(epoch0, LeaderLogAppended{End: 1})
	if eff := s.Step(epoch0.Add(30*time.Second), ISRCheckTick{}); eff.Propose != nil {
		t.Error("dropped exactly at the limit")
	}
	eff := s.Step(epoch0.Add(30*time.Second+1), ISRCheckTick{})
	if eff.Propose == nil || !cmp.Equal(eff.Propose.ISR, []ISRMember{{1, 11}}) {
		t.Errorf("proposal %+v", eff.Propose)
	}
}

// newFollowerState returns the state machine of broker 2 as a follower of broker 1 in leader epoch 3. Its
// log has the offsets [start, end), all from epoch 2, and its high watermark is hw.
func newFollowerState(start, hw, end int64) *ReplicaStateMachine {
	l := &memLog{base: start, start: start}
	for range end - start {
		l.append(record{epoch: 2})
	}
	s := New(2, testConfig(), l, InitialLogOffsets{Start: start, End: end, Flushed: end, HighWatermark: hw})
	s.Step(epoch0, PartitionMetadataReceived{Leader: 1, LeaderEpoch: 3, PartitionEpoch: 7, Replicas: []int32{1, 2}, ISR: []int32{1, 2}})
	return s
}

func TestBounds(t *testing.T) {
	for name, tc := range map[string]struct {
		bounds LeaderOffsetsReceived
		want   LogTruncationRequest
		next   bool // True if the follower fetches again without a backoff.
	}{
		"leader ends below us":        {LeaderOffsetsReceived{CurrentEpoch: 3, Start: 0, End: 15}, LogTruncationRequest{Kind: To, Offset: 15}, true},
		"leader ends below our start": {LeaderOffsetsReceived{CurrentEpoch: 3, Start: 0, End: 5}, LogTruncationRequest{Kind: Fully, Offset: 0, BelowHW: true}, true},
		"leader begins above us":      {LeaderOffsetsReceived{CurrentEpoch: 3, Start: 30, End: 40}, LogTruncationRequest{Kind: Fully, Offset: 30}, true},
		"leader begins at our end":    {LeaderOffsetsReceived{CurrentEpoch: 3, Start: 20, End: 40}, LogTruncationRequest{}, false},
		"not answered":                {LeaderOffsetsReceived{CurrentEpoch: 3, Failure: Later}, LogTruncationRequest{}, false},
		"fenced":                      {LeaderOffsetsReceived{CurrentEpoch: 3, Failure: Fenced}, LogTruncationRequest{}, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newFollowerState(10, 12, 20)
			ask, _ := s.NextFetchRequest(epoch0)
			if eff := s.Step(epoch0, FetchResponseReceived{Request: ask, Failure: OutOfRange}); !eff.AskBounds {
				t.Fatalf("out of range: %+v", eff)
			}
			if eff := s.Step(epoch0, LeaderOffsetsReceived{CurrentEpoch: 2, End: 1}); eff.Truncate.Kind != Keep {
				t.Fatal("answer of another epoch taken")
			}
			eff := s.Step(epoch0, tc.bounds)
			if diff := cmp.Diff(tc.want, eff.Truncate); diff != "" {
				t.Fatal(diff)
			}
			switch eff.Truncate.Kind {
			case To:
				s.Step(epoch0, LogTruncated{Start: 10, End: eff.Truncate.Offset})
			case Fully:
				s.Step(epoch0, LogTruncated{Start: eff.Truncate.Offset, End: eff.Truncate.Offset})
			}
			if _, ok := s.NextFetchRequest(epoch0); ok != tc.next {
				t.Errorf("fetches at once: %v", ok)
			}
			if _, ok := s.NextFetchRequest(epoch0.Add(time.Second)); ok != (tc.bounds.Failure != Fenced) {
				t.Errorf("fetches after the pause: %v", ok)
			}
		})
	}
}

// TestNoEpochsTruncatesToHighWatermark checks that a follower truncates to its high watermark if its
// log has no leader epochs. Such a log cannot be compared with the leader's log.
func TestNoEpochsTruncatesToHighWatermark(t *testing.T) {
	s := New(2, testConfig(), &memLog{}, InitialLogOffsets{End: 9, HighWatermark: 4})
	eff := s.Step(epoch0, PartitionMetadataReceived{Leader: 1, LeaderEpoch: 1, PartitionEpoch: 1, Replicas: []int32{1, 2}, ISR: []int32{1}})
	if want := (LogTruncationRequest{Kind: To, Offset: 4}); eff.Truncate != want {
		t.Errorf("truncation %+v", eff.Truncate)
	}
}

func TestFollowerTakesStartOnlyBelowWatermark(t *testing.T) {
	s := newFollowerState(0, 0, 5)
	ask, _ := s.NextFetchRequest(epoch0)
	if eff := s.Step(epoch0, FetchResponseReceived{Request: ask, HighWatermark: 2, LogStart: 3}); eff.AdvanceStart != -1 || eff.HighWatermark != 2 {
		t.Errorf("start 3 at watermark 2: %+v", eff)
	}
	if eff := s.Step(epoch0, FetchResponseReceived{Request: ask, HighWatermark: 3, LogStart: 3}); eff.AdvanceStart != 3 {
		t.Errorf("start 3 at watermark 3: %+v", eff)
	}
}

func TestFetchFailures(t *testing.T) {
	s := newFollowerState(0, 0, 5)
	ask, _ := s.NextFetchRequest(epoch0)
	s.Step(epoch0, FetchResponseReceived{Request: ask, Failure: Later})
	if _, ok := s.NextFetchRequest(epoch0.Add(time.Second - 1)); ok || !s.FetchBackoffDeadline().Equal(epoch0.Add(time.Second)) {
		t.Error("no pause after a failure")
	}
	now := epoch0.Add(time.Second)
	s.Step(now, FetchResponseReceived{Request: ask, Records: true})
	s.Step(now, FollowerAppendFailed{End: 5})
	now = now.Add(time.Second)
	if _, ok := s.NextFetchRequest(now); !ok {
		t.Error("records that were not written are not fetched again")
	}
	s.Step(now, FetchResponseReceived{Request: ask, Failure: Fenced})
	if _, ok := s.NextFetchRequest(now.Add(time.Hour)); ok {
		t.Error("fetches on, though fenced")
	}
	s.Step(now, PartitionMetadataReceived{Leader: 1, LeaderEpoch: 4, PartitionEpoch: 8, Replicas: []int32{1, 2}, ISR: []int32{1, 2}})
	if f, ok := s.NextFetchRequest(now); !ok || f.CurrentEpoch != 4 {
		t.Error("does not fetch in the new epoch")
	}
}

func TestCompare(t *testing.T) {
	// The epochs 1, 3 and 5 begin at the offsets 0, 10 and 20. The log ends at 30.
	l := &memLog{records: make([]record, 30), epochs: []EpochEndOffset{{1, 0}, {3, 10}, {5, 20}}}
	for name, tc := range map[string]struct {
		last      int32
		offset    int64
		start     int64
		diverging *EpochEndOffset
		ok        bool
	}{
		"same epoch, inside":       {3, 15, 0, nil, true},
		"same epoch, at its end":   {3, 20, 0, nil, true},
		"same epoch, past its end": {3, 21, 0, &EpochEndOffset{3, 20}, true},
		"newest, at the end":       {5, 30, 0, nil, true},
		"newest, past the end":     {5, 31, 0, &EpochEndOffset{5, 30}, true},
		"an epoch we never had":    {4, 15, 0, &EpochEndOffset{3, 20}, true},
		"newer than any":           {6, 30, 0, nil, false},
		"older than any":           {0, 0, 0, nil, true},
		"below the start":          {4, 5, 8, nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			d, ok := CheckLogDivergence(l, tc.last, tc.offset, tc.start)
			if diff := cmp.Diff(tc.diverging, d); diff != "" {
				t.Error(diff)
			}
			if ok != tc.ok {
				t.Errorf("in range %v, want %v", ok, tc.ok)
			}
		})
	}
}

func TestViewChecks(t *testing.T) {
	v := newLeaderState(t, testConfig(), 2, 1).LeaderAndISR()
	var e *LeaderEpochMismatchError
	if err := v.CheckLeaderEpoch(0); !errors.As(err, &e) || !e.IsFenced() {
		t.Error("older epoch:", err)
	}
	if err := v.CheckLeaderEpoch(2); !errors.As(err, &e) || e.IsFenced() {
		t.Error("newer epoch:", err)
	}
	if v.CheckLeaderEpoch(1) != nil || v.CheckLeaderEpoch(-1) != nil || v.CheckIsLeader() != nil || v.CheckFollowerMayFetch(2, true) != nil {
		t.Error("a good request is refused")
	}
	if v.CheckFollowerMayFetch(3, true) == nil || v.CheckFollowerMayFetch(1, true) == nil {
		t.Error("a stranger, or the leader itself, may fetch as a follower")
	}
	if newFollowerState(0, 0, 1).LeaderAndISR().CheckIsLeader() == nil {
		t.Error("a follower takes itself for the leader")
	}
}

// TestAppendedDoesNotAllocate checks that the leader handles an append and a follower's fetch without
// allocating memory.
func TestAppendedDoesNotAllocate(t *testing.T) {
	s := newLeaderState(t, testConfig(), 2, 1, 2)
	end := int64(1000) // Go never allocates for small integers, which would hide an allocation.
	if n := testing.AllocsPerRun(100, func() {
		end++
		s.Step(epoch0, LeaderLogAppended{End: end})
		s.Step(epoch0, followerFetchEvent(2, end, end))
		s.CheckRecordsCommitted(end)
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func BenchmarkAppendedThreeReplicas(b *testing.B) {
	s := New(1, testConfig(), &memLog{}, InitialLogOffsets{})
	s.Step(epoch0, alive)
	s.Step(epoch0, PartitionMetadataReceived{Leader: 1, LeaderEpoch: 1, PartitionEpoch: 1, Replicas: []int32{1, 2, 3}, ISR: []int32{1, 2, 3}})
	b.ReportAllocs()
	var end int64
	for b.Loop() {
		end++
		s.Step(epoch0, LeaderLogAppended{End: end})
		s.Step(epoch0, followerFetchEvent(2, end, end))
		s.Step(epoch0, followerFetchEvent(3, end, end))
	}
}

func TestFollowerKnowsTheElectionFirst(t *testing.T) {
	s, now := newFollowerState(0, 0, 5), epoch0
	for _, ms := range []int64{10, 20, 40, 80, 160, 320, 640, 1000, 1000} {
		ask, _ := s.NextFetchRequest(now)
		s.Step(now, FetchResponseReceived{Request: ask, Failure: Early})
		if got := s.FetchBackoffDeadline().Sub(now); got.Milliseconds() != ms {
			t.Fatalf("a pause of %v, want %d ms", got, ms)
		}
		now = s.FetchBackoffDeadline()
	}
}
