package logstore

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestRetentionMakesRoomWithoutAFreeByte lets all records expire while every write fails, or only those of checkpoints.
func TestRetentionMakesRoomWithoutAFreeByte(t *testing.T) {
	for name, path := range map[string]string{"the roll fails": "", "the roll works": "*checkpoint*"} {
		t.Run(name, func(t *testing.T) {
			disk := vfs.NewFaultFS(vfs.NewMemFS())
			s, l := openLog(t, disk, Config{SegmentBytes: 200, Delete: true, RetentionBytes: -1, RetentionAge: time.Hour})
			for epoch := range int32(10) {
				if _, err := l.Append(t0, plainBatch(3, t0, "expired"), epoch, 0); err != nil {
					t.Fatal(err)
				}
			}
			l.SetHighWatermark(l.EndOffset())
			if err := errors.Join(l.Flush(), s.RunMaintenance(t0)); err != nil {
				t.Fatal(err)
			}
			disk.AddRule(vfs.FaultRule{Op: vfs.OpWrite, Path: path, Times: -1, Err: syscall.ENOSPC})
			for hours := range time.Duration(3) {
				if err := s.RunMaintenance(t0.Add((2 + hours) * time.Hour)); !errors.Is(err, syscall.ENOSPC) {
					t.Fatalf("the disk was not full: %v", err)
				}
			}
			files, err := disk.ReadDir(l.Dir())
			segments := 0
			for _, f := range files {
				if strings.Contains(f.Name(), ".log") {
					segments++
				}
			}
			if err != nil || segments != 1 || l.Err() != nil {
				t.Errorf("%d segments are left, want 1; errors: %v, %v", segments, err, l.Err())
			}
			disk.ClearRules()
			if err := errors.Join(s.RunMaintenance(t0.Add(9*time.Hour)), s.Close(1)); err != nil {
				t.Fatal(err)
			}
			if _, l = openLog(t, disk, Config{}); l.StartOffset() != 30 || l.Corruption() != nil {
				t.Errorf("the log starts at %d, want 30; damage: %v", l.StartOffset(), l.Corruption())
			}
		})
	}
}

// TestFlushIntervalWithoutAFreeByte lets flush.ms pass while the file of leader epochs cannot be written.
func TestFlushIntervalWithoutAFreeByte(t *testing.T) {
	disk := vfs.NewFaultFS(vfs.NewMemFS())
	s, l := openLog(t, disk, Config{FlushInterval: time.Second})
	if _, err := l.Append(t0, plainBatch(3, t0, "x"), 1, 0); err != nil {
		t.Fatal(err)
	}
	disk.AddRule(vfs.FaultRule{Op: vfs.OpWrite, Times: -1, Err: syscall.ENOSPC})
	if err := s.RunMaintenance(t0.Add(time.Hour)); !errors.Is(err, syscall.ENOSPC) || l.Err() != nil {
		t.Fatalf("maintenance: %v; the log: %v", err, l.Err())
	}
	disk.ClearRules()
	if err := s.RunMaintenance(t0.Add(2 * time.Hour)); err != nil || l.FlushedOffset() != 3 {
		t.Errorf("the log is synced up to %d, want 3: %v", l.FlushedOffset(), err)
	}
}
