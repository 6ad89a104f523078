package replica_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// drainWaiter reports whether w was woken, and returns the tags of its changed partitions. It resets both.
func drainWaiter(w *replica.FetchWaiter) (woken bool, tags []any) {
	select {
	case <-w.WakeupChan():
		woken = true
	default:
	}
	for _, c := range w.DrainChangedPartitions(nil) {
		tags = append(tags, c.Tag)
	}
	return woken, tags
}

func TestWhatWakesWhom(t *testing.T) {
	c := newCluster(t, 2)
	c.createTopic()
	a, b := c.homes[0], c.homes[1]
	p := a.partition()
	uncommitted, committed, logEnd := replica.NewFetchWaiter(), replica.NewFetchWaiter(), replica.NewFetchWaiter()
	p.Watch(uncommitted, replica.Uncommitted, "u")
	p.Watch(committed, replica.Committed, "c")
	p.Watch(logEnd, replica.LogEnd, "l")
	check := func(what string, want ...string) {
		t.Helper()
		for i, w := range []*replica.FetchWaiter{uncommitted, committed, logEnd} {
			woken, tags := drainWaiter(w)
			got := "quiet"
			if woken {
				got = "woken"
			} else if len(tags) > 0 {
				got = "marked"
			}
			if got != want[i] {
				t.Errorf("%s: waiter %d is %s, want %s", what, i, got, want[i])
			}
		}
	}
	check("nothing", "quiet", "quiet", "quiet")
	if _, err := p.Produce(time.Now(), txnBatch(5, 0, "x"), replica.ProduceOptions{Guard: producer.Trusted}); err != nil {
		t.Fatal(err)
	}
	check("append", "quiet", "quiet", "woken")
	replicateOnce(t, a, b)
	replicateOnce(t, a, b)
	check("committed in an open transaction", "woken", "marked", "marked")
	endTxn(t, p, 5, true)
	check("marker", "quiet", "quiet", "woken")
	replicateOnce(t, a, b)
	replicateOnce(t, a, b)
	check("transaction over", "woken", "woken", "marked")
	if _, err := p.DeleteRecords(canceledContext(t), 1); err == nil {
		t.Fatal("the follower has deleted already")
	}
	check("log start", "marked", "marked", "marked")
	c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: 2})
	check("leadership", "woken", "woken", "woken")
	c.commitMetadata(&metadata.RemoveTopicRecord{TopicID: id1})
	check("deleted", "woken", "woken", "woken")
	late := replica.NewFetchWaiter()
	p.Watch(late, replica.Uncommitted, "late").Stop()
	if woken, _ := drainWaiter(late); !woken {
		t.Error("who comes to a partition that has gone waits for ever")
	}
}

func TestRetentionIsNoticed(t *testing.T) {
	h := newSingleBroker(t)
	h.c.createTopic()
	p := h.partition()
	mustProduce(t, p, "a")
	w := replica.NewFetchWaiter()
	p.Watch(w, replica.Uncommitted, "u")
	if err := p.Log().AdvanceStartOffset(1); err != nil { // Retention moves the log start in this way.
		t.Fatal(err)
	}
	h.m.Refresh(time.Now(), h.m.Dirs()[0])
	if _, tags := drainWaiter(w); len(tags) != 1 {
		t.Error("the log start moved unnoticed")
	}
	h.m.Refresh(time.Now(), h.m.Dirs()[0])
	if _, tags := drainWaiter(w); len(tags) != 0 {
		t.Error("nothing moved, and it was noticed")
	}
}

func TestCompactionWaitsForTheController(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, cfg := newSingleBroker(t), defaultTopicConfig()
		cfg.Log.Compact, cfg.Log.SegmentBytes = true, 100
		h.cfg["t"] = cfg
		h.c.createTopic()
		for range 3 {
			mustProduce(t, h.partition(), "a")
		}
		for _, isCutOff := range []bool{true, false} {
			h.m.Options().IsCutOff = func() bool { return isCutOff }
			h.runFor(time.Minute)
			log := h.partition().Log()
			before := log.Size()
			if log.Store().CompactNow(t.Context(), logstore.CleanerConfig{MapBytes: 1 << 14}); (log.Size() == before) != isCutOff {
				t.Errorf("cut off %v: the cleaner has left %d of %d bytes", isCutOff, log.Size(), before)
			}
		}
	})
}

func TestRetentionWaitsForTheController(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, cfg := newSingleBroker(t), defaultTopicConfig()
		cfg.Log.RetentionAge = time.Minute
		h.cfg["t"] = cfg
		h.c.createTopic()
		mustProduce(t, h.partition(), "a")
		for want, isCutOff := range []bool{true, false} {
			h.m.Options().IsCutOff = func() bool { return isCutOff }
			if h.runFor(11 * time.Minute); h.partition().Log().StartOffset() != int64(want) {
				t.Errorf("cut off %v: the log starts at %d", isCutOff, h.partition().Log().StartOffset())
			}
		}
	})
}

