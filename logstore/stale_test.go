package logstore

// Each test lets one goroutine of a broker act between two steps of another.

import (
	"bytes"
	"errors"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// onceBefore runs do once, just before the first call of the given kind whose path ends in suffix.
func onceBefore(disk *vfs.FaultFS, op vfs.Op, suffix string, do func()) {
	disk.SetBeforeCallHook(func(c vfs.FileSystemCall) {
		if c.Op == op && strings.HasSuffix(c.Path, suffix) {
			disk.SetBeforeCallHook(nil)
			do()
		}
	})
}

// A move would leave the files of a repair behind.
func TestMoveWaitsForARepair(t *testing.T) {
	disk, cfg := vfs.NewMemFS(), Config{SegmentBytes: 400}
	home, l := openLog(t, disk, cfg)
	away := openSibling(t, disk, home, cfg)
	fillSegments(t, l, 3)
	commitAll(l)
	good := firstBatch(t, l, 0)
	corruptFile(t, disk, l.filePath(logfiles.FileName(0, logfiles.LogSuffix)), func(b []byte) []byte { b[70] ^= 0x40; return b })
	l.closeIdleFiles()
	scrubAll(t, l)

	m := NewMove(l, away, nil)
	err := l.Refill(l.CorruptRanges()[0], func(yield func([]byte, error) bool) {
		_, _, err := m.Copy(1 << 20)
		if done, failed := m.Finish(); done || errors.Join(err, failed) != nil {
			t.Fatalf("during the repair, the move is done: %v, with the errors %v and %v", done, err, failed)
		}
		yield(good, nil)
	})
	mustSucceed(t, err)
	if done, err := m.Finish(); done || err != nil {
		t.Fatalf("with a copy from before the repair, the move is done: %v, with the error %v", done, err)
	}
	_, _, err = m.Copy(1 << 20)
	if done, failed := m.Finish(); !done || errors.Join(err, failed) != nil {
		t.Fatal(err, failed)
	}

	l.closeIdleFiles()
	if got := firstBatch(t, l, 0); !bytes.Equal(got, good) {
		t.Errorf("the log counts as repaired, and serves the damaged batch: %v", got.CheckCRC())
	}
}

// SetConfig must wait for retention, which removes the segments from which it takes the tiered start.
func TestTieringBeginsDuringRetention(t *testing.T) {
	disk := vfs.NewFaultFS(vfs.NewMemFS())
	cfg := Config{SegmentBytes: 400, Delete: true, RetentionAge: time.Hour, LocalRetentionAge: -1, LocalRetentionBytes: -1}
	_, l := openLog(t, disk, cfg)
	fillSegments(t, l, 3)
	commitAll(l)
	cfg.Tiered = true
	changed := make(chan struct{})
	onceBefore(disk, vfs.OpOpen, logfiles.SnapshotSuffix, func() {
		go func() { l.SetConfig(cfg); close(changed) }()
		for range 10_000 { // A SetConfig that waits for retention never gets there.
			runtime.Gosched()
		}
	})
	if _, err := l.ApplyRetention(t0.Add(2 * time.Hour)); err != nil {
		t.Fatal(err)
	}
	<-changed
	if start, local := l.StartOffsets(); start != local {
		t.Errorf("the log takes the offsets %d to %d for uploaded, but nothing was", start, local)
	}
}
