package logstore

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/recovery"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestWrongCleanerCheckpointRevivesNothing raises the offset in the checkpoint past a tombstone.
func TestWrongCleanerCheckpointRevivesNothing(t *testing.T) {
	for _, fault := range []string{"checkpoint", "checkpoint, after a crash", "checkpoint, without the journal"} {
		synctest.Test(t, func(t *testing.T) {
			disk := vfs.NewMemFS()
			s, l := openLog(t, disk, compacted)
			fill := func(n int) {
				appendCopies(t, l, n, keyedBatch(t0, 0, "v", "filler"))
				commitAll(l)
			}
			mustAppend(t, l, keyedBatch(t0, 0, "v", "deleted"))
			fill(15)
			compactNow(s)
			cleaned := l.cleaning.Compacted()
			mustAppend(t, l, keyedBatch(t0, 0, "", "deleted"))
			fill(30)
			if err := l.Flush(); err != nil {
				t.Fatal(err)
			}
			if fault == "checkpoint, after a crash" {
				closeWithoutFlush(t, s)
			} else {
				closeStore(t, s)
			}
			path := dataDir + "/" + checkpoint.Cleaned
			text, _ := vfs.ReadFile(disk, path)
			wrong := bytes.Replace(text, fmt.Appendf(nil, "%d\n", cleaned), fmt.Appendf(nil, "%d\n", cleaned+20), 1)
			if err := vfs.WriteFileAtomic(disk, path, wrong); err != nil || bytes.Equal(text, wrong) {
				t.Fatalf("%s: %q is not changed: %v", fault, text, err)
			}
			if fault == "checkpoint, without the journal" {
				_ = disk.Remove(s.pathInDataDir(JournalFile))
			}
			s, l = openLog(t, disk, compacted)
			fill(10) // The journal is written again, and must not take the wrong offset over.
			closeStore(t, s)
			s, l = openLog(t, disk, compacted)
			defer closeStore(t, s)
			for range 3 {
				fill(10)
				compactNow(s)
				time.Sleep(2 * time.Hour)
			}
			if got := readLatestValues(t, l); len(got) != 1 {
				t.Errorf("%s: the keys are %v", fault, got)
			}
		})
	}
}

// TestCleanerNoticesAWrongOffset flips each low bit of each base offset in the first segment, while the log is open.
func TestCleanerNoticesAWrongOffset(t *testing.T) {
	for i := range 4 {
		for bit := range 5 {
			disk := vfs.NewMemFS()
			s, l := openLog(t, disk, compacted)
			for n := range 20 {
				mustAppend(t, l, keyedBatch(t0, 0, fmt.Sprint(n%10), fmt.Sprint(n/2%10)))
			}
			commitAll(l)
			want, path := readLatestValues(t, l), l.filePath(logfiles.FileName(0, logfiles.LogSuffix))
			at := int64(i*len(keyedBatch(t0, 0, "0", "0")) + 7)
			f, err := disk.OpenFile(path, os.O_RDWR, 0)
			if err != nil {
				t.Fatal(err)
			}
			_, _ = f.WriteAt([]byte{byte(i ^ 1<<bit)}, at)
			_ = f.Close()
			if compactNow(s); l.Corruption() == nil {
				t.Errorf("batch %d, bit %d: no hole; the values are the same: %v", i, bit, maps.Equal(readLatestValues(t, l), want))
			}
			closeStore(t, s)
		}
	}
}

// A start must not take a lost segment for the work of the cleaner, whenever a crash has stopped that.
func TestLostSegmentIsFoundAfterAnInterruptedCompaction(t *testing.T) {
	mem := vfs.NewMemFS()
	disk := vfs.NewFaultFS(mem)
	s, l := openLog(t, disk, compacted)
	defer closeStore(t, s)
	for i := range 30 {
		mustAppend(t, l, keyedBatch(t0, 0, "v", fmt.Sprint(i/2)))
	}
	commitAll(l)
	mustSucceed(t, errors.Join(l.Flush(), s.RunMaintenance(t0)))
	for i, after := range crashAtEachChange(mem, disk, func() { compactNow(s) }) {
		s, l := openLog(t, after, compacted)
		if scrubAll(t, l); l.Corruption() != nil || len(readLatestValues(t, l)) != 15 {
			t.Fatalf("crash %d: the log has %d keys, and the holes %v", i, len(readLatestValues(t, l)), l.CorruptRanges())
		}
		closeWithoutFlush(t, s)
		mustSucceed(t, after.Remove(dataFileOf(l, 0)))
		if _, l = openLog(t, after, compacted); l.Corruption() == nil {
			t.Fatalf("crash %d: the log has no hole", i)
		}
	}
}

// After a power cut, a missing segment that no seal knows as synced ends the log. The later ones are kept.
func TestLostSegmentWithoutAFinalSeal(t *testing.T) {
	for _, afterPowerCut := range []bool{false, true} {
		for lost := range 2 { // The segment that was active at the last sync, or the next.
			mem := vfs.NewMemFS()
			s, l := openLog(t, fixedBootIDFS{mem}, compacted)
			appendCopies(t, l, 30, keyedBatch(t0, 0, "v", "key"))
			commitAll(l)
			compactNow(s)
			if err := l.Flush(); err != nil {
				t.Fatal(err)
			}
			lost += l.SegmentCount() - 1
			appendCopies(t, l, 30, keyedBatch(t0, 0, "v", "key"))
			segs := l.state.Load().segments
			from, to := segs[lost].BaseOffset(), segs[lost+1].BaseOffset()
			after := mem.SimulateCrash(nil, vfs.CrashKeepAll)
			if err := after.Remove(segs[lost].DataFilePath()); err != nil {
				t.Fatal(err)
			}
			_, l = openLog(t, map[bool]vfs.FS{false: fixedBootIDFS{after}, true: after}[afterPowerCut], compacted)
			if files, _, _ := listFiles(after, l.Dir()); afterPowerCut {
				if _, isKept := files[recovery.KeptName(to, 0)]; !isKept || l.EndOffset() >= to || l.EndOffset() > from && l.Corruption() == nil {
					t.Errorf("the log ends at %d with the hole %v, and has the files %v", l.EndOffset(), l.Corruption(), files)
				}
			} else if corrupt := l.Corruption(); corrupt == nil || corrupt.From != from || corrupt.To != to || l.EndOffset() != 60 {
				t.Errorf("power cut %v: the log ends at %d with the hole %+v, want one from %d to %d", afterPowerCut, l.EndOffset(), corrupt, from, to)
			}
		}
	}
}
