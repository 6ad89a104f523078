package logstore

import (
	"math"
	"testing"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// logOfThreeBatches returns a synced and committed log with the offsets 0 to 8, which both checkpoints know.
func logOfThreeBatches(t *testing.T, disk vfs.FS, cfg Config) (*Store, *Log) {
	t.Helper()
	s, l := openLog(t, disk, cfg)
	for _, offset := range []int64{0, 3, 6} {
		mustReplicate(t, l, leaderBatch(offset, 0, "old"))
	}
	l.SetHighWatermark(9)
	if err := l.Flush(); err != nil {
		t.Fatal(err)
	}
	if err := s.RunMaintenance(t0); err != nil {
		t.Fatal(err)
	}
	if got := storedOffset(t, disk, checkpoint.RecoveryPoints); got != 8 {
		t.Fatalf("the stored recovery point is %d, want 8", got)
	}
	return s, l
}

// storedOffset returns the only offset in a checkpoint of the data directory.
func storedOffset(t *testing.T, disk vfs.FS, name string) int64 {
	t.Helper()
	entries, err := checkpoint.ReadOffsets(disk, dataDir+"/"+name)
	if err != nil || len(entries) != 1 {
		t.Fatalf("%s: %v, %v", name, entries, err)
	}
	return entries[0].Offset
}

// After a truncation inside a batch, the next segment and the next start begin before the end offset.
func TestRecoveryPointStaysBelowTheLastBatch(t *testing.T) {
	disk := vfs.NewMemFS()
	s, l := logOfThreeBatches(t, disk, Config{ProducerIDExpiry: math.MaxInt64})
	defer closeStore(t, s)
	if err := l.Truncate(8); err != nil {
		t.Fatal(err)
	}
	if got := storedOffset(t, disk, checkpoint.RecoveryPoints); got >= 6 {
		t.Errorf("the stored recovery point is %d, but the next segment begins at 6", got)
	}
}

// A log that has lost its end gets other records at the same offsets. No checkpoint may vouch for them.
func TestCheckpointsAreLoweredBeforeALostEndIsReplaced(t *testing.T) {
	disk, size := vfs.NewMemFS(), int64(len(leaderBatch(0, 0, "old")))
	cfg := Config{SegmentBytes: 3 * size, ProducerIDExpiry: math.MaxInt64}
	s, l := logOfThreeBatches(t, disk, cfg)
	closeWithoutFlush(t, s)
	mustSucceed(t, disk.Remove(s.pathInDataDir(JournalFile))) // Its seal would make a corrupt range of the end.
	modifyFile(t, disk, l.filePath(logfiles.FileName(0, logfiles.LogSuffix)), func(f vfs.File) error { return f.Truncate(size) })

	cfg.SegmentBytes = 2 * size
	s, l = openLog(t, disk, cfg)
	if got := storedOffset(t, disk, checkpoint.RecoveryPoints); l.EndOffset() != 3 || got != 8 {
		t.Fatalf("the log ends at %d and the stored recovery point is %d, want 3 and 8: a second start must see the loss, too", l.EndOffset(), got)
	}
	mustReplicate(t, l, leaderBatch(3, 1, "new"))
	mustReplicate(t, l, leaderBatch(6, 2, "new")) // It begins a segment.
	closeWithoutFlush(t, s)

	s, l = openLog(t, disk, cfg)
	defer closeStore(t, s)
	if got := l.EpochForOffset(3); got != 1 {
		t.Errorf("offset 3 has the leader epoch %d, want 1", got)
	}
	if got := l.HighWatermark(); got > 3 {
		t.Errorf("the high watermark is %d, but nobody has committed the records from 3 on", got)
	}
}

// A roll without an append closes the segment, and a later start would not scan a closed segment below the recovery point.
func TestCheckpointsAreLoweredBeforeARoll(t *testing.T) {
	disk, cfg := vfs.NewMemFS(), Config{ProducerIDExpiry: math.MaxInt64}
	s, l := logOfThreeBatches(t, disk, cfg)
	closeWithoutFlush(t, s)
	mustSucceed(t, disk.Remove(s.pathInDataDir(JournalFile))) // Its seal would make a corrupt range of the end.
	modifyFile(t, disk, l.filePath(logfiles.FileName(0, logfiles.LogSuffix)), func(f vfs.File) error {
		return f.Truncate(int64(len(leaderBatch(0, 0, "old"))))
	})

	s, l = openLog(t, disk, cfg)
	defer closeStore(t, s)
	if err := l.roll(t0, l.EndOffset()); err != nil {
		t.Fatal(err)
	}
	if got := storedOffset(t, disk, checkpoint.RecoveryPoints); got > 3 {
		t.Errorf("the stored recovery point is %d, but the new segment begins at 3", got)
	}
}
