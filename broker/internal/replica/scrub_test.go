package replica_test

import (
	"context"
	"errors"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/broker/internal/replica/scrub"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// runFor runs the manager's periodic tasks for a while.
func (h *testBroker) runFor(d time.Duration) {
	// Run ticks each second. A stop at the same instant would interrupt that tick's work at a random point.
	ctx, cancel := context.WithTimeout(context.Background(), d+time.Millisecond)
	defer cancel()
	h.m.Run(ctx)
}

// newScrubbedBroker returns a broker whose only partition has one record of 600 kB in each of ten segments.
func newScrubbedBroker(t *testing.T) *testBroker {
	h := newSingleBroker(t)
	cfg := defaultTopicConfig()
	cfg.Log.SegmentBytes = 1 << 20
	h.cfg["t"] = cfg
	h.c.createTopic()
	for range 10 {
		mustProduce(t, h.partition(), strings.Repeat("x", 600_000))
	}
	return h
}

func TestPeriodicScrubKeepsItsRateAndItsProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newScrubbedBroker(t)
		h.scrub = scrub.Options{Period: 2 * time.Hour, BytesPerSecond: 100_000}
		restart(t, h, func() error { return nil })
		var mu sync.Mutex
		reads := 0
		h.fault.SetBeforeCallHook(func(c vfs.FileSystemCall) {
			mu.Lock()
			defer mu.Unlock()
			if c.Op == vfs.OpRead && strings.HasSuffix(c.Path, ".log") && c.Len > 600_000 {
				reads++
			}
		})
		want := func(when string, low, high int) {
			t.Helper()
			if reads < low || reads > high {
				t.Fatalf("%s: %d segments are read, want %d to %d", when, reads, low, high)
			}
		}
		h.runFor(time.Hour - time.Second)
		want("before the first pass", 0, 0)
		h.runFor(30 * time.Second)
		want("after 30 s", 4, 5)
		if err := h.m.Close(1); err != nil {
			t.Fatal(err)
		}
		h.start()
		h.runFor(time.Hour + 50*time.Minute)
		want("after a restart", 10, 11)
		h.runFor(15 * time.Minute)
		want("in the next period", 20, 21)
	})
}

func TestFailedReadLeadsToARepair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newSingleBroker(t)
		h.c.createTopic()
		p := h.partition()
		if _, err := p.Append(time.Now(), txnBatch(1, 0, "aborted"), replica.AppendOptions{Acks: replica.AcksAll, Guard: producer.Trusted}); err != nil {
			t.Fatal(err)
		}
		endTxn(t, p, 1, false)
		f, err := h.mem.OpenFile("/data/t-0/00000000000000000000.txnindex", os.O_RDWR, 0)
		if err == nil {
			err = errors.Join(f.Truncate(0), f.Close())
		}
		q := reads.Request{CurrentEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1 << 20, Isolation: replica.Committed}
		if _, refused := reads.Fetch(p, time.Now(), q); err != nil || refused == nil {
			t.Fatalf("a reader gets records without their transaction index: %v", err)
		}
		h.runFor(2 * time.Second)
		r, err := reads.Fetch(p, time.Now(), q)
		if r.Span.Release(); err != nil || len(r.Aborted) != 1 {
			t.Errorf("after the repair: %v, %v", r.Aborted, err)
		}
	})
}
