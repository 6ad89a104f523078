package logstore

import (
	"fmt"
	"maps"
	"runtime"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// openStoreWithLogs returns a store with n logs that have no files.
func openStoreWithLogs(t *testing.T, n int) *Store {
	t.Helper()
	s, err := Open(Options{Dir: "/data", FS: vfs.NewMemFS()})
	if err != nil {
		t.Fatal(err)
	}
	for i := range n {
		if _, err := s.CreateLog(fmt.Sprint("t", i/1000), int32(i%1000), kafkaid.ID{1}, Config{}); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

// bytesAllocatedBy is for tests that are not parallel. It takes the best of some runs, because other goroutines count, too.
func bytesAllocatedBy(work func()) uint64 {
	var each []uint64
	for range 5 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		work()
		runtime.ReadMemStats(&after)
		each = append(each, after.TotalAlloc-before.TotalAlloc)
	}
	return slices.Min(each)
}

func TestLogsStaySorted(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		s := openStoreWithLogs(t, 0)
		for range rapid.IntRange(1, 10).Draw(r, "rounds") {
			for range rapid.IntRange(0, 10).Draw(r, "changes") {
				topic, partition := rapid.SampledFrom([]string{"a", "b"}).Draw(r, "topic"), rapid.Int32Range(0, 4).Draw(r, "partition")
				var err error
				if l, ok := s.Log(topic, partition); ok {
					err = s.DeleteLog(l)
				} else {
					_, err = s.CreateLog(topic, partition, kafkaid.ID{1}, Config{})
				}
				if err != nil {
					r.Fatal(err)
				}
			}
			want := slices.SortedFunc(maps.Values(s.mu.logs), func(a, b *Log) int { return a.key().compare(b.key()) })
			if got := s.Logs(); !slices.Equal(got, want) {
				r.Fatalf("the list has %d logs and the store %d, or their order is wrong", len(got), len(want))
			}
		}
	})
}

func TestIdleMaintenanceCopiesNoList(t *testing.T) {
	const logs = 5000
	s, now := openStoreWithLogs(t, logs), time.Now()
	bytes := bytesAllocatedBy(func() {
		if err := s.RunMaintenance(now); err != nil {
			t.Fatal(err)
		}
	})
	if bytes > logs {
		t.Errorf("a maintenance without work has allocated %d bytes for %d logs", bytes, logs)
	}
}

func TestUnchangedCheckpointCostsOneList(t *testing.T) {
	const logs = 2000
	s := openStoreWithLogs(t, logs)
	for _, l := range s.Logs() {
		l.onDisk.Store(true)
	}
	bytes := bytesAllocatedBy(func() {
		if err := s.writeHighWatermarks(); err != nil {
			t.Fatal(err)
		}
	})
	if len(s.highWatermarks.most) != logs || bytes > 40*logs {
		t.Errorf("the checkpoint has %d of %d logs, and has allocated %d bytes", len(s.highWatermarks.most), logs, bytes)
	}
}

func TestFailedCheckpointMayHoldTheHigherOffsets(t *testing.T) {
	entry := func(partition int32, offset int64) checkpoint.PartitionOffset {
		return checkpoint.PartitionOffset{Topic: "t", Partition: partition, Offset: offset}
	}
	got := mergeByHighest(offsetList{entry(0, 5), entry(1, 2), entry(3, 1)}, offsetList{entry(0, 4), entry(1, 3), entry(2, 7)})
	if want := (offsetList{entry(0, 5), entry(1, 3), entry(2, 7), entry(3, 1)}); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestMemoryOfALogWithOneBatch(t *testing.T) {
	const logs, limit = 1000, 2200
	s := openStoreWithLogs(t, 0)
	bytes := bytesAllocatedBy(func() {
		for p := range int32(logs) {
			l := s.newLog("t", p, Config{})
			l.initEmpty(time.Time{})
			l.mu.recent.push(batchPosition{})
		}
	})
	if bytes > limit*logs {
		t.Errorf("a log takes %d bytes, and the limit is %d", bytes/logs, limit)
	}
}
