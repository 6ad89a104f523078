package replica_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/broker/internal/replica/rebuild"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/compact"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

func runWithCompactedTopic(t *testing.T, f func(t *testing.T, c *cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c, compacted := newCluster(t, 2), defaultTopicConfig()
		compacted.Log.Compact = true
		for _, h := range c.homes {
			h.cfg = map[string]replica.TopicConfig{"t": compacted}
		}
		c.createTopic()
		f(t, c)
	})
}

// copyFrom returns a FetchCopy that gets one batch at a time from a broker.
func copyFrom(t *testing.T, leader *testBroker) rebuild.FetchCopy {
	return func(_ context.Context, _ *replica.Partition, f state.FetchRequest) rebuild.CopyResponse {
		r, err := reads.Fetch(leader.partition(), time.Now(), reads.Request{
			Offset: f.Offset, CurrentEpoch: f.CurrentEpoch, LastFetchedEpoch: f.LastEpoch, MaxBytes: 1, MinOne: true, Rebuild: true,
		})
		ev := state.FetchResponseReceived{Request: f, Diverging: r.Diverging, HighWatermark: r.HighWatermark, LogStart: r.LogStart, Horizon: r.Horizon}
		switch {
		case isErrorOfType[*replica.OffsetError](err):
			ev.Failure = state.OutOfRange
		case err != nil:
			ev.Failure = state.Later
		default:
			return rebuild.CopyResponse{Event: ev, Records: takeRecordBytes(t, r), Epochs: r.Epochs}
		}
		return rebuild.CopyResponse{Event: ev}
	}
}

