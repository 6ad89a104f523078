package logstore

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/recovery"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// ending is one way in which the process before a start has ended.
type ending string

const (
	byStop               ending = "stopped"
	byStopWithoutJournal ending = "stopped without a journal"
	byKill               ending = "killed"
)

// restartAfter changes a log of four segments while it is open, and starts it again. Each segment has two batches of one record.
func restartAfter(t *testing.T, how ending, first, then Config, change func(disk vfs.FS, l *Log) error) *Log {
	t.Helper()
	mem := vfs.NewMemFS()
	s, l := openLog(t, fixedBootIDFS{mem}, first)
	if first.Compact {
		mustSucceed(t, l.allowGaps())
	}
	l.config.Store(&then)
	for i := range int64(8) {
		if i%2 == 0 {
			l.writer.Lock()
			mustSucceed(t, l.rollPastCorruptRangesLocked())
			l.writer.Unlock()
		}
		mustSucceed(t, l.AppendAsFollower(t0, batchesAt(i)))
	}
	l.SetHighWatermark(8)
	mustSucceed(t, errors.Join(l.Flush(), s.writeOffsetCheckpoints(), s.writeHighWatermarks(), change(mem, l)))
	if how != byKill {
		closeStore(t, s)
	}
	if how == byStopWithoutJournal {
		mustSucceed(t, mem.Remove(s.pathInDataDir(JournalFile)))
	}
	_, l = openLog(t, fixedBootIDFS{mem.SimulateCrash(nil, vfs.CrashKeepAll)}, then)
	mustSucceed(t, l.CheckEnd())
	return l
}

