package logstore

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/internal/wal"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/logstore/vfs/vfstest"
)

var (
	// manualWAL makes no checkpoint and no direct sync in a short test.
	manualWAL = SyncOptions{Mode: SyncAlways, Manual: true}
	// tinyWAL syncs two small batches directly, and makes a checkpoint after five frames.
	tinyWAL = SyncOptions{Mode: SyncAlways, Manual: true, DirectBytes: 170, CheckpointBytes: 6 * 4096}
)

// walFiles is a vfs.FaultRule path for both files of the write-ahead log.
const walFiles = WALFolder + "/*"

func openSynced(t testing.TB, disk vfs.FS, sync SyncOptions) *Store {
	t.Helper()
	s, err := tryOpenStoreWith(Options{Dir: dataDir, FS: disk, Sync: sync}, Config{})
	mustSucceed(t, err)
	return s
}

func createLogs(t testing.TB, s *Store, n int) (logs []*Log) {
	t.Helper()
	for i := range int32(n) {
		logs = append(logs, createLog(t, s, "t", i, testID, Config{}))
	}
	return logs
}

// appendDurably appends one record to each log, and waits until all are durable.
func appendDurably(t testing.TB, value string, logs ...*Log) {
	t.Helper()
	for _, l := range logs {
		mustAppend(t, l, plainBatch(1, t0, value))
	}
	for _, l := range logs {
		mustSucceed(t, l.WaitDurable(context.Background(), l.EndOffset()))
	}
}

// endAfterPowerCut returns the end offset of the log t-0 after a power cut that loses all unsynced writes.
func endAfterPowerCut(t testing.TB, disk *vfs.MemFS) int64 {
	t.Helper()
	if l, ok := openSynced(t, disk.SimulateCrash(nil, vfs.CrashLoseAll), manualWAL).Log("t", 0); ok {
		if corruption := l.Corruption(); corruption != nil {
			t.Fatal(corruption)
		}
		return l.EndOffset()
	}
	return 0
}

func countSyncs(faults *vfs.FaultFS) *atomic.Int64 {
	var syncs atomic.Int64
	faults.SetBeforeSyncHook(func(vfs.FileSystemCall) { syncs.Add(1) })
	return &syncs
}

// The first round of a log also syncs its announcement in the journal. The creation of its files needs no sync.
func TestSyncsOfARoundDoNotDependOnItsLogs(t *testing.T) {
	slow.Test(t)
	for _, n := range []int{1, 10_000} {
		disk := vfs.NewMemFS()
		faults := vfs.NewFaultFS(disk)
		logs := createLogs(t, openSynced(t, faults, manualWAL), n)
		syncs := countSyncs(faults)
		for round, want := range []int64{2, 1, 1} {
			if appendDurably(t, "value", logs...); syncs.Load() != want {
				t.Errorf("round %d of %d logs has made %d syncs, want %d", round, n, syncs.Load(), want)
			}
			syncs.Store(0)
		}
	}
}

func TestRoundAllocatesNothingForEachLog(t *testing.T) {
	s, err := tryOpenStoreWith(Options{Dir: t.TempDir(), Sync: manualWAL}, Config{})
	mustSucceed(t, err)
	defer closeWithoutFlush(t, s)
	logs, b := createLogs(t, s, 100), plainBatch(1, t0, "value")
	fewest := uint64(math.MaxUint64) // The first rounds make their buffers, and other goroutines may allocate, too.
	for range 10 {
		for _, l := range logs {
			mustAppend(t, l, b)
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		logs[0].RequestSync()
		s.RunRound()
		runtime.ReadMemStats(&after)
		fewest = min(fewest, after.Mallocs-before.Mallocs)
	}
	if fewest > 20 || logs[99].DurableOffset() != 10 {
		t.Errorf("a round of 100 logs allocates %d times", fewest)
	}
}

// Many producers wait for their records on a disk with slow syncs, while checkpoints run.
func TestConcurrentAppendsShareRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const producers, records = 20, 10
		disk := vfs.NewMemFS()
		faults := vfs.NewFaultFS(disk)
		s := openSynced(t, faults, SyncOptions{Mode: SyncAlways, CheckpointBytes: 8 * 4096})
		var frames atomic.Int64
		faults.SetBeforeSyncHook(func(e vfs.FileSystemCall) {
			if strings.Contains(e.Path, WALFolder) {
				frames.Add(1)
				time.Sleep(10 * time.Millisecond)
			}
		})
		var wg sync.WaitGroup
		for _, l := range createLogs(t, s, producers) {
			wg.Go(func() {
				for range records {
					appendDurably(t, "value", l)
				}
			})
		}
		wg.Wait()
		after := openSynced(t, disk.SimulateCrash(nil, vfs.CrashLoseAll), manualWAL)
		for _, l := range after.Logs() {
			if l.EndOffset() != records {
				t.Errorf("%s ends at %d after a power cut, want %d", l.name(), l.EndOffset(), records)
			}
		}
		if after.LogCount() != producers || frames.Load() > 3*records {
			t.Errorf("%d logs are left after %d frames, want %d after at most %d", after.LogCount(), frames.Load(), producers, 3*records)
		}
		closeStore(t, s)
	})
}