// replicateOrRebuild is replicateOnce, followed by the steps of a rebuild if one is due.
func replicateOrRebuild(t *testing.T, leader, follower *testBroker) {
	t.Helper()
	replicateOnce(t, leader, follower)
	r := follower.m.Rebuilder.NewRebuild(follower.partition(), copyFrom(t, leader))
	defer r.Close()
	for progress, err := true, error(nil); progress && follower.partition().NeedsRebuild(); {
		if progress, err = r.Step(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

// write produces one batch for each record. A record is "key=value", or "key" for a tombstone.
func (h *testBroker) write(records ...string) {
	h.c.t.Helper()
	for _, record := range records {
		b := batch.NewBuilder(batch.DefaultHeaderFields(0, -1))
		if key, value, ok := strings.Cut(record, "="); ok {
			b.Append(time.Now().UnixMilli(), []byte(key), []byte(value))
		} else {
			b.Append(time.Now().UnixMilli(), []byte(key), nil)
		}
		if _, err := h.partition().Produce(time.Now(), b.Build(), replica.ProduceOptions{Acks: replica.AcksLeader}); err != nil {
			h.c.t.Fatal(err)
		}
	}
}

// compactAway lets the cleaner remove the old values of a broker, and its tombstones unless it must keep them.
func (h *testBroker) compactAway(wait time.Duration) {
	for range 2 {
		h.write("filler="+strings.Repeat("x", 200), "filler="+strings.Repeat("x", 200))
		h.store.CompactNow(context.Background(), logstore.CleanerConfig{MapBytes: 1 << 14})
		time.Sleep(wait)
	}
}

// table returns the keys that a consumer of the whole log ends up with.
func (h *testBroker) table() map[string]string {
	table, p := map[string]string{}, h.partition()
	for b, err := range p.Log().Batches(p.Log().StartOffset(), p.Log().EndOffset()) {
		if err != nil {
			h.c.t.Fatal(err)
		}
		it := b.Records(1 << 20)
		for it.Next() {
			if r := it.Record(); r.Value == nil {
				delete(table, string(r.Key))
			} else {
				table[string(r.Key)] = string(r.Value)
			}
		}
		it.Close()
	}
	return table
}

// runWithAbsentFollower leaves the second broker behind with a key whose tombstone the leader has removed.
func runWithAbsentFollower(t *testing.T, f func(t *testing.T, leader, follower *testBroker)) {
	runWithCompactedTopic(t, func(t *testing.T, c *cluster) {
		a, b := c.homes[0], c.homes[1]
		for _, h := range c.homes {
			cfg := h.cfg["t"]
			cfg.Log.SegmentBytes, cfg.Log.DeleteRetention, cfg.Log.MinCleanableRatio = 300, time.Minute, -1
			h.cfg["t"] = cfg
			h.m.Options().Timing.CompactionHold = time.Minute
			h.partition().SetConfig(time.Now(), &cfg)
		}
		a.write("deleted=1", "stays=1")
		replicateOnce(t, a, b)
		c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: metadata.LeaderAsBefore, ISR: []int32{1}})
		a.write("later=1", "deleted")
		a.compactAway(3 * time.Minute)
		f(t, a, b)
	})
}

func expectSameTable(t *testing.T, leader, follower *testBroker) {
	t.Helper()
	for range 20 {
		replicateOrRebuild(t, leader, follower)
		time.Sleep(time.Second)
	}
	if got, want := follower.table(), leader.table(); !maps.Equal(got, want) || follower.partition().Log().EndOffset() != leader.partition().Log().EndOffset() {
		t.Errorf("the follower has %.9v, want %.9v\n%s", got, want, &follower.log)
	}
}

func TestRebuildBringsNoDeletedKeyBack(t *testing.T) {
	for name, before := range map[string]func(t *testing.T, leader *testBroker){
		"the leader has run all the time": func(*testing.T, *testBroker) {},
		"the leader has restarted":        func(t *testing.T, a *testBroker) { restart(t, a, func() error { return nil }) },
		"the leader has lost its journal": func(t *testing.T, a *testBroker) {
			restart(t, a, func() error { return a.mem.Remove("/data/" + logstore.JournalFile) })
		},
		"the leader has deleted its first records": func(t *testing.T, a *testBroker) {
			if err := a.partition().Log().AdvanceStartOffset(1); err != nil {
				t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			runWithAbsentFollower(t, func(t *testing.T, a, b *testBroker) {
				before(t, a)
				if expectSameTable(t, a, b); !strings.Contains(b.log.String(), "replica rebuilt") {
					t.Errorf("the follower logs %s", &b.log)
				}
				if got, want := b.partition().Log().Horizon(), a.partition().Log().Horizon(); got.Deletions != want.Deletions {
					t.Errorf("the follower has the horizon %+v, and the leader %+v", got, want)
				}
			})
		})
	}
}

func restart(t *testing.T, h *testBroker, whileDown func() error) {
	t.Helper()
	if err := errors.Join(h.m.Close(1), whileDown()); err != nil {
		t.Fatal(err)
	}
	h.start()
}

func TestOldLogServesUntilTheSwitch(t *testing.T) {
	runWithAbsentFollower(t, func(t *testing.T, a, b *testBroker) {
		replicateOnce(t, a, b)
		r := b.m.Rebuilder.NewRebuild(b.partition(), copyFrom(t, a))
		defer r.Close()
		for range 3 {
			if _, err := r.Step(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		a.c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: 2, ISR: []int32{2}, LeaderRecoveryState: 1})
		b.write("new=1")
		if got := b.table(); b.partition().NeedsRebuild() || fmt.Sprint(got) != "map[deleted:1 new:1 stays:1]" {
			t.Errorf("the elected replica has %v", got)
		}
	})
}

// The leader's cleaner runs after each step. It keeps its tombstones for the rebuild, unless that has paused for too long.
func TestRebuildBesideTheLeadersCleaner(t *testing.T) {
	for seed := range uint64(12) {
		runWithAbsentFollower(t, func(t *testing.T, a, b *testBroker) {
			random := rand.New(rand.NewPCG(seed, 1))
			for key := range 10 {
				a.write(fmt.Sprint(key, "=1"))
			}
			replicateOnce(t, a, b)
			r := b.m.Rebuilder.NewRebuild(b.partition(), copyFrom(t, a))
			defer r.Close()
			for step := 0; b.partition().NeedsRebuild(); step++ {
				if _, err := r.Step(t.Context()); err != nil || step > 200 {
					t.Fatalf("seed %d, step %d: %v", seed, step, err)
				}
				if step < 10 {
					a.write(fmt.Sprint(random.IntN(10)))
					a.compactAway([]time.Duration{3 * time.Minute, 2 * time.Hour}[seed%2])
				}
			}
			if expectSameTable(t, a, b); strings.Contains(b.log.String(), "begins again") != (seed%2 == 1) {
				t.Errorf("seed %d: the follower logs %s", seed, &b.log)
			}
		})
	}
}

func TestRebuildOnADiskWithoutRoomForTwoCopies(t *testing.T) {
	for _, minISR := range []int{1, 2} {
		runWithAbsentFollower(t, func(t *testing.T, a, b *testBroker) {
			cfg := b.partition().Config()
			cfg.MinISR = minISR
			b.partition().SetConfig(time.Now(), &cfg)
			replicateOnce(t, a, b)
			r := b.m.Rebuilder.NewRebuild(b.partition(), copyFrom(t, a))
			defer r.Close()
			_, err := r.Step(t.Context())
			b.fault.AddRule(vfs.FaultRule{Op: vfs.OpWrite, Path: "new/t-0/*.log", Err: syscall.ENOSPC})
			for step := 0; step < 2 && err == nil; step++ {
				_, err = r.Step(t.Context())
			}
			if isKept := b.partition().Log().EndOffset() > 0; isKept != (minISR == 2) || errors.Is(err, logdir.ErrFull) != isKept {
				t.Errorf("with min.insync.replicas=%d, the old log is kept: %t: %v", minISR, isKept, err)
			}
			b.fault.ClearRules()
			expectSameTable(t, a, b)
		})
	}
}

// The record that has replaced the older value is lost before the follower gets it. So the follower has nothing to truncate.
func TestFirstFetchWithGapsTakesOlderValuesBack(t *testing.T) {
	runWithCompactedTopic(t, func(t *testing.T, c *cluster) {
		a, b := c.homes[0], c.homes[1]
		mustProduce(t, a.partition(), "older")
		mustProduce(t, a.partition(), "both")
		c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: metadata.LeaderAsBefore, ISR: []int32{1}})
		copied := batchOf("both")
		copied.SetBaseOffset(1)
		copied.SetLeaderEpoch(0)
		ask, _, _ := b.partition().NextFetchRequest(time.Now())
		response := okFetchResponse(ask, 3)
		response.Horizon = compact.Horizon{Values: 3}
		b.partition().OnFetchResponse(time.Now(), response, copied)
		restart(t, b, func() error { return nil })
		c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: 1, ISR: []int32{1}, LeaderRecoveryState: 1})
		if replicateOrRebuild(t, a, b); storedValues(t, b.partition()) != "older both" {
			t.Errorf("the follower has %q", storedValues(t, b.partition()))
		}
	})
}

func TestNewReplicaCopiesACompactedLogOnce(t *testing.T) {
	runWithAbsentFollower(t, func(t *testing.T, a, b *testBroker) {
		restart(t, b, func() error { return b.mem.RemoveAll("/data") })
		if expectSameTable(t, a, b); strings.Contains(b.log.String(), "rebuild") {
			t.Errorf("the follower logs %s", &b.log)
		}
	})
}
