package logstore

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/moldau-broker/moldau/logstore/logstoretest"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestFullDisk checks that an append that fails on a full disk leaves the log and its files
// unchanged, and that the next append succeeds.
func TestFullDisk(t *testing.T) {
	disk := vfs.NewMemFS()
	fs := vfs.NewFaultFS(disk)
	s, l := openLog(t, fs, Config{})
	mustAppend(t, l, plainBatch(3, t0, "first"))
	fs.AddRule(vfs.FaultRule{Op: vfs.OpWrite, Path: "*.log", Err: syscall.ENOSPC, PartialBytes: 40})
	_, err := l.Append(t0, plainBatch(3, t0, "second"), 1, producer.Client)
	var storage *StorageError
	if !errors.As(err, &storage) || !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("append on a full disk: %v", err)
	}
	if l.EndOffset() != 3 || l.Err() != nil {
		t.Fatalf("end %d, failed: %v", l.EndOffset(), l.Err())
	}
	if a := mustAppend(t, l, plainBatch(1, t0, "third")); a.Base != 3 {
		t.Errorf("append after the disk was full at %d", a.Base)
	}
	closeStore(t, s)
	if err := logstoretest.VerifyPartitionDir(disk, l.Dir(), true); err != nil {
		t.Error(err)
	}
}

// TestFullDiskIsTold checks that the store logs one message when appends begin to fail and one when
// they succeed again. Both must name the directory.
func TestFullDiskIsTold(t *testing.T) {
	fs := vfs.NewFaultFS(vfs.NewMemFS())
	var text strings.Builder
	s := mustOpen(t, Options{Dir: "/data", FS: fs, Logger: slog.New(slog.NewTextHandler(&text, nil))})
	defer closeStore(t, s)
	l := createLog(t, s, "t", 0, testID, Config{})
	fs.AddRule(vfs.FaultRule{Op: vfs.OpWrite, Path: "*.log", Err: syscall.ENOSPC, Times: 3})
	for range 3 {
		if _, err := l.Append(t0, plainBatch(1, t0, "x"), 1, producer.Client); !errors.Is(err, syscall.ENOSPC) {
			t.Fatal(err)
		}
	}
	mustAppend(t, l, plainBatch(1, t0, "y"))
	mustAppend(t, l, plainBatch(1, t0, "z"))
	for line, want := range map[string]int{"appends to a log fail": 1, "appends to a log succeed again": 1, "dir=" + l.Dir(): 2, "no space left": 1} {
		if got := strings.Count(text.String(), line); got != want {
			t.Errorf("%q stands %d times in the log, want %d:\n%s", line, got, want, text.String())
		}
	}
}

// TestTornWrite checks that a log refuses appends after a partial write that it could not truncate.
// The log must stay readable, and the next start must recover it.
func TestTornWrite(t *testing.T) {
	disk := vfs.NewMemFS()
	fs := vfs.NewFaultFS(disk)
	s, l := openLog(t, fs, Config{})
	want := mustAppend(t, l, plainBatch(3, t0, "first"))
	fs.AddRule(vfs.FaultRule{Op: vfs.OpWrite, Path: "*.log", Err: syscall.EIO, PartialBytes: 40})
	fs.AddRule(vfs.FaultRule{Op: vfs.OpTruncate, Path: "*.log", Err: syscall.EIO})
	for range 2 {
		var failed *LogFailedError
		if _, err := l.Append(t0, plainBatch(3, t0, "second"), 1, producer.Client); !errors.As(err, &failed) {
			t.Fatalf("append: %v", err)
		}
	}
	if got := readToEnd(t, l, 0, 1000); len(got) == 0 {
		t.Error("a failed log is not read")
	}
	if err := s.Close(1); err == nil {
		t.Error("a store with a failed log was closed as if it were clean")
	}
	s, l = openLog(t, disk, Config{})
	if _, clean := s.WasCleanShutdown(); clean || l.EndOffset() != want.Last+1 {
		t.Errorf("after restart: clean %v, end %d", clean, l.EndOffset())
	}
}

// TestFailedSync checks that a log stays failed after a failed sync, and that its flushed offset no
// longer moves. A second sync could report success although the data is lost.
func TestFailedSync(t *testing.T) {
	disk := vfs.NewMemFS()
	fs := vfs.NewFaultFS(disk)
	_, l := openLog(t, fs, Config{FlushMessages: 1})
	mustAppend(t, l, plainBatch(1, t0, "x"))
	if err := l.Flush(); err != nil || l.FlushedOffset() != 1 {
		t.Fatal(err, l.FlushedOffset())
	}
	fs.AddRule(vfs.FaultRule{Op: vfs.OpSync, Path: "*.log", Err: syscall.EIO, Discard: true})
	if a := mustAppend(t, l, plainBatch(1, t0, "x")); !a.FlushDue {
		t.Error("flush.messages=1 asks for no flush")
	}
	for range 2 {
		var failed *LogFailedError
		if err := l.Flush(); !errors.As(err, &failed) {
			t.Errorf("flush: %v", err)
		}
	}
	if l.FlushedOffset() != 1 {
		t.Errorf("flushed up to %d", l.FlushedOffset())
	}
	if _, err := l.Append(t0, plainBatch(1, t0, "x"), 1, producer.Client); err == nil {
		t.Error("a failed log took an append")
	}
}

