package logstore

import (
	"path"
	"testing"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// forEachKill starts a copy of a disk, and calls check with what a kill before each call of that start would leave.
func forEachKill(t *testing.T, mem *vfs.MemFS, cfg Config, check func(l *Log, before vfs.FileSystemCall)) {
	t.Helper()
	mem = mem.SimulateCrash(nil, vfs.CrashKeepAll)
	var left []*vfs.MemFS
	var calls []vfs.FileSystemCall
	disk := vfs.NewFaultFS(fixedBootIDFS{mem})
	disk.SetBeforeCallHook(func(c vfs.FileSystemCall) {
		if c.IsMutation() {
			left, calls = append(left, mem.SimulateCrash(nil, vfs.CrashKeepAll)), append(calls, c)
		}
	})
	s, _ := openLog(t, disk, cfg)
	closeWithoutFlush(t, s)
	for i, mem := range left {
		s, l := openLog(t, fixedBootIDFS{mem}, cfg)
		check(l, calls[i])
		closeWithoutFlush(t, s)
	}
}

func TestKilledStartRemembersALostEnd(t *testing.T) {
	mem := vfs.NewMemFS()
	s, l := openLog(t, fixedBootIDFS{mem}, corruptLogConfig)
	mustAppend(t, l, producerBatch(1, 0, 0, 1, true, t0))
	at := l.Size()
	mustAppend(t, l, markerBatch(1, 0, true, t0)) // No seal covers it.
	closeWithoutFlush(t, s)
	overwrite(t, mem, l.filePath(logfiles.FileName(0, logfiles.LogSuffix)), at, make([]byte, markerBytes))
	forEachKill(t, mem, corruptLogConfig, func(l *Log, before vfs.FileSystemCall) {
		if !l.LostEnd() {
			t.Errorf("a kill before %v hides the loss", before)
		}
	})
	for i, isLost := range []bool{true, true, false} {
		s, l = openLog(t, fixedBootIDFS{mem}, corruptLogConfig)
		if l.LostEnd() != isLost {
			t.Errorf("at start %d, LostEnd is %t", i, !isLost)
		}
		if i == 1 {
			mustAppend(t, l, plainBatch(1, t0, "v"))
		}
		closeWithoutFlush(t, s)
	}
}

// Only its indexes show the lost segment, because the epochs and the recovery point of a young log are not stored yet.
func TestKilledStartDoesNotRaiseTheLogStart(t *testing.T) {
	mem := vfs.NewMemFS()
	s, l := openLog(t, fixedBootIDFS{mem}, corruptLogConfig)
	fillSegments(t, l, 3)
	closeWithoutFlush(t, s)
	_, _ = mem.Remove(l.filePath(checkpoint.LeaderEpochs)), mem.Remove(path.Join(dataDir, checkpoint.RecoveryPoints))
	if err := mem.Remove(l.filePath(logfiles.FileName(0, logfiles.LogSuffix))); err != nil {
		t.Fatal(err)
	}
	forEachKill(t, mem, corruptLogConfig, func(l *Log, before vfs.FileSystemCall) {
		if l.StartOffset() > 0 {
			t.Errorf("after a kill before %v, the log starts at %d", before, l.StartOffset())
		}
	})
}

// The second segment may have the tombstone of a value in the first.
func TestKilledStartAdoptsNoHalfCompaction(t *testing.T) {
	stopped := newStoppedStory(t, "p|p|p", false)
	for _, name := range []string{logfiles.FileName(0, ".log.cleaned"), logfiles.FileName(1, ".log.swap")} {
		if err := vfs.WriteFileAtomic(stopped.disk, path.Join(stopped.dir, name), nil); err != nil {
			t.Fatal(err)
		}
	}
	forEachKill(t, stopped.disk.MemFS, corruptLogConfig, func(l *Log, before vfs.FileSystemCall) {
		if l.state.Load().segments[1].Size() == 0 {
			t.Errorf("after a kill before %v, the second segment is empty", before)
		}
	})
}