// TestOneWaiterManyPartitions checks that a waiter that watches many partitions reports only the
// changed ones, each of them once. A stopped watch must report nothing.
func TestOneWaiterManyPartitions(t *testing.T) {
	h := newSingleBroker(t)
	h.c.commitMetadata(&metadata.TopicRecord{Name: "t", TopicID: id1})
	var parts []*replica.Partition
	var watches []*replica.PartitionWatch
	w := replica.NewFetchWaiter()
	for n := range int32(10) {
		h.c.commitMetadata(partitionRecord(id1, n, []int32{1}, []int32{1}, 0))
		p, err := h.m.Partition("t", n)
		if err != nil {
			t.Fatal(err)
		}
		parts = append(parts, p)
		watches = append(watches, p.Watch(w, replica.Uncommitted, n))
	}
	mustProduce(t, parts[3], "a")
	mustProduce(t, parts[7], "b")
	mustProduce(t, parts[3], "c")
	woken, tags := drainWaiter(w)
	if !woken || len(tags) != 2 || tags[0] != int32(3) || tags[1] != int32(7) {
		t.Errorf("woken %v, changed %v", woken, tags)
	}
	watches[3].Stop()
	watches[3].Stop()
	mustProduce(t, parts[3], "d")
	if woken, tags := drainWaiter(w); woken || len(tags) != 0 {
		t.Errorf("after Stop: woken %v, changed %v", woken, tags)
	}
}

// TestWatchAndRead checks that a reader misses no records if it calls Watch before it reads.
func TestWatchAndRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newSingleBroker(t)
		h.c.createTopic()
		p := h.partition()
		const total = 200
		done := make(chan int64)
		go func() {
			w := replica.NewFetchWaiter()
			defer p.Watch(w, replica.Uncommitted, nil).Stop()
			var next int64
			for next < total {
				r, err := reads.Fetch(p, time.Now(), reads.Request{Offset: next, CurrentEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1 << 20})
				if err != nil {
					t.Error(err)
					break
				}
				if next += int64(len(parseBatches(t, takeRecordBytes(t, r)))); next < total && next == p.Log().HighWatermark() {
					<-w.WakeupChan()
					w.DrainChangedPartitions(nil)
				}
			}
			done <- next
		}()
		for i := range total {
			mustProduce(t, p, "x")
			if i%10 == 0 {
				time.Sleep(time.Millisecond)
			}
		}
		if got := <-done; got != total {
			t.Errorf("read %d", got)
		}
	})
}

func BenchmarkMarkHundredConsumers(b *testing.B) {
	h := newSingleBroker(b)
	h.c.createTopic()
	p := h.partition()
	for range 100 {
		p.Watch(replica.NewFetchWaiter(), replica.Uncommitted, nil)
	}
	b.ReportAllocs()
	for b.Loop() {
		p.NotifyWatermark()
	}
}

// A fetch session reads only marked partitions. A client that fetches at once after its produce must find the records.
func TestWatchesAreMarkedBeforeTheProducerIsAnswered(t *testing.T) {
	runWithTwoBrokers(t, func(t *testing.T, c *cluster) {
		p := c.homes[0].partition()
		a, answer, waiting := mustProduce(t, p, "a"), make(chan error), 0
		go func() { answer <- p.WaitUntilCommitted(t.Context(), a) }()
		synctest.Wait()
		p.OnCommit(func() { waiting = p.Waiters() }) // It runs with the marking, under the lock.
		replicateOnce(t, c.homes[0], c.homes[1])
		replicateOnce(t, c.homes[0], c.homes[1])
		if err := <-answer; err != nil || waiting != 1 {
			t.Errorf("%d producers waited while the watches were marked, want 1; the answer is %v", waiting, err)
		}
	})
}

func TestReplicasTakeTurnsAtRefreshes(t *testing.T) {
	h := newSingleBroker(t)
	h.c.createTopic()
	d := h.m.Dirs()[0]
	h.m.SetUnrefreshed(d, replica.MaxRefreshes+2)
	for _, want := range []int{replica.MaxRefreshes, 2, 1} { // The third turn begins a round with the one real replica.
		if got := len(h.m.TakeReplicasToRefresh(d)); got != want {
			t.Errorf("a turn has %d replicas, want %d", got, want)
		}
	}
	h.m.SetUnrefreshed(d, 2*replica.MaxRefreshes)
	p := h.partition()
	p.SetFull()
	if h.m.Refresh(time.Now(), h.m.Dirs()[0]); p.Condition().IsDiskFull {
		t.Error("a replica that refuses records has waited for its turn, although the disk has room")
	}
}
