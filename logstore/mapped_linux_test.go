package logstore

import (
	"bytes"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/mmap"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// openMappedLog returns a log on the real disk whose offset index is large enough for a mapping.
func openMappedLog(t *testing.T) (*Store, *Log) {
	t.Helper()
	s, l := openLogOnDisk(t, Options{}, Config{IndexIntervalBytes: 1})
	appendCopies(t, l, 2000, plainBatch(1, t0, "value"))
	f, err := vfs.OS.OpenFile(s.pathInDataDir(lockName), os.O_RDONLY, 0)
	mustSucceed(t, err)
	defer f.Close()
	if _, ok := vfs.PrepareMapping(f); !ok || mmap.LockableBytes() < 1<<20 {
		t.Skip("SKIP mapped logs: the temporary directory is not mapped, or RLIMIT_MEMLOCK is too low")
	}
	return s, l
}

// mappedFiles returns the lines of /proc/self/maps for the files of a store.
func mappedFiles(t *testing.T, s *Store) (lines string) {
	t.Helper()
	maps, err := os.ReadFile("/proc/self/maps")
	mustSucceed(t, err)
	for line := range strings.Lines(string(maps)) {
		if strings.Contains(line, s.Dir()) {
			lines += line
		}
	}
	return lines
}

// readMapped returns a span that has its batches in a mapping.
func readMapped(t *testing.T, l *Log, offset int64) BatchSpan {
	t.Helper()
	span, err := readSpan(l, offset, 1000, ToEnd)
	mustSucceed(t, err)
	if got := span.Mapped(); got == nil || !bytes.Equal(got, spanBytes(t, span)) {
		t.Fatalf("the mapping has %d other bytes than the %d of the span", len(got), span.Len())
	}
	return span
}

func TestDeletedLogLeavesNoMapping(t *testing.T) {
	s, l := openMappedLog(t)
	span := readMapped(t, l, 300)
	if mapped := mappedFiles(t, s); !strings.Contains(mapped, ".log") || !strings.Contains(mapped, ".index") {
		t.Errorf("a read has mapped only:\n%s", mapped)
	}
	mustSucceed(t, s.DeleteLog(l))
	mustSucceed(t, s.RunMaintenance(time.Now().Add(time.Hour)))
	if !bytes.Equal(span.Mapped(), spanBytes(t, span)) {
		t.Error("a span has not outlived its log")
	}
	if span.Release(); mappedFiles(t, s) != "" {
		t.Errorf("these mappings keep the space of deleted files:\n%s", mappedFiles(t, s))
	}
}

func TestTruncationDropsTheMappings(t *testing.T) {
	s, l := openMappedLog(t)
	span := readMapped(t, l, 1000)
	mustSucceed(t, l.Truncate(800))
	appendCopies(t, l, 1200, plainBatch(1, t0, "other"))
	if span.Mapped() != nil {
		t.Error("a stale span shows the batches that have replaced its own")
	}
	span.Release()
	readMapped(t, l, 1000).Release()
	index, err := l.state.Load().activeSegment().Files().File(logfiles.OffsetIndex).Pin(false)
	mustSucceed(t, err)
	defer index.Unpin()
	if mustSucceed(t, index.Truncate(0)); strings.Contains(mappedFiles(t, s), ".index") {
		t.Error("an index is still mapped, although the pages that it gets next are not locked")
	}
}
