package share

import (
	"errors"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/testkit/coordtest"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// testShard is a shard whose topics all have the same number of partitions.
type testShard struct {
	*coordtest.ShardSimulator

	cfg        Config
	partitions int32
	records    []coordinator.Record // Indexed by log offset.
	prunedEnd  int64
}

func newTestShard(updatesPerSnapshot int) *testShard {
	s := &testShard{partitions: 100}
	s.cfg = Config{
		UpdatesPerSnapshot: updatesPerSnapshot, PruneInterval: time.Minute, ColdSnapshotInterval: 2 * time.Minute,
		CountPartitions: func(kafkaid.ID) int32 { return s.partitions },
	}
	s.ShardSimulator = coordtest.NewShardSimulator(func() coordinator.Shard { return New(s.cfg) }, 1)
	s.OnEvent = func(e coordtest.SimulationEvent) {
		if prune, ok := e.Send.(PruneLogRequest); ok {
			s.prunedEnd = max(s.prunedEnd, prune.End)
		} else if e.Record != nil {
			s.records = append(s.records, *e.Record)
		}
	}
	return s
}

func TestRecordsEqualKafkas(t *testing.T) {
	want := coordtest.ReadHexRecords(t, "testdata/kafka-4.4-records.txt")
	k, _ := ParsePartitionKey("compat-my2tsj5e-31.group2:with:colons:erlSB0skS5O7zY_witK6eA:0")
	s := newTestShard(500)
	s.ShiftWallClock(time.UnixMilli(0x01a2acaab797).Sub(s.Now()))
	s.SubmitInput(PartitionStateRequest{PartitionKey: k, Operation: Initialize})
	for _, written := range []PartitionState{
		{DeliveryCompleteCount: 7, Batches: []StateBatch{{1, 2, 4, 1}, {4, 8, 2, 1}}},
		{StartOffset: 6, DeliveryCompleteCount: 3},
		{StartOffset: 2, DeliveryCompleteCount: 9, Batches: []StateBatch{{3, 3, 0, 1}}},
		{StartOffset: 6, DeliveryCompleteCount: 1},
	} {
		s.SubmitInput(PartitionStateRequest{PartitionKey: k, PartitionState: written, Operation: Write})
	}
	s.partitions = 0 // The topic is deleted.
	s.AdvanceClock(time.Hour)
	if diff := cmp.Diff(want, s.records); diff != "" {
		t.Error(diff)
	}
}

func TestConditionalWriteFailsOnlyAfterAnInitialization(t *testing.T) {
	s := newTestShard(1)
	submit := func(req PartitionStateRequest) PartitionStateResult {
		req.Group = "g"
		reply, _ := s.SubmitAndGetReply(req)
		return reply.Body.(PartitionStateResult)
	}
	submit(PartitionStateRequest{Operation: Initialize})
	for range 2 { // The first state has the offset 0, which its snapshots do not store.
		write := PartitionStateRequest{Operation: Write, IsConditional: true}
		write.InitOffset = submit(PartitionStateRequest{Operation: Read}).InitOffset
		for range 3 { // Updates and snapshots alternate.
			if got := submit(write); got.ErrorCode != 0 {
				t.Fatalf("a write to the same state gives %+v", got)
			}
			s.AdvanceClock(time.Hour)
			s.Failover()
		}
		submit(PartitionStateRequest{Operation: Delete})
		submit(PartitionStateRequest{Operation: Initialize})
		if got := submit(write); got.ErrorCode != kerr.FencedStateEpoch.Code {
			t.Fatalf("a write to a new state with the same epoch gives %+v", got)
		}
	}
}

// modelState is a simple model of a share partition's state. It stores each offset separately instead
// of in batches.
type modelState struct {
	stateEpoch, leaderEpoch int32
	start                   int64
	progress                [30]int // 10 * delivery count + delivery state, or 0.
}

func (m *modelState) batches() (batches []StateBatch) {
	for offset := m.start; int(offset) < len(m.progress); offset++ {
		if p := m.progress[offset]; p != 0 && offset > m.start && p == m.progress[offset-1] {
			batches[len(batches)-1].Last = offset
		} else if p != 0 {
			batches = append(batches, StateBatch{offset, offset, int8(p % 10), int16(p / 10)})
		}
	}
	return batches
}

// applyToModel applies a request and reports whether the shard must accept it.
func applyToModel(model map[PartitionKey]*modelState, req PartitionStateRequest) bool {
	switch m := model[req.PartitionKey]; {
	case req.Operation == Delete:
		delete(model, req.PartitionKey)
	case req.Operation == Initialize && m == nil:
		model[req.PartitionKey] = &modelState{stateEpoch: req.StateEpoch, start: req.StartOffset}
	case m == nil, req.Operation != Read && req.StateEpoch < m.stateEpoch, req.Operation != Initialize && req.LeaderEpoch < m.leaderEpoch:
		return false
	case req.Operation == Initialize:
		*m = modelState{stateEpoch: req.StateEpoch, leaderEpoch: m.leaderEpoch, start: req.StartOffset}
	case req.Operation == Read:
		m.leaderEpoch = req.LeaderEpoch
	default:
		m.start = max(m.start, req.StartOffset)
		for _, b := range req.Batches {
			for offset := b.First; offset <= b.Last; offset++ {
				m.progress[offset] = max(m.progress[offset], 10*int(b.DeliveryCount)+int(b.DeliveryState))
			}
		}
	}
	return true
}

func drawRequest(t *rapid.T) PartitionStateRequest {
	upTo := func(most int32) int32 { return rapid.Int32Range(0, most).Draw(t, "n") }
	req := PartitionStateRequest{
		PartitionKey:   PartitionKey{Group: "g", Partition: upTo(1)},
		PartitionState: PartitionState{StateEpoch: upTo(1), LeaderEpoch: upTo(1), StartOffset: int64(upTo(10))},
		Operation:      []PartitionStateOperation{Write, Initialize, Write, Write, Read, Write, Delete, Write}[upTo(7)],
	}
	for range upTo(4) {
		req.Batches = append(req.Batches, StateBatch{int64(upTo(29)), 29 - int64(upTo(29)), int8(upTo(4)), 1 + int16(upTo(2))})
	}
	return req
}

// TestStatesFollowModel checks that the shard agrees with a simple model after each random request. A
// second shard, which has replayed only the unpruned part of the log, must agree too.
func TestStatesFollowModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s, model := newTestShard(rapid.IntRange(0, 4).Draw(t, "updates per snapshot")), map[PartitionKey]*modelState{}
		for range 50 {
			switch rapid.IntRange(0, 9).Draw(t, "event") {
			case 3, 4:
				s.AdvanceClock(70 * time.Second)
			case 5:
				s.Failover()
			case 6:
				s.Log.FailNextAppend(&coordinator.AppendRejectedError{Err: errors.New("too few replicas")})
			}
			req := drawRequest(t)
			if reply, _ := s.SubmitAndGetReply(req); reply.Err == nil && applyToModel(model, req) != (reply.Body.(PartitionStateResult).ErrorCode == 0) {
				t.Fatalf("%#v has the wrong result %+v", req, reply.Body)
			}
			pruned := New(s.cfg)
			for _, r := range s.records[s.prunedEnd:] {
				if err := pruned.Replay(coordinator.RecordMetadata{}, r); err != nil {
					t.Fatal(err)
				}
			}
			for _, shard := range []*Shard{s.Shard().(*Shard), pruned} {
				if len(shard.states) != len(model) {
					t.Fatalf("the shard has %d states, want %d", len(shard.states), len(model))
				}
				for k, m := range model {
					if got := shard.states[k]; got.StateEpoch != m.stateEpoch || got.StartOffset != m.start || !slices.Equal(got.Batches, m.batches()) {
						t.Fatalf("%v is %+v, want %+v", k, got, m)
					}
				}
			}
		}
	})
}

