package logstore

import (
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// No checksum covers the indexes of offsets and of times. A flipped bit there may slow a search down, and nothing else.
func TestFlippedBitInAnIndexChangesNoAnswer(t *testing.T) {
	slow.Test(t)
	config := corruptLogConfig
	config.SegmentBytes = 1500
	stopped := fixedBootIDFS{vfs.NewMemFS()}
	stopped.SetClock(func() time.Time { return t0 })
	s, l := openLog(t, stopped, config)
	const transactions = 12
	at := func(i int) time.Time { return t0.Add(time.Duration(i-transactions) * time.Second) }
	for i := range transactions { // Each has two offsets, and is aborted.
		if _, err := l.Append(t0, producerBatch(1, 0, int32(i), 1, true, at(i)), 1, 0); err != nil {
			t.Fatal(err)
		}
		if _, err := l.AppendMarker(t0, markerBatch(1, 0, false, at(i)), 1, 0); err != nil {
			t.Fatal(err)
		}
	}
	l.SetHighWatermark(l.EndOffset())
	dir := l.Dir()
	closeStore(t, s)
	for _, suffix := range []string{logfiles.IndexSuffix, logfiles.TimeIndexSuffix} {
		path := dir + "/" + logfiles.FileName(0, suffix)
		index, err := vfs.ReadFile(stopped, path)
		if err != nil || len(index) < 32 {
			t.Fatalf("%s has %d bytes: %v", path, len(index), err)
		}
		for bit := range 8*len(index) + 1 {
			disk := fixedBootIDFS{stopped.SimulateCrash(nil, vfs.CrashKeepAll)}
			disk.SetClock(func() time.Time { return t0 })
			corruptFile(t, disk, path, func(b []byte) []byte {
				if bit == 8*len(b) { // The last harm takes entries away, and the manifest that would tell.
					_ = disk.Remove(filepath.Join(dir, "..", JournalFile))
					return b[:24]
				}
				b[bit/8] ^= 1 << (bit % 8)
				return b
			})
			_, l := openLog(t, disk, config)
			for i := range transactions {
				if found, _, err := l.OffsetByTime(at(i).UnixMilli()); err != nil || found.Offset != int64(2*i) {
					t.Fatalf("%s, bit %d: the search for the time of offset %d finds %d, %v", suffix, bit, 2*i, found.Offset, err)
				}
				if offset, ok := firstUnlistedBatch(t, l, int64(2*i)); ok {
					t.Fatalf("%s, bit %d: a read from offset %d does not say that offset %d is aborted", suffix, bit, 2*i, offset)
				}
			}
		}
	}
}

// firstUnlistedBatch reads a few batches, and returns the first with records that no aborted transaction of that read begins with.
func firstUnlistedBatch(t *testing.T, l *Log, from int64) (offset int64, ok bool) {
	t.Helper()
	v := l.View()
	defer v.Release()
	span, err := v.Read(ReadRequest{From: from, UpTo: ToLastStable, MaxBytes: 600})
	if err != nil {
		t.Fatal(err)
	}
	defer span.Release()
	aborted, err := v.AbortedTxnsInSpan(span)
	if err == nil {
		err = v.ForEachBatchHeaderInSpan(span, func(h batch.Batch) bool {
			offset = h.BaseOffset()
			ok = !h.IsControl() && !slices.ContainsFunc(aborted, func(a producer.AbortedTxn) bool { return a.First == offset })
			return !ok
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	return offset, ok
}

// TestTruncatedTimeIndex takes the entries of the newest batches away. The last batch is older than those, so it shows nothing.
func TestTruncatedTimeIndex(t *testing.T) {
	config := Config{SegmentBytes: 700, IndexIntervalBytes: 1, RetentionAge: -1}
	disk := fixedBootIDFS{vfs.NewMemFS()}
	disk.SetClock(func() time.Time { return t0 })
	s, l := openLog(t, disk, config)
	for _, second := range []time.Duration{1, 2, 3, 4, 5, 6, 7, 8, 0, 20} {
		mustAppend(t, l, plainBatch(1, t0.Add(second*time.Second), "value"))
	}
	if base := l.state.Load().activeSegment().BaseOffset(); base != 9 {
		t.Fatalf("the second segment begins at %d, want 9", base)
	}
	l.SetHighWatermark(l.EndOffset())
	closeStore(t, s)
	_ = disk.Remove(filepath.Join(l.Dir(), "..", JournalFile)) // It would tell.
	corruptFile(t, disk, l.filePath(logfiles.FileName(0, logfiles.TimeIndexSuffix)), func(b []byte) []byte { return b[:2*12] })
	s, l = openLog(t, disk, config)
	defer closeWithoutFlush(t, s)
	l.SetHighWatermark(l.EndOffset())
	if found, _, err := l.OffsetByTime(t0.Add(5 * time.Second).UnixMilli()); err != nil || found.Offset != 4 {
		t.Errorf("the search finds offset %d, want 4: %v", found.Offset, err)
	}
}

// TestSearchByTimeAfterAnInterruptedIndexRebuild cuts the power at each sync of a startup that rebuilds a time index.
func TestSearchByTimeAfterAnInterruptedIndexRebuild(t *testing.T) {
	config := Config{SegmentBytes: 700, IndexIntervalBytes: 1, RetentionAge: -1}
	for _, lostFiles := range [][]string{nil, {filepath.Join(dataDir, JournalFile)}} {
		disk := vfs.NewMemFS()
		s, l := openLog(t, disk, config)
		for _, second := range []time.Duration{1, 2, 3, 4, 5, 6, 7, 8, 0, 20} {
			mustAppend(t, l, plainBatch(1, t0.Add(second*time.Second), "value"))
		}
		l.SetHighWatermark(l.EndOffset())
		closeStore(t, s)
		for _, path := range append(lostFiles, l.filePath(logfiles.FileName(0, logfiles.TimeIndexSuffix))) {
			_ = disk.Remove(path)
		}
		var cuts []*vfs.MemFS
		faulty, rng := vfs.NewFaultFS(disk), rand.New(rand.NewPCG(1, 2))
		faulty.SetBeforeSyncHook(func(vfs.FileSystemCall) {
			for _, mode := range slices.Repeat(vfs.CrashModes(), 5) {
				cuts = append(cuts, disk.SimulateCrash(rng, mode))
			}
		})
		openLog(t, faulty, config)
		if faulty.SetBeforeSyncHook(nil); len(cuts) == 0 {
			t.Fatal("the startup has synced nothing")
		}
		for i, disk := range cuts {
			s, l := openLog(t, disk, config)
			l.SetHighWatermark(l.EndOffset())
			if found, _, err := l.OffsetByTime(t0.Add(8 * time.Second).UnixMilli()); err != nil || found.Offset != 7 {
				t.Fatalf("without %v, after the power cut %d of %d, the search finds offset %d, want 7: %v", lostFiles, i, len(cuts), found.Offset, err)
			}
			closeWithoutFlush(t, s)
		}
	}
}