func TestIdleStoreStopsWriting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		faults := vfs.NewFaultFS(vfs.NewMemFS())
		s := openSynced(t, faults, SyncOptions{Mode: SyncAlways})
		appendDurably(t, "value", createLogs(t, s, 1)...)
		idle := func() {
			for range 130 {
				time.Sleep(time.Second)
				mustSucceed(t, s.RunMaintenance(time.Now()))
			}
			synctest.Wait()
		}
		idle()
		if contents, err := wal.Read(faults, dataDir, wal.SyncMark{}); err != nil || len(contents.Logs) > 0 {
			t.Errorf("no checkpoint has emptied the write-ahead log: %v", err)
		}
		faults.StartTrace(dataDir)
		if idle(); faults.DrainTrace() != "" {
			t.Error("an idle store writes")
		}
		closeStore(t, s)
	})
}

func TestLargeAppendDelaysNoOtherLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemFS()
		faults := vfs.NewFaultFS(disk)
		s := openSynced(t, faults, SyncOptions{Mode: SyncAlways, DirectBytes: 1000})
		logs, slowSync := createLogs(t, s, 2), make(chan struct{})
		faults.SetBeforeSyncHook(func(e vfs.FileSystemCall) {
			if strings.HasSuffix(e.Path, ".log") {
				<-slowSync
			}
		})
		mustAppend(t, logs[0], plainBatch(1, t0, strings.Repeat("x", 1000)))
		appendDurably(t, "small", logs[1])
		time.Sleep(time.Second)
		if logs[0].DurableOffset() != 0 || s.SyncDelay() != time.Second {
			t.Errorf("during its sync, the log is durable up to %d and the delay is %v", logs[0].DurableOffset(), s.SyncDelay())
		}
		close(slowSync)
		if mustSucceed(t, logs[0].WaitDurable(t.Context(), 1)); endAfterPowerCut(t, disk) != 1 {
			t.Error("a power cut takes the large batch")
		}
		closeStore(t, s)
	})
}

func TestSyncModes(t *testing.T) {
	for name, c := range map[string]struct {
		mode                          SyncMode
		atOnce, afterMaintenance, end int64
		calls                         int
	}{
		"on request, only the request syncs":  {SyncOnRequest, 0, 0, 1, 1},
		"always, the maintenance syncs, too":  {SyncAlways, 0, 1, 1, 1},
		"assumed, all is durable and no sync": {SyncAssumed, 1, 1, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			disk := vfs.NewMemFS()
			s := openSynced(t, disk, SyncOptions{Mode: c.mode, Manual: true})
			l, calls := createLogs(t, s, 1)[0], 0
			l.SetSyncListener(func(err error) { mustSucceed(t, err); calls++ })
			if mustAppend(t, l, plainBatch(1, t0, "value")); l.DurableOffset() != c.atOnce {
				t.Errorf("the durable offset is %d after the append, want %d", l.DurableOffset(), c.atOnce)
			}
			mustSucceed(t, s.RunMaintenance(t0))
			if s.RunRound(); l.DurableOffset() != c.afterMaintenance {
				t.Errorf("the durable offset is %d after a maintenance, want %d", l.DurableOffset(), c.afterMaintenance)
			}
			l.RequestSync()
			s.RunRound()
			if end := endAfterPowerCut(t, disk); l.DurableOffset() != 1 || end != c.end || calls != c.calls || s.NeedsRound() {
				t.Errorf("durable up to %d, a power cut leaves %d, %d calls of the listener; want 1, %d, %d", l.DurableOffset(), end, calls, c.end, c.calls)
			}
			if wal.Exists(disk, dataDir) != (c.mode == SyncAlways) {
				t.Errorf("the store has a write-ahead log: %v", c.mode != SyncAlways)
			}
		})
	}
}

