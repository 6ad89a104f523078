package logstore

// A person who makes room on a disk deletes or empties unfinished files. Each test does that before each call to the
// file system in turn, with each kind of file.

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// tidyUp deletes or empties the files of a kind for which isUnfinished is true, and returns their number.
func tidyUp(disk vfs.FS, dir, kind string, empty bool, isUnfinished func(path string) bool) (n int) {
	entries, _ := disk.ReadDir(dir)
	for _, e := range entries {
		switch path := filepath.Join(dir, e.Name()); {
		case e.IsDir():
			n += tidyUp(disk, path, kind, empty, isUnfinished)
		case !isUnfinished(path) || !strings.Contains(e.Name(), kind):
		case empty:
			if f, err := disk.OpenFile(path, os.O_RDWR|os.O_TRUNC, 0); err == nil && f.Close() == nil {
				n++
			}
		case disk.Remove(path) == nil:
			n++
		}
	}
	return n
}

// fillWithAbort writes segments in which a key has an older value, and a newer one that is aborted. The aborted batch
// is the last of its producer, so compaction keeps the transaction index.
func fillWithAbort(t *testing.T, l *Log) {
	for _, key := range strings.Fields("a a b") {
		mustAppend(t, l, keyedBatch(t0, 0, "v", key))
	}
	h := batch.DefaultHeaderFields(l.EndOffset(), l.LastEpoch())
	h.ProducerID, h.ProducerEpoch, h.BaseSequence, h.Transactional = 1, 0, 0, true
	err := l.AppendAsFollower(t0, keyedBatchWithHeader(h, t0, "aborted", "b"))
	h.BaseOffset++
	if err := errors.Join(err, l.AppendAsFollower(t0, batch.NewEndTxnMarker(h, false, 0, t0.UnixMilli()))); err != nil {
		t.Fatal(err)
	}
	for _, key := range strings.Fields("c d e f g h i") {
		mustAppend(t, l, keyedBatch(t0, 0, "v", key))
	}
	commitAll(l)
}

func TestUnfinishedFilesAreDeleted(t *testing.T) {
	slow.Test(t)
	type job struct {
		name, within string // within is a part of the paths of the unfinished files.
		run          func(l *Log, away *Store)
		emptied      bool // Emptied files are noticed, too.
	}
	for _, j := range []job{
		{"compaction", logfiles.CleanedSuffix, func(l *Log, _ *Store) { compactNow(l.Store()) }, true},
		{"swap", logfiles.SwapSuffix, func(l *Log, _ *Store) { compactNow(l.Store()) }, false},
		{"move", futureSuffix, func(l *Log, away *Store) {
			m := NewMove(l, away, nil)
			defer func() { _ = m.Cancel() }()
			for range 100 {
				_, caughtUp, err := m.Copy(150)
				if caughtUp {
					_, err = m.Finish()
				}
				if err != nil || l.Store() == away {
					return
				}
			}
		}, true},
	} {
		for _, kind := range []string{logfiles.LogSuffix, logfiles.TimeIndexSuffix, logfiles.TxnIndexSuffix} {
			for _, empty := range map[bool][]bool{false: {false}, true: {false, true}}[j.emptied] {
				t.Run(fmt.Sprint(j.name, kind, map[bool]string{true: " emptied"}[empty]), func(t *testing.T) {
					hits := 0
					for step, reached := 0, true; reached; step++ {
						var n int
						n, reached = tidyUpAtStep(t, step, j.run, func(disk vfs.FS, next vfs.FileSystemCall) int {
							if empty && (next.Op != vfs.OpSync || !strings.Contains(next.Path, j.within)) {
								return 0 // After the last check, an emptied file is like any corrupt segment.
							}
							return tidyUp(disk, "/", kind, empty, func(path string) bool { return strings.Contains(path, j.within) })
						})
						hits += n
					}
					if hits == 0 {
						t.Error("the test has never found an unfinished file")
					}
				})
			}
		}
	}
}

// tidyUpAtStep calls tidy before one call of run to the file system. The next start must find all keys.
func tidyUpAtStep(t *testing.T, step int, run func(l *Log, away *Store), tidy func(vfs.FS, vfs.FileSystemCall) int) (files int, reached bool) {
	mem := vfs.NewMemFS()
	disk := vfs.NewFaultFS(mem)
	home, l := openLog(t, disk, compacted)
	away := openSibling(t, disk, home, compacted)
	fillWithAbort(t, l)
	want, calls := readLatestValues(t, l), 0
	var at vfs.FileSystemCall
	disk.SetBeforeCallHook(func(c vfs.FileSystemCall) {
		if calls++; calls == step+1 {
			files, reached, at = tidy(mem, c), true, c
		}
	})
	run(l, away)
	disk.SetBeforeCallHook(nil)
	if files == 0 {
		return 0, reached
	}
	dir := l.Store().dir
	if err := l.Err(); err != nil && l.Store() == away { // The files were deleted during the last two renames.
		_, kept, _ := strings.Cut(err.Error(), "the old files are kept in ")
		if dir = home.dir; disk.Rename(strings.Fields(kept)[0], home.pathInDataDir(l.name())) != nil {
			t.Fatalf("before %+v: %v", at, err)
		}
	}
	_, _ = away.Close(0), home.Close(0) // The log may have failed.
	s, err := Open(Options{Dir: dir, FS: disk})
	if err == nil {
		err = s.Load(t.Context(), func(string, int32, kafkaid.ID) (Config, PartitionDirAction) { return compacted, KeepLog })
	}
	if err != nil {
		t.Fatalf("before %+v: %v", at, err)
	}
	l = s.Logs()[0]
	commitAll(l)
	if err := l.Corruption(); err != nil {
		t.Errorf("before %+v: %v", at, err)
	} else if got := readLatestValues(t, l); !maps.Equal(got, want) {
		t.Errorf("before %+v: got %v, want %v", at, got, want)
	}
	return files, reached
}

func TestEmptiedFileOfARefillRepairsNothing(t *testing.T) {
	disk := vfs.NewMemFS()
	_, l := openLog(t, disk, Config{})
	large := plainBatch(1, t0, strings.Repeat("v", 100<<10))
	appendCopies(t, l, 2, large)
	all := readToEnd(t, l, 0, 1<<20)
	overwrite(t, disk, dataFileOf(l, 0), 0, make([]byte, len(all)))
	scrubAll(t, l)
	err := l.Refill(l.CorruptRanges()[0], func(yield func([]byte, error) bool) {
		yield(all[:len(large)], nil)
		tidyUp(disk, l.Dir(), logfiles.RepairSuffix, true, func(string) bool { return true })
		yield(all[len(large):], nil)
	})
	if d := l.Corruption(); err == nil || d == nil || d.From != 0 {
		t.Errorf("the refill gives %v, and leaves %v", err, d)
	}
}
