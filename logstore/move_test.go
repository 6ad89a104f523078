package logstore

import (
	"bytes"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

func openSibling(t *testing.T, fsys vfs.FS, of *Store, cfg Config) *Store {
	t.Helper()
	s := mustOpen(t, Options{Dir: "/other", FS: fsys, Sibling: of})
	if err := s.Load(t.Context(), func(string, int32, kafkaid.ID) (Config, PartitionDirAction) { return cfg, KeepLog }); err != nil {
		t.Fatal(err)
	}
	return s
}

// TestNoLogBeginsInAnEmptyMountPoint unmounts a disk before its store gets a log. Records that went to the
// mount point would be hidden as soon as the disk is back.
func TestNoLogBeginsInAnEmptyMountPoint(t *testing.T) {
	for name, begin := range map[string]func(*Store, *Log) error{
		"a new log": func(s *Store, _ *Log) error {
			l, err := s.CreateLog("new", 0, kafkaid.ID{9}, Config{SegmentBytes: 400})
			if err != nil {
				return err
			}
			return l.CreateFiles()
		},
		"a move": func(s *Store, l *Log) error {
			_, _, err := NewMove(l, s, nil).Copy(1 << 20)
			return err
		},
	} {
		for _, late := range []bool{false, true} { // If late, the disk goes just before the directory is made.
			disk := vfs.NewMemFS()
			faults := vfs.NewFaultFS(disk)
			first, l := openLog(t, disk, Config{SegmentBytes: 400})
			s := openSibling(t, faults, first, Config{})
			if err := s.WriteMetaProperties(MetaProperties{ClusterID: "c", NodeID: 1}); err != nil {
				t.Fatal(err)
			}
			unmount := sync.OnceFunc(func() { _ = errors.Join(disk.RemoveAll("/other"), disk.MkdirAll("/other", 0o755)) })
			faults.SetBeforeCallHook(func(c vfs.FileSystemCall) {
				if !late || c.Op == vfs.OpMkdir {
					unmount()
				}
			})
			err := begin(s, l)
			if left, _ := disk.ReadDir("/other"); !errors.Is(err, errUnmounted) || !late && len(left) > 0 {
				t.Errorf("%s (late: %v) returned %v, and left %v", name, late, err, left)
			}
		}
	}
}

// TestMoveKeepsEveryChange changes a log in all ways while it moves back and forth. After a power cut, exactly
// one store must have the log, with the same batches and aborted transactions.
func TestMoveKeepsEveryChange(t *testing.T) {
	slow.Test(t)
	moved := 0
	rapid.Check(t, func(rt *rapid.T) {
		check := func(err error) {
			if err != nil {
				rt.Fatal(err)
			}
		}
		cfg := Config{SegmentBytes: 400, IndexIntervalBytes: 100, Compact: rapid.Bool().Draw(rt, "compact"), Delete: true, RetentionAge: -1, RetentionBytes: -1}
		disk := vfs.NewMemFS()
		first, l := openLog(t, disk, cfg)
		other := map[*Store]*Store{first: openSibling(t, disk, first, cfg)}
		other[other[first]] = first
		m, id := NewMove(l, other[first], nil), int64(0)
		appendOne := func(rt *rapid.T) { mustAppend(t, l, plainBatch(1, t0, rapid.StringN(3, 3, 3).Draw(rt, "value"))) }
		rt.Repeat(map[string]func(*rapid.T){
			"append": appendOne, "append more": appendOne,
			"abort": func(*rapid.T) {
				id++
				mustAppend(t, l, producerBatch(id, 0, 0, 1, true, t0))
				mustAppend(t, l, markerBatch(id, 0, false, t0))
			},
			"replace the end": func(rt *rapid.T) {
				check(l.Truncate(max(l.HighWatermark(), l.EndOffset()-2)))
				appendOne(rt)
				appendOne(rt)
			},
			"delete records": func(*rapid.T) {
				commitAll(l)
				check(l.AdvanceStartOffset(min(l.LocalStartOffset()+3, l.EndOffset())))
				check(l.Store().ApplyRetention(t0))
			},
			"compact": func(*rapid.T) { commitAll(l); compactNow(l.Store()) },
			"copy": func(rt *rapid.T) {
				_, _, err := m.Copy(rapid.Int64Range(1, 3000).Draw(rt, "bytes"))
				check(err)
			},
			"finish": func(*rapid.T) {
				done, err := m.Finish()
				if check(err); done {
					m, moved = NewMove(l, other[l.Store()], nil), moved+1
				}
			},
		})
		appendOne(rt)
		check(l.Flush())
		start, want := l.LocalStartOffset(), readToEnd(t, l, l.LocalStartOffset(), 1000)
		aborted, err := abortedTxns(l, start, l.EndOffset())
		check(err)

		after := disk.SimulateCrash(nil, vfs.CrashLoseAll)
		s := openStore(t, after, cfg)
		logs := slices.Concat(s.Logs(), openSibling(t, after, s, cfg).Logs())
		if len(logs) != 1 || logs[0].Dir() != l.Dir() || logs[0].LocalStartOffset() != start || !bytes.Equal(readToEnd(t, logs[0], start, 1000), want) {
			rt.Fatalf("found %d logs, or not the records of %s from %d", len(logs), l.Dir(), start)
		}
		// A recovery does not list a transaction again whose records the cleaner has removed.
		hasRecords := map[int64]bool{}
		for b, rest, err := batch.ParseStoredHeader(want); err == nil; b, rest, err = batch.ParseStoredHeader(rest) {
			hasRecords[b.ProducerID()] = hasRecords[b.ProducerID()] || !b.IsControl() && b.RecordCount() > 0
		}
		isEmpty := func(a producer.AbortedTxn) bool { return !hasRecords[a.ProducerID] }
		got, err := abortedTxns(logs[0], start, l.EndOffset())
		if got, aborted = slices.DeleteFunc(got, isEmpty), slices.DeleteFunc(aborted, isEmpty); err != nil || !slices.Equal(got, aborted) {
			rt.Fatalf("aborted are %v, want %v: %v", got, aborted, err)
		}
	})
	if moved == 0 {
		t.Error("no move was finished")
	}
}

// firstListing answers each listing of one directory with the first one.
type firstListing struct {
	vfs.FS
	dir     string
	entries []fs.DirEntry
}

func (f *firstListing) ReadDir(name string) (_ []fs.DirEntry, err error) {
	if name != f.dir {
		return f.FS.ReadDir(name)
	}
	if f.entries == nil {
		var infos []fs.FileInfo
		infos, err = vfs.StatEntries(f.FS, name)
		for _, info := range infos {
			f.entries = append(f.entries, fs.FileInfoToDirEntry(info))
		}
	}
	return f.entries, err
}

func TestMoveCopiesMoreThanIsListed(t *testing.T) {
	disk := &firstListing{FS: vfs.NewMemFS()}
	first, l := openLog(t, disk, Config{})
	mustAppend(t, l, plainBatch(1, t0, "before"))
	disk.dir = l.Dir()
	m := NewMove(l, openSibling(t, disk, first, Config{}), nil)
	if _, caughtUp, err := m.Copy(1 << 20); !caughtUp {
		t.Fatalf("the copy has not caught up: %v", err)
	}
	mustAppend(t, l, plainBatch(1, t0, "during"))
	want := readToEnd(t, l, 0, 1000)
	if done, err := m.Finish(); !done {
		t.Fatalf("the move has not finished: %v", err)
	}
	if got, err := vfs.ReadFile(disk, l.Dir()+"/00000000000000000000.log"); !bytes.Equal(got, want) {
		t.Errorf("the new file has %d of %d bytes: %v", len(got), len(want), err)
	}
}

// TestMoveDisturbsNobody moves a log of real files back and forth while others append, sync and read.
func TestMoveDisturbsNobody(t *testing.T) {
	var stores [2]*Store
	for i := range stores {
		stores[i] = mustOpen(t, Options{Dir: t.TempDir(), Sibling: stores[0], MaxFiles: 1})
		defer closeWithoutFlush(t, stores[i])
	}
	l := createLog(t, stores[0], "t", 0, testID, Config{})
	var stop atomic.Bool
	var users sync.WaitGroup
	for _, use := range []func() error{
		func() error {
			_, err := l.Append(t0, plainBatch(1, t0, "value"), 1, producer.Client)
			return errors.Join(err, l.Flush())
		},
		func() error {
			l.closeIdleFiles()
			span, err := readSpan(l, 0, 200, ToEnd)
			span.Release()
			return err
		},
	} {
		users.Go(func() {
			for !stop.Load() {
				if err := use(); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	for i := 1; i <= 4 && !t.Failed(); i++ {
		m := NewMove(l, stores[i%2], nil)
		_, _, copyErr := m.Copy(1 << 30)
		if done, err := m.Finish(); !done || copyErr != nil {
			t.Errorf("move %d: %v, %v", i, copyErr, err)
		}
	}
	stop.Store(true)
	users.Wait()
	if got, want := len(readToEnd(t, l, 0, 1<<20)), int(l.EndOffset())*len(plainBatch(1, t0, "value")); got != want {
		t.Errorf("the log has %d bytes, want %d", got, want)
	}
}

func TestMovedLogOutlivesItsOldDisk(t *testing.T) {
	disk := vfs.NewMemFS()
	faults := vfs.NewFaultFS(disk)
	first, l := openLog(t, faults, Config{})
	if _, err := l.Append(t0, plainBatch(1, t0, "v"), 0, 0); err != nil {
		t.Fatal(err)
	}
	m := NewMove(l, openSibling(t, faults, first, Config{}), nil)
	if _, _, err := m.Copy(1 << 20); err != nil {
		t.Fatal(err)
	}
	faults.SetBeforeCallHook(func(c vfs.FileSystemCall) {
		if c.Op == vfs.OpRename && strings.Contains(c.Path, futureSuffix) {
			faults.AddRule(vfs.FaultRule{Op: vfs.OpAny, Path: dataDir[1:] + "/" + JournalFile + "*", Times: -1, Err: syscall.EIO})
		}
	})
	if done, err := m.Finish(); !done || err != nil || l.Err() != nil {
		t.Errorf("the move is done: %t, %v; the log has the error %v", done, err, l.Err())
	}
}