func TestRoundMakesTheStartOffsetDurable(t *testing.T) {
	for _, mode := range []SyncMode{SyncOnRequest, SyncAlways} {
		disk := vfs.NewMemFS()
		l := createLogs(t, openSynced(t, disk, SyncOptions{Mode: mode, Manual: true}), 1)[0]
		appendDurably(t, "value", l, l, l)
		l.SetHighWatermark(3)
		if mustSucceed(t, l.AdvanceStartOffset(2)); l.DurableStartOffset() != 0 {
			t.Error("the start offset counts as durable before a sync")
		}
		mustSucceed(t, l.WaitDurable(t.Context(), 0))
		after, _ := openSynced(t, disk.SimulateCrash(nil, vfs.CrashLoseAll), manualWAL).Log("t", 0)
		if l.DurableStartOffset() != 2 || after.StartOffset() != 2 || after.DurableStartOffset() != 2 {
			t.Errorf("the durable start is %d, and a power cut leaves %d; want 2", l.DurableStartOffset(), after.StartOffset())
		}
	}
}

// The kernel drops the writes of a failed sync, and the next sync succeeds.
func TestFailedSyncIsNeverTriedAgain(t *testing.T) {
	t.Run("of a frame", func(t *testing.T) {
		disk := vfs.NewMemFS()
		faults := vfs.NewFaultFS(disk)
		s := openSynced(t, faults, manualWAL)
		logs := createLogs(t, s, 2)
		appendDurably(t, "value", logs...)
		faults.AddRule(vfs.FaultRule{Op: vfs.OpSync, Path: walFiles, Err: syscall.EIO, Discard: true})
		for _, l := range logs {
			mustAppend(t, l, plainBatch(1, t0, "value"))
			if _, ok := errors.AsType[*LogFailedError](l.WaitDurable(t.Context(), 2)); !ok || l.DurableOffset() != 1 {
				t.Errorf("%s is durable up to %d, and has the error %v", l.name(), l.DurableOffset(), l.Err())
			}
		}
		if s.FailedLog() == nil || s.Close(1) == nil || endAfterPowerCut(t, disk) != 1 {
			t.Error("the store stops cleanly, or has lost the earlier record")
		}
	})
	t.Run("of a checkpoint", func(t *testing.T) {
		disk := vfs.NewMemFS()
		faults := vfs.NewFaultFS(disk)
		s := openSynced(t, faults, manualWAL)
		appendDurably(t, "value", createLogs(t, s, 1)...)
		faults.AddRule(vfs.FaultRule{Op: vfs.OpSync, Path: "*.log", Err: syscall.EIO, Discard: true})
		var err error
		for range 3 {
			err = s.RunMaintenance(time.Now().Add(time.Hour))
			s.RunRound()
		}
		if !errors.Is(err, syscall.EIO) || s.Close(1) == nil || endAfterPowerCut(t, disk) != 1 {
			t.Errorf("the write-ahead log has given up the record; the maintenance reports %v", err)
		}
		closeWithoutFlush(t, openSynced(t, disk, manualWAL)) // The page cache has the record, but the disk does not.
		if endAfterPowerCut(t, disk) != 1 {
			t.Error("a restart without a reboot has not written the record again")
		}
	})
}

