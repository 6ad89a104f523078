package replica_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

func coordinatorRecords(keys ...string) (out []coordinator.Record) {
	for _, k := range keys {
		out = append(out, coordinator.Record{Key: []byte(k), Value: []byte(strings.ToUpper(k))})
	}
	return out
}

// replayValues replays the log of a coordinator shard, and returns the record values separated by spaces.
func replayValues(t *testing.T, l coordinator.Log) string {
	t.Helper()
	var all []byte
	err := l.Replay(t.Context(), func(b batch.Batch) error {
		all = append(all, b...)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return joinRecordValues(t, all)
}

func TestShardLog(t *testing.T) {
	h := newSingleBroker(t)
	h.c.createTopic()
	p := h.partition()
	l := p.AsCoordinatorLog(0)
	calls := 0
	l.OnCommit(func() { calls++ })
	now := time.UnixMilli(1_700_000_000_000)
	if base, err := l.Append(now, coordinatorRecords("a", "b")); err != nil || base != 0 {
		t.Fatal(base, err)
	}
	if base, err := l.Append(now, []coordinator.Record{{Key: []byte("a")}}); err != nil || base != 2 {
		t.Fatal(base, err)
	}
	if l.LogEndOffset() != 3 || l.CommittedOffset() != 3 || calls != 2 {
		t.Errorf("end %d, committed %d, %d calls", l.LogEndOffset(), l.CommittedOffset(), calls)
	}
	if got := replayValues(t, l); got != "A B " {
		t.Errorf("replayed %q", got)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := l.Replay(ctx, func(batch.Batch) error { return nil }); !errors.Is(err, context.Canceled) {
		t.Error("replay goes on after its context:", err)
	}
	stop := errors.New("stop")
	if err := l.Replay(t.Context(), func(batch.Batch) error { return stop }); !errors.Is(err, stop) {
		t.Error(err)
	}
}

func TestShardLogBelongsToItsEpoch(t *testing.T) {
	h := newSingleBroker(t)
	h.c.createTopic()
	p := h.partition()
	old := p.AsCoordinatorLog(0)
	old.OnCommit(func() { t.Error("the election before hears of commits") })
	h.c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: 1})
	fresh := p.AsCoordinatorLog(1)
	calls := 0
	fresh.OnCommit(func() { calls++ })
	old.OnCommit(nil) // This late call must not remove the callback of the new epoch.
	if _, err := old.Append(time.Now(), coordinatorRecords("x")); !errors.Is(err, coordinator.ErrNotCoordinator) {
		t.Error("append of the epoch before:", err)
	}
	if _, err := fresh.Append(time.Now(), coordinatorRecords("y")); err != nil || calls != 1 {
		t.Error(err, calls)
	}
	if old.CommittedOffset() != 0 || fresh.CommittedOffset() != 1 {
		t.Errorf("committed: %d for the old epoch and %d for the new one, want 0 and 1", old.CommittedOffset(), fresh.CommittedOffset())
	}
	if got := replayValues(t, fresh); got != "Y" {
		t.Errorf("log holds %q", got)
	}
}

func TestShardLogRefuses(t *testing.T) {
	c := newCluster(t, 2)
	h := c.homes[0]
	cfg := defaultTopicConfig()
	cfg.MinISR, cfg.Rules.MaxBytes = 2, 200
	h.cfg["t"] = cfg
	c.createTopic()
	p := h.partition()
	l := p.AsCoordinatorLog(0)
	var refused *coordinator.AppendRejectedError
	var large *batch.TooLargeError
	if _, err := l.Append(time.Now(), coordinatorRecords(strings.Repeat("k", 200))); !errors.As(err, &refused) || !errors.As(err, &large) {
		t.Error("too large:", err)
	}
	if _, err := l.Append(time.Now(), coordinatorRecords("fits")); err != nil {
		t.Error(err)
	}
	c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: metadata.LeaderAsBefore, ISR: []int32{1}})
	var few *replica.NotEnoughReplicasError
	if _, err := l.Append(time.Now(), coordinatorRecords("x")); !errors.As(err, &refused) || !errors.As(err, &few) {
		t.Error("too few in sync:", err)
	}
	if l.LogEndOffset() != 1 {
		t.Error("something was written:", l.LogEndOffset())
	}
}

// TestShardLogFlushesBehind checks that with flush.messages=1 a coordinator shard appends without
// waiting for a slow disk. Its records become committed only after the sync.
func TestShardLogFlushesBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, p := newFlushingBroker(t)
		h.fault.SetBeforeSyncHook(func(e vfs.FileSystemCall) {
			if strings.HasSuffix(e.Path, ".log") {
				time.Sleep(time.Second)
			}
		})
		l := p.AsCoordinatorLog(0)
		committed := make(chan struct{}, 100)
		l.OnCommit(func() { committed <- struct{}{} })
		began := time.Now()
		for range 10 {
			if _, err := l.Append(time.Now(), coordinatorRecords("x")); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		if took := time.Since(began); took > 0 || l.CommittedOffset() != 0 {
			t.Errorf("the appends took %v and the committed offset is %d, want 0s and 0", took, l.CommittedOffset())
		}
		for l.CommittedOffset() < 10 {
			<-committed
		}
	})
}
