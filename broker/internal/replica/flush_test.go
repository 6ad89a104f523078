package replica_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// newFlushingBroker returns a single broker and the partition of its topic, which has flush.messages=1.
func newFlushingBroker(t testing.TB) (*testBroker, *replica.Partition) {
	h := newSingleBroker(t)
	cfg := defaultTopicConfig()
	cfg.Log.FlushMessages = 1
	h.cfg["t"] = cfg
	h.c.createTopic()
	return h, h.partition()
}

// TestFlushBeforeCommit checks that with flush.messages=1 the high watermark passes a record only
// after the record is synced. Acknowledged records must survive a power loss.
func TestFlushBeforeCommit(t *testing.T) {
	h, p := newFlushingBroker(t)
	var seen []int64
	h.fault.SetBeforeSyncHook(func(e vfs.FileSystemCall) {
		if strings.HasSuffix(e.Path, ".log") {
			seen = append(seen, p.Log().HighWatermark())
		}
	})
	for i := range 3 {
		a, err := produceAndSync(p, fmt.Sprint(i))
		if err != nil || p.Log().HighWatermark() != a.Last+1 {
			t.Fatalf("high watermark %d after %+v, %v", p.Log().HighWatermark(), a, err)
		}
	}
	if want := []int64{0, 1, 2}; !cmp.Equal(want, seen) {
		t.Errorf("high watermark at each sync: %v", seen)
	}
	// Power cut: only what was synced survives.
	crashed := h.mem.SimulateCrash(rand.New(rand.NewPCG(3, 4)), vfs.CrashLoseAll)
	s, err := logstore.Open(logstore.Options{Dir: "/data", FS: crashed})
	if err != nil {
		t.Fatal(err)
	}
	err = s.Load(t.Context(), func(string, int32, kafkaid.ID) (logstore.Config, logstore.PartitionDirAction) {
		return logstore.Config{}, logstore.KeepLog
	})
	if err != nil {
		t.Fatal(err)
	}
	if l, ok := s.Log("t", 0); !ok || l.EndOffset() != 3 {
		t.Error("records were lost")
	}
	if err := s.CloseWithoutFlush(); err != nil {
		t.Error(err)
	}
}

// TestFlushIsShared checks that producers that append during a sync share the next sync.
func TestFlushIsShared(t *testing.T) {
	h, p := newFlushingBroker(t)
	mustProduce(t, p, "makes the files")
	var syncs atomic.Int32
	entered, release := make(chan struct{}, 100), make(chan struct{})
	h.fault.SetBeforeSyncHook(func(e vfs.FileSystemCall) {
		if strings.HasSuffix(e.Path, ".log") {
			syncs.Add(1)
			entered <- struct{}{}
			<-release
		}
	})
	var all sync.WaitGroup
	produce := func(i int) {
		all.Go(func() {
			if _, err := produceAndSync(p, fmt.Sprint(i)); err != nil {
				t.Error(err)
			}
		})
	}
	produce(0)
	<-entered
	for i := range 20 {
		produce(i + 1)
	}
	for p.Log().EndOffset() < 22 { // The running sync must not block any append.
		runtime.Gosched()
	}
	if got := p.Log().HighWatermark(); got != 1 {
		t.Errorf("high watermark %d during the sync", got)
	}
	close(release)
	all.Wait()
	if got := syncs.Load(); got > 3 || p.Log().HighWatermark() != 22 {
		t.Errorf("%d syncs for 21 producers, high watermark %d", got, p.Log().HighWatermark())
	}
}