func TestFullDiskFailsNoLogWithWAL(t *testing.T) {
	for calls := 0; ; calls++ {
		disk := vfs.NewMemFS()
		filling := vfstest.NewFillingDisk(disk)
		s := openSynced(t, filling, manualWAL)
		logs := createLogs(t, s, 3)
		appendDurably(t, "old", append(logs, logs...)...)
		l := logs[0]
		filling.FillAfter(calls)
		_, err := l.Append(t0, plainBatch(1, t0, "new"), 2, producer.Client)
		for _, err := range []error{err, l.WaitDurable(t.Context(), 3), logs[1].Truncate(1), s.DeleteLog(logs[2])} {
			if err != nil && !l.IsDiskFull(err) || s.FailedLog() != nil {
				t.Fatalf("full after %d calls: %v", calls, err)
			}
		}
		wasFull := filling.HasRejected()
		after := openSynced(t, disk.SimulateCrash(nil, vfs.CrashLoseAll), manualWAL)
		if got, _ := after.Log("t", 0); got.EndOffset() < l.DurableOffset() || after.Has("t", 2) || after.MayHaveLostCommits() {
			t.Fatalf("full after %d calls: a power cut leaves %d of %d records, and %d logs", calls, got.EndOffset(), l.DurableOffset(), after.LogCount())
		}
		filling.Free()
		mustSucceed(t, s.RunMaintenance(t0))
		if s.RunRound(); l.DurableOffset() != l.EndOffset() || endAfterPowerCut(t, disk) != l.EndOffset() {
			t.Fatalf("full after %d calls: the log does not become durable when the disk has room", calls)
		}
		if closeStore(t, s); !wasFull {
			return
		}
	}
}

// tinyDisk reports a size of 4 MiB for each path that exists.
type tinyDisk struct{ vfs.FS }

func (d tinyDisk) Usage(path string) (total, usable int64, err error) {
	_, err = d.Stat(path)
	return 4 << 20, 4 << 20, err
}

func TestWALLeavesASmallDiskToTheRecords(t *testing.T) {
	disk := vfs.NewMemFS()
	s := openSynced(t, tinyDisk{disk}, manualWAL)
	logs := createLogs(t, s, 1)
	for range 300 { // Each round takes a block of 4 KiB.
		appendDurably(t, "value", logs...)
		s.RunRound()
	}
	files, err := vfs.StatEntries(disk, filepath.Join(dataDir, WALFolder))
	mustSucceed(t, err)
	if size := files[0].Size() + files[1].Size(); size > 4<<20/16 {
		t.Errorf("the write-ahead log takes %d bytes of a disk of 4 MiB", size)
	}
	if end := endAfterPowerCut(t, disk); end != 300 {
		t.Errorf("a power cut leaves %d of 300 records", end)
	}
}

func TestStoreStartsOnAFullDiskWithWAL(t *testing.T) {
	for _, stop := range []func(testing.TB, *Store){closeStore, closeWithoutFlush} {
		disk := vfs.NewMemFS()
		filling := vfstest.NewFillingDisk(disk)
		s := openSynced(t, filling, manualWAL)
		appendDurably(t, "value", createLogs(t, s, 1)...)
		mustSucceed(t, s.Close(1))
		s = openSynced(t, filling, manualWAL)
		stop(t, s)
		filling.FillAfter(0)
		s = openSynced(t, filling, manualWAL)
		filling.Free()
		appendDurably(t, "value", s.Logs()...)
		if mustSucceed(t, s.RunMaintenance(t0)); !wal.Exists(disk, dataDir) || endAfterPowerCut(t, disk) != 2 {
			t.Error("the store has no write-ahead log although the disk has room, or has lost a record")
		}
	}
}

func TestMayHaveLostCommits(t *testing.T) {
	for name, c := range map[string]struct {
		runs []SyncMode // Each ends with a kill, and the last with a power cut.
		want bool
	}{
		"with a write-ahead log":          {[]SyncMode{SyncAlways}, false},
		"without one":                     {[]SyncMode{SyncOnRequest}, true},
		"after it was turned off":         {[]SyncMode{SyncAlways, SyncOnRequest}, true},
		"just after it was turned on":     {[]SyncMode{SyncOnRequest, SyncAlways}, false},
		"after two runs that both had it": {[]SyncMode{SyncAlways, SyncAlways}, false},
	} {
		t.Run(name, func(t *testing.T) {
			disk := vfs.NewMemFS()
			for i, mode := range c.runs {
				s := openSynced(t, disk, SyncOptions{Mode: mode, Manual: true})
				if i == 0 && mode == SyncAlways {
					appendDurably(t, "value", createLogs(t, s, 1)...)
				} else if i == 0 {
					mustAppend(t, createLogs(t, s, 1)[0], plainBatch(1, t0, "acknowledged without a sync"))
				}
				closeWithoutFlush(t, s)
			}
			s := openSynced(t, disk.SimulateCrash(nil, vfs.CrashLoseAll), manualWAL)
			if s.MayHaveLostCommits() != c.want || !c.want && endAfterPowerCut(t, disk) != 1 {
				t.Errorf("MayHaveLostCommits is %v, want %v; the log ends at %d", s.MayHaveLostCommits(), c.want, endAfterPowerCut(t, disk))
			}
		})
	}
}

