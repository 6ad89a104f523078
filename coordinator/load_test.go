package coordinator_test

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/testkit/coordtest"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// gatedLog is a log whose Replay method blocks until it can receive from gate.
type gatedLog struct {
	*coordtest.Log
	gate chan struct{}
}

func (l *gatedLog) Replay(ctx context.Context, f func(batch.Batch) error) error {
	select {
	case <-l.gate:
		return l.Log.Replay(ctx, f)
	case <-ctx.Done():
		return ctx.Err()
	}
}

func TestLoading(t *testing.T) {
	withTestRuntime(t, func(t *testing.T, r *testRuntime) {
		now := time.Now()
		if _, err := r.log.Append(now, []coordinator.Record{{Key: []byte("a"), Value: []byte("1")}}); err != nil {
			t.Fatal(err)
		}
		for producer, commit := range []bool{false, true} {
			_, err := r.log.AppendWithProducerID(now, int64(producer), 0, []coordinator.Record{{Key: []byte("b"), Value: []byte{'0' + byte(producer)}}})
			if err != nil {
				t.Fatal(err)
			}
			r.log.AppendTxnMarkerForProducer(now, int64(producer), 0, commit)
		}
		log := &gatedLog{r.log, make(chan struct{})}
		r.rt.BecomeLeader(0, 1, log)
		r.expectError(get{"a"}, coordinator.ErrLoading)
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := r.rt.WaitUntilLoaded(short); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Ready while loading: %v", err)
		}
		if _, err := r.rt.SubmitToAllShards(t.Context(), func() any { return get{"a"} }); !errors.Is(err, coordinator.ErrLoading) {
			t.Errorf("Broadcast while loading: %v", err)
		}
		close(log.gate)
		r.waitUntilLoaded()
		if a, b := r.mustSubmit(get{"a"}), r.mustSubmit(get{"b"}); a != "1" || b != "1" {
			t.Errorf("loaded a=%v b=%v; want 1 and that of the committed transaction, 1", a, b)
		}
	})
}

// TestLoadsAreBounded checks that the runtime reads at most LoadLimit logs at the same time. A broker
// may lead thousands of partitions.
func TestLoadsAreBounded(t *testing.T) {
	withTestRuntime(t, func(t *testing.T, _ *testRuntime) {
		rt := coordinator.New(coordinator.Options{
			Name:      "toy",
			NewShard:  func(int32) coordinator.Shard { return newKVShard() },
			Logger:    slog.New(slog.DiscardHandler),
			LoadLimit: 2,
		})
		gate := make(chan struct{})
		var reading atomic.Int32
		for p := range int32(5) {
			rt.BecomeLeader(p, 1, &replayCountingLog{gatedLog{coordtest.NewLog(), gate}, &reading})
		}
		for range 3 {
			synctest.Wait()
			if n := reading.Load(); n > 2 || n == 0 {
				t.Errorf("%d logs are read at once, want 1 or 2", n)
			}
			gate <- struct{}{}
		}
		close(gate)
		if err := rt.WaitUntilLoaded(t.Context()); err != nil {
			t.Fatal(err)
		}
	})
}

// replayCountingLog is a gatedLog that counts the Replay calls in progress.
type replayCountingLog struct {
	gatedLog
	reading *atomic.Int32
}

func (l *replayCountingLog) Replay(ctx context.Context, f func(batch.Batch) error) error {
	l.reading.Add(1)
	defer l.reading.Add(-1)
	return l.gatedLog.Replay(ctx, f)
}

func TestLoadThatFailsIsTriedOnce(t *testing.T) {
	withTestRuntime(t, func(t *testing.T, r *testRuntime) {
		r.log.InjectReplayError(errors.New("checksum"))
		r.rt.BecomeLeader(0, 1, r.log)
		r.waitUntilLoaded()
		r.expectError(get{"a"}, coordinator.ErrUnavailable)
		if len(r.toys) != 2 {
			t.Errorf("tried to load %d times, want 2", len(r.toys))
		}
	})
}

// The load ends in another goroutine than the one that resigns, so the test needs many tries to meet each order.
func TestLoadThatIsGivenUpIsNotAFailure(t *testing.T) {
	slow.Test(t)
	withTestRuntime(t, func(t *testing.T, _ *testRuntime) {
		var shards atomic.Int32
		rt := coordinator.New(coordinator.Options{
			Name:     "toy",
			NewShard: func(int32) coordinator.Shard { shards.Add(1); return newKVShard() },
			Logger:   slog.New(slog.DiscardHandler),
		})
		const elections = 100_000
		for epoch := range int32(elections) {
			rt.BecomeLeader(0, 2*epoch, &gatedLog{coordtest.NewLog(), make(chan struct{})})
			synctest.Wait()
			rt.ResignLeadership(0, 2*epoch+1)
			synctest.Wait()
		}
		if n := shards.Load(); n != elections {
			t.Errorf("%d elections began %d loads", elections, n)
		}
	})
}
