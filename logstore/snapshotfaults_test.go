package logstore

import (
	"errors"
	"io/fs"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

func TestScrubDeletesACorruptSnapshot(t *testing.T) {
	stopped := newStoppedLog(t, true)
	file := stopped.dir + "/" + logfiles.FileName(stopped.batches[len(stopped.batches)/2].segment, logfiles.SnapshotSuffix)
	overwrite(t, stopped.disk, file, 8, []byte("corrupt"))
	openAndScrub(t, stopped.disk)
	if _, err := stopped.disk.Stat(file); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the snapshot is still there: %v", err)
	}
}

// A start replaces a corrupt snapshot and is killed. The next one scans no segment.
func TestSnapshotOfAKilledStartIsSynced(t *testing.T) {
	stopped := newStoppedLog(t, true)
	file := stopped.dir + "/" + logfiles.FileName(stopped.batches[len(stopped.batches)-1].base+1, logfiles.SnapshotSuffix)
	if err := vfs.WriteFileAtomic(stopped.disk, file, []byte("corrupt")); err != nil {
		t.Fatal(err)
	}
	stopped.disk.SetClock(time.Now)
	s, _ := openLog(t, stopped.disk, corruptLogConfig)
	if err := s.CloseWithoutFlush(); err != nil {
		t.Fatal(err)
	}
	s, _ = openLog(t, stopped.disk, corruptLogConfig)
	closeStore(t, s)
	content, err := vfs.ReadFile(stopped.disk.SimulateCrash(nil, vfs.CrashLoseAll), file)
	if _, invalid := producer.DecodeSnapshot(content); err != nil || invalid != nil {
		t.Errorf("after a clean stop and a power cut: %v, %v", err, invalid)
	}
}