// An older release refuses a journal of version 2, and Apache Kafka refuses the folder.
func TestOtherProgramsAreKeptOutUntilACleanStop(t *testing.T) {
	disk := vfs.NewMemFS()
	check := func(when string, version byte, hasFolder bool) {
		t.Helper()
		after := disk.SimulateCrash(rand.New(rand.NewPCG(1, 1)), vfs.CrashLoseAll)
		file, err := vfs.ReadFile(after, dataDir+"/"+JournalFile)
		if mustSucceed(t, err); file[11] != version || wal.Exists(after, dataDir) != hasFolder {
			t.Errorf("%s, the journal has version %d, want %d; the folder exists: %v", when, file[11], version, !hasFolder)
		}
	}
	s := openSynced(t, disk, manualWAL)
	appendDurably(t, "value", createLogs(t, s, 1)...)
	check("while the store runs", 2, true)
	closeStore(t, s)
	check("after a clean stop", 1, false)
	mustSucceed(t, mustOpen(t, Options{Dir: dataDir, FS: disk, Sync: manualWAL}).Close(1))
	check("after a start that has loaded no log", 1, false)
}

// BenchmarkRound appends one batch of 1 KiB to each log, and waits until all are durable. It uses the real disk.
func BenchmarkRound(b *testing.B) {
	for _, n := range []int{1, 100, 1000, 10_000} {
		b.Run(fmt.Sprintf("logs=%d", n), func(b *testing.B) {
			s, err := tryOpenStoreWith(Options{Dir: b.TempDir(), MaxFiles: 2 * n, Sync: SyncOptions{Mode: SyncAlways}}, Config{})
			mustSucceed(b, err)
			defer closeWithoutFlush(b, s)
			logs, records := createLogs(b, s, n), batchOfSize(1, 1024)
			appendDurably(b, "creates the files", logs...)
			b.SetBytes(int64(n * len(records)))
			b.ReportAllocs()
			for b.Loop() {
				for _, l := range logs {
					_, err := l.Append(t0, records, 1, producer.Client)
					mustSucceed(b, err)
				}
				for _, l := range logs {
					mustSucceed(b, l.WaitDurable(b.Context(), l.EndOffset()))
				}
			}
		})
	}
}

func TestSlowDeletionsAreSpreadOverMaintenances(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, deleted := openStore(t, vfs.NewMemFS(), Config{}), 0
		for range 5 {
			s.scheduleDeletion(t0, func() error { deleted++; time.Sleep(100 * time.Millisecond); return nil })
		}
		for _, want := range []int{3, 5} {
			if mustSucceed(t, s.RunMaintenance(t0)); deleted != want {
				t.Errorf("%d deletions are done, want %d", deleted, want)
			}
		}
	})
}

// The append has put the log into the queue of the old store, and has started no round there.
func TestMovedLogGetsItsRoundsFromTheNewStore(t *testing.T) {
	stores, err := openTwoStores(vfs.NewMemFS(), Config{})
	mustSucceed(t, err)
	f := fencedLog{Log: createLogs(t, stores[0], 1)[0]}
	mustAppend(t, f.Log, plainBatch(1, t0, "before"))
	mustSucceed(t, f.moveTo(stores[1]))
	mustAppend(t, f.Log, plainBatch(1, t0, "after"))
	f.RequestSync()
	if stores[1].RunRound(); f.DurableOffset() != 2 {
		t.Errorf("the log is durable up to %d, want 2", f.DurableOffset())
	}
}