func mustSucceed(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func dataFileOf(l *Log, base int64) string {
	return l.filePath(logfiles.FileName(base, logfiles.LogSuffix))
}

func TestStartNoticesEachLostSegment(t *testing.T) {
	plain, compacted := Config{SegmentBytes: 1 << 20, SegmentIndexBytes: 1 << 20, RetentionAge: -1}, Config{SegmentBytes: 1 << 20, SegmentIndexBytes: 1 << 20, RetentionAge: -1, Compact: true}
	for name, policy := range map[string][2]Config{"plain": {plain, plain}, "compacted": {compacted, compacted}, "once compacted": {compacted, plain}} {
		for _, how := range []ending{byStop, byStopWithoutJournal, byKill} {
			for base := int64(0); base < 8; base += 2 {
				if policy[0].Compact && how == byStopWithoutJournal && 0 < base && base < 6 {
					continue // As for Apache Kafka, it looks like the work of the cleaner.
				}
				t.Run(fmt.Sprint(name, ", ", how, ", segment ", base), func(t *testing.T) {
					l := restartAfter(t, how, policy[0], policy[1], func(disk vfs.FS, l *Log) error { return disk.Remove(dataFileOf(l, base)) })
					for offset := int64(0); offset >= 0; {
						var err error
						offset, err = l.Scrub(offset, ScrubOptions{})
						mustSucceed(t, err)
					}
					if d := l.Corruption(); l.StartOffset() != 0 || (d == nil || d.From != base) && (!l.LostEnd() || l.EndOffset() != base) {
						t.Errorf("the log has the offsets from %d to %d, the hole %v, and has lost its end: %t", l.StartOffset(), l.EndOffset(), d, l.LostEnd())
					}
				})
			}
		}
	}
}

func TestStartQuarantinesAForeignSegment(t *testing.T) {
	cfg := Config{SegmentBytes: 1 << 20, SegmentIndexBytes: 1 << 20, RetentionAge: -1, Compact: true}
	for _, how := range []ending{byStop, byStopWithoutJournal, byKill} {
		l := restartAfter(t, how, cfg, cfg, func(disk vfs.FS, l *Log) error { return vfs.WriteFileAtomic(disk, dataFileOf(l, 3), nil) })
		var bases []int64
		for _, b := range readValidBatches(t, l) {
			bases = append(bases, b.base)
		}
		if how == byStopWithoutJournal { // Nothing says which of the two files is right.
			if _, err := l.store.fs.Stat(dataFileOf(l, 3)); err != nil || len(l.check(l.state.Load()).KnownRanges()) == 0 {
				t.Errorf("%s: the log has no hole: %v", how, err)
			}
		} else if _, err := l.store.fs.Stat(l.filePath(recovery.ForeignPrefix + logfiles.FileName(3, logfiles.LogSuffix))); err != nil || !slices.Equal(bases, []int64{0, 1, 2, 3, 4, 5, 6, 7}) {
			t.Errorf("%s: the log has the batches %v: %v", how, bases, err)
		}
	}
}

// The newest segment was lost, new records have got its offsets, and then somebody puts it back.
func TestForeignSegmentHidesNoNewRecords(t *testing.T) {
	cfg := Config{SegmentBytes: 1 << 20, SegmentIndexBytes: 1 << 20, RetentionAge: -1}
	l := restartAfter(t, byStop, cfg, cfg, func(disk vfs.FS, l *Log) error {
		return errors.Join(vfs.WriteFileAtomic(disk, dataFileOf(l, 7), nil), vfs.WriteFileAtomic(disk, dataFileOf(l, 9), nil))
	})
	if n := len(readValidBatches(t, l)); n != 8 || l.EndOffset() != 8 {
		t.Errorf("the log has %d batches and ends at %d, want 8", n, l.EndOffset())
	}
}

func TestStartDistrustsAnyWrongOffsetOfTheLastBatch(t *testing.T) {
	cfg := Config{SegmentBytes: 1 << 20, SegmentIndexBytes: 1 << 20, RetentionAge: -1}
	for _, how := range []ending{byStop, byKill} {
		for _, wrong := range []int64{7 | 1<<10, 7 | 3<<10} {
			l := restartAfter(t, how, cfg, cfg, func(disk vfs.FS, l *Log) error {
				return vfs.WriteFileAtomic(disk, dataFileOf(l, 6), batchesAt(6, wrong))
			})
			if scrubAll(t, l); (l.EndOffset() != 7 || !l.LostEnd()) && (l.EndOffset() != 8 || l.Corruption() == nil) {
				t.Errorf("%s, offset %d: the log ends at %d, and has lost its end: %t", how, wrong, l.EndOffset(), l.LostEnd())
			}
		}
	}
}

func TestStartBelievesNoEmptySegmentBeyondTheEnd(t *testing.T) {
	for _, compact := range []bool{false, true} {
		cfg := Config{SegmentBytes: 1 << 20, SegmentIndexBytes: 1 << 20, RetentionAge: -1, Compact: compact}
		for _, how := range []ending{byStop, byKill} {
			l := restartAfter(t, how, cfg, cfg, func(disk vfs.FS, l *Log) error { return vfs.WriteFileAtomic(disk, dataFileOf(l, 5000), nil) })
			if l.EndOffset() != 8 || l.Corruption() != nil {
				t.Errorf("%s, compacted: %t: the log ends at %d, and has the hole %v", how, compact, l.EndOffset(), l.Corruption())
			}
		}
	}
}

func TestCorruptBytesDoNotCountForRetention(t *testing.T) {
	cfg := Config{SegmentBytes: 1 << 20, SegmentIndexBytes: 1 << 20, RetentionAge: -1, RetentionBytes: 10_000, Delete: true}
	l := restartAfter(t, byKill, cfg, cfg, func(disk vfs.FS, l *Log) error {
		return vfs.WriteFileAtomic(disk, dataFileOf(l, 4), append(batchesAt(4, 5), make([]byte, 20_000)...))
	})
	if _, err := l.ApplyRetention(t0); err != nil || l.StartOffset() != 0 {
		t.Errorf("the log begins at %d: %v", l.StartOffset(), err)
	}
}
