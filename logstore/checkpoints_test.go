package logstore

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// failNextDirSync makes the next sync of the data directory fail. A checkpoint file that is then
// renamed into place has its new content, but a power cut may bring back the old content.
func failNextDirSync(fs *vfs.FaultFS) {
	fs.AddRule(vfs.FaultRule{Op: vfs.OpSyncDir, Path: "data", Err: syscall.EIO})
}

// readCheckpointOffset returns the offset of partition t-0 in the named checkpoint file, or 0 if the file has no
// such entry.
func readCheckpointOffset(t *testing.T, fs vfs.FS, name string) int64 {
	t.Helper()
	list, err := checkpoint.ReadOffsets(fs, dataDir+"/"+name)
	if err != nil {
		t.Fatal(err)
	}
	for _, o := range list {
		if o.Topic == "t" && o.Partition == 0 {
			return o.Offset
		}
	}
	return 0
}

// In the tests below, a checkpoint file is renamed into place, but the sync of its directory fails. A
// power cut may then leave the old file or the new one. If the log later lowers the checkpointed
// offset, no file with the higher offset may come back.

// TestUnsyncedRecoveryPoint checks that a truncation lowers the recovery point on disk, even if the
// last write of the checkpoint was not synced. Otherwise recovery would skip new records.
func TestUnsyncedRecoveryPoint(t *testing.T) {
	for name, cut := range map[string]func(*Log) error{
		"truncate": func(l *Log) error { return l.Truncate(1) },
		"restart":  func(l *Log) error { return l.TruncateFully(1) },
	} {
		t.Run(name, func(t *testing.T) {
			disk := vfs.NewMemFS()
			fs := vfs.NewFaultFS(disk)
			s, l := openLog(t, fs, Config{SegmentBytes: 300})
			fillSegments(t, l, 4)
			if err := l.Flush(); err != nil {
				t.Fatal(err)
			}
			failNextDirSync(fs)
			if err := s.writeOffsetCheckpoints(); err == nil {
				t.Fatal("points written without a sync of the directory")
			}
			if readCheckpointOffset(t, disk, checkpoint.RecoveryPoints) == 0 {
				t.Fatal("no recovery point was written")
			}
			if err := cut(l); err != nil {
				t.Fatal(err)
			}
			for _, after := range []*vfs.MemFS{disk, disk.SimulateCrash(nil, vfs.CrashLoseAll), disk.SimulateCrash(nil, vfs.CrashKeepAll)} {
				if got := readCheckpointOffset(t, after, checkpoint.RecoveryPoints); got > 1 {
					t.Errorf("recovery point %d of a log that ends at 1", got)
				}
			}
		})
	}
}

// TestUnsyncedLogStart checks that a log that restarts below its old start offset keeps its new
// records after a power cut, even if an unsynced checkpoint had the old start offset.
func TestUnsyncedLogStart(t *testing.T) {
	disk := vfs.NewMemFS()
	fs := vfs.NewFaultFS(disk)
	s, l := openLog(t, fs, Config{})
	appendCopies(t, l, 20, plainBatch(1, t0, "value"))
	l.SetHighWatermark(20)
	if err := l.AdvanceStartOffset(15); err != nil {
		t.Fatal(err)
	}
	failNextDirSync(fs)
	if err := s.writeOffsetCheckpoints(); err == nil {
		t.Fatal("points written without a sync of the directory")
	}
	if got := readCheckpointOffset(t, disk, checkpoint.LogStarts); got != 15 {
		t.Fatalf("log start %d was written", got)
	}
	if err := l.TruncateFully(5); err != nil {
		t.Fatal(err)
	}
	appendCopies(t, l, 3, plainBatch(1, t0, "value"))
	if err := l.Flush(); err != nil {
		t.Fatal(err)
	}
	_, l = openLog(t, disk.SimulateCrash(nil, vfs.CrashLoseAll), Config{})
	if l.LocalStartOffset() != 5 || l.EndOffset() != 8 || len(batchesOf(t, l)) != 3 {
		t.Errorf("after a power cut: log [%d, %d), want [5, 8)", l.LocalStartOffset(), l.EndOffset())
	}
}

// TestUnsyncedStartKeepsFiles checks that retention deletes segment files only after the new start
// offset is durable. If the sync of the checkpoint failed, the store must write it again, although
// the offset has not changed since.
func TestUnsyncedStartKeepsFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemFS()
		fs := vfs.NewFaultFS(disk)
		cfg := Config{SegmentBytes: 300, Delete: true, RetentionBytes: 1, RetentionAge: -1}
		s, l := openLog(t, fs, cfg)
		fillSegments(t, l, 4)
		if err := l.Flush(); err != nil {
			t.Fatal(err)
		}
		l.SetHighWatermark(l.EndOffset())
		failNextDirSync(fs)
		if err := s.RunMaintenance(time.Now()); err == nil {
			t.Fatal("retention without a sync of the directory")
		}
		for _, path := range []string{"00000000000000000000.log"} {
			if _, err := disk.Stat(l.filePath(path)); err != nil {
				t.Errorf("file is gone before the start is durable: %v", err)
			}
		}
		if err := s.RunMaintenance(time.Now().Add(s.opt.RetentionInterval)); err != nil {
			t.Fatal(err)
		}
		after := disk.SimulateCrash(nil, vfs.CrashLoseAll)
		if got := readCheckpointOffset(t, after, checkpoint.LogStarts); got != l.LocalStartOffset() {
			t.Errorf("log start %d is durable, files below %d are gone", got, l.LocalStartOffset())
		}
	})
}

// TestUnsyncedValueComesBack checks that the store rewrites a checkpoint file when the high watermark
// returns to its last synced value. The rewrite is needed because a failed write in between left
// another value in the file.
func TestUnsyncedValueComesBack(t *testing.T) {
	disk := vfs.NewMemFS()
	fs := vfs.NewFaultFS(disk)
	s, l := openLog(t, fs, Config{})
	appendCopies(t, l, 20, plainBatch(1, t0, "value"))
	l.SetHighWatermark(5)
	if err := s.RunMaintenance(t0); err != nil {
		t.Fatal(err)
	}
	l.SetHighWatermark(10)
	failNextDirSync(fs)
	if err := s.writeHighWatermarks(); err == nil {
		t.Fatal("written without a sync of the directory")
	}
	if err := l.Truncate(5); err != nil {
		t.Fatal(err)
	}
	if err := s.writeHighWatermarks(); err != nil {
		t.Fatal(err)
	}
	for _, after := range []*vfs.MemFS{disk, disk.SimulateCrash(nil, vfs.CrashLoseAll)} {
		if got := readCheckpointOffset(t, after, checkpoint.HighWatermarks); got != 5 {
			t.Errorf("high watermark %d on disk, is 5", got)
		}
	}
}