// TestFailedRoll checks that an append fails if the log cannot roll to a new segment, and that the
// next append succeeds.
func TestFailedRoll(t *testing.T) {
	for _, rule := range []vfs.FaultRule{
		{Op: vfs.OpOpen, Path: "00000000000000000003.log"},
		{Op: vfs.OpWrite, Path: "*.snapshot", PartialBytes: 5},
		{Op: vfs.OpWrite, Path: "*.timeindex"},
		{Op: vfs.OpOpen, Path: "*.index"},
	} {
		t.Run(rule.Op.String()+" "+rule.Path, func(t *testing.T) {
			rule.Err = syscall.ENOSPC
			disk := vfs.NewMemFS()
			fs := vfs.NewFaultFS(disk)
			s, l := openLog(t, fs, Config{SegmentBytes: 150})
			mustAppend(t, l, plainBatch(3, t0, "x"))
			fs.AddRule(rule)
			if _, err := l.Append(t0, plainBatch(3, t0, "x"), 1, producer.Client); !errors.Is(err, syscall.ENOSPC) {
				t.Fatalf("append: %v", err)
			}
			if a := mustAppend(t, l, plainBatch(3, t0, "x")); a.Base != 3 || l.SegmentCount() != 2 {
				t.Errorf("appended at %d, %d segments", a.Base, l.SegmentCount())
			}
			closeStore(t, s)
			if err := logstoretest.VerifyPartitionDir(disk, l.Dir(), true); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestSharedFlush checks that all Flush calls that arrive during a sync share the next sync.
func TestSharedFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewFaultFS(vfs.NewMemFS())
		_, l := openLog(t, fs, Config{})
		mustAppend(t, l, plainBatch(1, t0, "x"))
		if err := l.Flush(); err != nil {
			t.Fatal(err)
		}
		var mu sync.Mutex
		syncs, release := 0, make(chan struct{})
		fs.SetBeforeSyncHook(func(vfs.FileSystemCall) {
			mu.Lock()
			syncs++
			mu.Unlock()
			<-release
		})
		mustAppend(t, l, plainBatch(1, t0, "x"))
		var wg sync.WaitGroup
		flush := func() {
			if err := l.Flush(); err != nil {
				t.Error(err)
			}
		}
		wg.Go(flush)
		synctest.Wait() // The first flush now blocks in the sync of offset 1.
		mustAppend(t, l, plainBatch(1, t0, "x"))
		for range 20 {
			wg.Go(flush)
		}
		synctest.Wait()
		close(release)
		wg.Wait()
		if syncs != 2 || l.FlushedOffset() != 3 {
			t.Errorf("%d syncs for 21 flushes, flushed up to %d", syncs, l.FlushedOffset())
		}
	})
}

// TestReadersDoNotWait checks that a blocked disk write blocks neither reads nor queries for offsets.
func TestReadersDoNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewFaultFS(vfs.NewMemFS())
		_, l := openLog(t, fs, Config{})
		b := plainBatch(3, t0, "x")
		mustAppend(t, l, b)
		commitAll(l)
		release := make(chan struct{})
		fs.SetBeforeCallHook(func(e vfs.FileSystemCall) {
			if e.Op == vfs.OpWrite {
				<-release
			}
		})
		var wg sync.WaitGroup
		wg.Go(func() { mustAppend(t, l, plainBatch(1, t0, "x")) })
		synctest.Wait()
		if got := readToEnd(t, l, 0, 1000); !bytes.Equal(got, b) {
			t.Error("read while a write hangs differs")
		}
		if l.SetHighWatermark(3) || l.HighWatermark() != 3 || l.EndOffset() != 3 {
			t.Error("the offsets have changed")
		}
		close(release)
		wg.Wait()
	})
}

// TestFailedSyncAtStop checks that Close returns the error of a failed sync, and that the next start
// does not report a clean shutdown.
func TestFailedSyncAtStop(t *testing.T) {
	disk := vfs.NewMemFS()
	fs := vfs.NewFaultFS(disk)
	s, l := openLog(t, fs, Config{})
	mustAppend(t, l, plainBatch(1, t0, "value"))
	fs.AddRule(vfs.FaultRule{Op: vfs.OpSync, Path: "*.log", Err: syscall.EIO, Discard: true})
	if err := s.Close(1); !errors.Is(err, syscall.EIO) {
		t.Errorf("stop with a disk that fails: %v", err)
	}
	fs.ClearRules()
	if _, clean := openStore(t, disk, Config{}).WasCleanShutdown(); clean {
		t.Error("the stop counts as clean")
	}
}