func TestIdleLogShrinksToOneSnapshotPerState(t *testing.T) {
	s := newTestShard(500)
	k := PartitionKey{Group: strings.Repeat("g", cleanupBatchBytes/30)} // The snapshots need several batches.
	for k.Partition = range s.partitions {
		s.SubmitInput(PartitionStateRequest{PartitionKey: k, Operation: Initialize})
		s.SubmitInput(PartitionStateRequest{PartitionKey: k, Operation: Write})
	}
	s.Log.FailNextAppend(&coordinator.AppendRejectedError{Err: errors.New("too few replicas")})
	s.AdvanceClock(time.Hour)
	if s.prunedEnd != 200 || len(s.records) != 300 {
		t.Errorf("the log has the offsets %d to %d, want 200 to 300", s.prunedEnd, len(s.records))
	}
}

// Too few replicas cannot commit the earlier records either.
func TestRefusalDoesNotWaitForEarlierRecords(t *testing.T) {
	s := newTestShard(500)
	s.Log.PauseCommits()
	if _, ok := s.SubmitAndGetReply(PartitionStateRequest{PartitionKey: PartitionKey{Group: "a"}, Operation: Initialize}); ok {
		t.Fatal("the first write was answered before its commit")
	}
	s.Log.FailNextAppend(&coordinator.AppendRejectedError{Err: errors.New("too few replicas")})
	if r, ok := s.SubmitAndGetReply(PartitionStateRequest{PartitionKey: PartitionKey{Group: "b"}, Operation: Initialize}); !ok || r.Err == nil {
		t.Errorf("the refused write has the answer %+v (%t), want an error at once", r, ok)
	}
}

func TestMergeAtExtremeOffsets(t *testing.T) {
	got := sortAndMergeBatches([]StateBatch{{math.MaxInt64, math.MaxInt64, 2, 1}, {math.MinInt64, math.MaxInt64, 0, 1}}, Unknown)
	if diff := cmp.Diff([]StateBatch{{0, math.MaxInt64 - 1, 0, 1}, {math.MaxInt64, math.MaxInt64, 2, 1}}, got); diff != "" {
		t.Error(diff)
	}
}

func TestCorruptRecordsAreErrors(t *testing.T) {
	for _, r := range coordtest.ReadHexRecords(t, "testdata/kafka-4.4-records.txt") {
		for n := range r.Value {
			if New(Config{}).Replay(coordinator.RecordMetadata{}, coordinator.Record{Key: r.Key, Value: r.Value[:n]}) == nil {
				t.Errorf("the first %d bytes of %x were accepted", n, r.Value)
			}
		}
	}
}
