package logstore

import (
	"errors"
	"slices"
	"testing"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/recovery"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

func batchesAt(offsets ...int64) (all []byte) {
	for _, offset := range offsets {
		b := plainBatch(1, t0, "value")
		b.SetBaseOffset(offset)
		b.SetLeaderEpoch(1)
		all = append(all, b...)
	}
	return all
}

// TestTrueGapBeforeTheLastBatchSurvivesACrash lets the log end with offset 3 after offset 1. One flipped bit would give the same
// bytes, and no checkpoint knows the log yet.
func TestTrueGapBeforeTheLastBatchSurvivesACrash(t *testing.T) {
	cfg := Config{Compact: true}
	for name, fill := range map[string]func(*Log) error{
		"one fetch": func(l *Log) error { return l.AppendAsFollower(t0, batchesAt(0, 1, 3)) },
		"two fetches": func(l *Log) error {
			return errors.Join(l.AppendAsFollower(t0, batchesAt(0, 1)), l.AppendAsFollower(t0, batchesAt(3)))
		},
		"a truncation removes what follows": func(l *Log) error {
			return errors.Join(l.AppendAsFollower(t0, batchesAt(0, 1, 3, 4)), l.Truncate(4))
		},
		"a leader appends after a truncation into a gap": func(l *Log) error {
			err := errors.Join(l.AppendAsFollower(t0, batchesAt(0, 1, 5)), l.Truncate(3))
			mustAppend(t, l, plainBatch(1, t0, "value"))
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			mem := vfs.NewMemFS()
			_, l := openLog(t, mem, cfg)
			if err := errors.Join(fill(l), l.Flush()); err != nil {
				t.Fatal(err)
			}
			_, l = openLog(t, mem.SimulateCrash(nil, vfs.CrashLoseAll), cfg)
			if err := l.CheckEnd(); err != nil || l.EndOffset() != 4 || l.LostEnd() {
				t.Errorf("the log ends at %d, and has lost its end: %v: %v", l.EndOffset(), l.LostEnd(), err)
			}
		})
	}
}

func TestUnverifiedLastBatchIsQuarantined(t *testing.T) {
	mem, cfg := vfs.NewMemFS(), Config{Compact: true}
	_, l := openLog(t, mem, cfg)
	if err := errors.Join(l.AppendAsFollower(t0, batchesAt(0, 3)), l.AppendAsFollower(t0, batchesAt(4)), l.Flush()); err != nil {
		t.Fatal(err)
	}
	disk := mem.SimulateCrash(nil, vfs.CrashLoseAll)
	corruptFile(t, disk, l.filePath(logfiles.FileName(0, logfiles.LogSuffix)), func([]byte) []byte { return batchesAt(0, 3, 4|1) })
	_, l = openLog(t, disk, cfg)
	kept, err := vfs.ReadFile(disk, l.filePath(recovery.KeptName(0, int64(len(batchesAt(0, 3))))))
	if err != nil || l.EndOffset() != 4 || !slices.Equal(kept, batchesAt(5)) {
		t.Errorf("the log ends at %d, and %d bytes are kept: %v", l.EndOffset(), len(kept), err)
	}
}