func TestFailedSyncTakesThePartitionOffline(t *testing.T) {
	h, p := newFlushingBroker(t)
	mustProduce(t, p, "good")
	w := replica.NewFetchWaiter()
	p.Watch(w, replica.Uncommitted, nil)
	h.fault.AddRule(vfs.FaultRule{Op: vfs.OpSync, Path: "*.log", Err: errors.New("bad block"), Times: 1})
	var off *replica.OfflineError
	if _, err := produceAndSync(p, "x"); !errors.As(err, &off) {
		t.Fatal(err)
	}
	// A second sync would succeed, but the partition must stay offline.
	if _, err := p.Produce(time.Now(), batchOf("y"), replica.ProduceOptions{}); !errors.As(err, &off) {
		t.Error(err)
	}
	if _, err := reads.Fetch(p, time.Now(), reads.Request{CurrentEpoch: -1, LastFetchedEpoch: -1}); !errors.As(err, &off) {
		t.Error(err)
	}
	if err := p.WaitUntilCommitted(t.Context(), replica.AppendResult{Last: 1}); !errors.As(err, &off) {
		t.Error(err)
	}
	select {
	case <-w.WakeupChan():
	default:
		t.Error("who watches was not told")
	}
	if log := h.log.String(); !strings.Contains(log, "bad block") || !strings.Contains(log, "/data/t-0") {
		t.Errorf("log: %s", log)
	}
}

func TestFullDiskRefusesAndGoesOn(t *testing.T) {
	h := newSingleBroker(t)
	h.c.createTopic()
	p := h.partition()
	mustProduce(t, p, "a")
	h.fault.AddRule(vfs.FaultRule{Op: vfs.OpWrite, Path: "*.log", Err: errors.New("no space left"), Times: 1})
	var refused *logstore.StorageError
	if _, err := p.Produce(time.Now(), batchOf("x"), replica.ProduceOptions{}); !errors.As(err, &refused) {
		t.Fatal(err)
	}
	mustProduce(t, p, "b")
	if got := readValues(t, p, 0, replica.Uncommitted); got != "a b" {
		t.Errorf("log holds %q", got)
	}
}

// TestApplyWaitsForNoSync checks that a replica becomes the leader without waiting for a sync of its
// log. Its high watermark advances only after the sync.
func TestApplyWaitsForNoSync(t *testing.T) {
	h, p := newFlushingBroker(t)
	mustProduce(t, p, "a")
	if err := h.m.CloseUncleanly(); err != nil {
		t.Fatal(err)
	}
	release := make(chan struct{})
	h.fault.SetBeforeSyncHook(func(e vfs.FileSystemCall) {
		if strings.HasSuffix(e.Path, ".log") {
			<-release
		}
	})
	h.openLogs()
	p = h.partition()
	if v := p.LeaderAndISR(); v.Role != state.Leader || p.Log().HighWatermark() != 0 {
		t.Errorf("before the sync: role %v, high watermark %d", v.Role, p.Log().HighWatermark())
	}
	close(release)
	if err := h.m.WaitForSyncs(t.Context()); err != nil || p.Log().HighWatermark() != 1 {
		t.Errorf("after the sync: high watermark %d, %v", p.Log().HighWatermark(), err)
	}
}

// TestStopWithUnreportedLossSyncs checks that a stop which must not count as clean still keeps the records
// of the other partitions over a power cut.
func TestStopWithUnreportedLossSyncs(t *testing.T) {
	c := newCluster(t, 2)
	h := c.homes[0]
	h.m.Dirs()[0].ID = kafkaid.ID{1} // Losses are reported by directory.
	c.createTopic()
	c.commitMetadata(topicRecords("lost", id2, []int32{2, 1}, []int32{2, 1})...)
	if err := h.m.WaitForSyncs(t.Context()); err != nil {
		t.Fatal(err)
	}
	mustProduce(t, h.partition(), "kept")
	lost, _ := h.m.Partition("lost", 0)
	if lost.Step(time.Now(), state.RecordsLost{}); !h.m.HasUnreportedLoss() {
		t.Fatal("there is no loss to report")
	}
	if err := h.m.Close(10); err != nil {
		t.Fatal(err)
	}
	h.fault = vfs.NewFaultFS(h.mem.SimulateCrash(nil, vfs.CrashLoseAll))
	h.start()
	if got := readValues(t, h.partition(), 0, replica.LogEnd); got != "kept" {
		t.Errorf("the log holds %q", got)
	}
}
