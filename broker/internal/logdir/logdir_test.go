package logdir

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// openSet opens the directories /meta, /disk and /disk2, and formats them.
func openSet(t *testing.T, fsys vfs.FS, fatal func(error), offline ...string) *Set {
	t.Helper()
	s := New(Options{Paths: []string{"/disk", "/disk2"}, MetadataPath: "/meta", FS: fsys, HangTimeout: 30 * time.Second, Fatal: fatal})
	for i, d := range s.All {
		if len(offline) > 0 && d.Path == offline[0] {
			d.Fail(syscall.ENODEV)
			continue
		}
		store, err := logstore.Open(logstore.Options{Dir: d.Path, FS: s.FS})
		if err == nil {
			err = store.WriteMetaProperties(logstore.MetaProperties{ClusterID: "c", NodeID: 1, DirectoryID: kafkaid.ID{byte(i + 1)}})
		}
		if err != nil {
			t.Fatal(err)
		}
		d.Attach(store)
	}
	return s
}

func TestProbeTellsFailuresFromShortages(t *testing.T) {
	for errno, fails := range map[syscall.Errno]bool{syscall.EIO: true, syscall.EACCES: true, syscall.ENOSPC: false, syscall.EMFILE: false} {
		synctest.Test(t, func(t *testing.T) {
			faults := vfs.NewFaultFS(vfs.NewMemFS())
			s := openSet(t, faults, func(err error) { t.Errorf("the node stops: %v", err) })
			go s.Watch(t.Context())
			faults.AddRule(vfs.FaultRule{Op: vfs.OpOpen, Path: "disk2/*", Times: -1, Err: errno})
			time.Sleep(3 * time.Second)
			if (s.Dirs[1].Err() != nil) != fails || s.Dirs[0].Err() != nil {
				t.Errorf("after %v the directories have %v and %v", errno, s.Dirs[0].Err(), s.Dirs[1].Err())
			}
		})
	}
}

func TestBadSectorIsNoBrokenDisk(t *testing.T) {
	for op, fails := range map[vfs.Op]bool{vfs.OpRead: false, vfs.OpAny: true} {
		synctest.Test(t, func(t *testing.T) {
			faults := vfs.NewFaultFS(vfs.NewMemFS())
			s := openSet(t, faults, nil)
			go s.Watch(t.Context())
			synctest.Wait()
			f, _ := s.FS.OpenFile("/disk/meta.properties", os.O_RDONLY, 0)
			faults.AddRule(vfs.FaultRule{Op: op, Path: "disk/*", Times: -1, Err: syscall.EIO})
			if _, err := f.ReadAt(make([]byte, 1), 0); !errors.Is(err, syscall.EIO) || (s.Dirs[0].Err() != nil) != fails {
				t.Errorf("if %v fails, a read returns %v, and the directory has %v", op, err, s.Dirs[0].Err())
			}
		})
	}
}

func TestUnmountedDiskIsNotWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemFS()
		s := openSet(t, disk, nil)
		go s.Watch(t.Context())
		_ = errors.Join(disk.RemoveAll("/disk"), disk.MkdirAll("/disk", 0o755))
		time.Sleep(3 * time.Second)
		_, err := s.FS.OpenFile("/disk/file", os.O_CREATE|os.O_WRONLY, 0o644)
		if files, _ := disk.ReadDir("/disk"); len(files) > 0 || err == nil || errors.Is(err, fs.ErrNotExist) {
			t.Errorf("the mount point has %v, and a write got %v", files, err)
		}
	})
}

func TestNodeStopsWithItsLastDisk(t *testing.T) {
	var fatal error
	s := openSet(t, vfs.NewMemFS(), func(err error) { fatal = err })
	if s.Dirs[0].Fail(syscall.EIO); fatal != nil {
		t.Fatalf("the node stops with one disk left: %v", fatal)
	}
	if s.Dirs[1].Fail(syscall.EROFS); !errors.Is(fatal, syscall.EROFS) {
		t.Errorf("the node stops with %v", fatal)
	}
}

// TestHangFreesItsCallers also checks that the write which is left behind does not use the caller's memory.
func TestHangFreesItsCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemFS()
		faults, thaw := vfs.NewFaultFS(disk), make(chan struct{})
		s := openSet(t, faults, nil)
		go s.Watch(t.Context())
		f, _ := s.FS.OpenFile("/disk/file", os.O_CREATE|os.O_WRONLY, 0o644)
		faults.SetBeforeCallHook(func(c vfs.FileSystemCall) {
			if strings.HasPrefix(c.Path, "/disk/") {
				<-thaw
			}
		})
		d, began, memory, written := s.Dirs[0], time.Now(), []byte("mine"), make(chan error, 1)
		err := d.Await(func() { _, err := f.WriteAt(memory, 0); written <- err }, func() {})
		if again := d.Await(func() { t.Error("an operation ran on a stalled disk") }, func() {}); !errors.Is(err, ErrStalled) || again == nil || time.Since(began) != Patience {
			t.Errorf("Await returned %v and %v after %v", err, again, time.Since(began))
		}
		if err := <-written; err == nil || time.Since(began) < 30*time.Second || time.Since(began) > 33*time.Second || s.Dirs[1].Err() != nil {
			t.Errorf("the write returned %v after %v; the other disk has %v", err, time.Since(began), s.Dirs[1].Err())
		}
		copy(memory, "else")
		close(thaw)
		synctest.Wait()
		if got, _ := vfs.ReadFile(disk, "/disk/file"); string(got) != "mine" {
			t.Errorf("the late write has stored %q", got)
		}
	})
}

// The replay of a write-ahead log can take longer than the timeout, on a disk that works.
func TestStartGivesUpOnlyASilentDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		faults, thaw := vfs.NewFaultFS(vfs.NewMemFS()), make(chan struct{})
		defer close(thaw)
		s := openSet(t, faults, nil)
		d := s.Dirs[0]
		d.GiveUpAfterTimeout(func() {
			for range 5 {
				time.Sleep(20 * time.Second)
				if _, err := s.FS.Stat("/disk"); err != nil {
					t.Fatalf("a slow disk: %v", err)
				}
			}
			faults.SetBeforeCallHook(func(vfs.FileSystemCall) { <-thaw })
			began := time.Now()
			if err := s.FS.MkdirAll("/disk/new", 0o700); err == nil || time.Since(began) > 31*time.Second {
				t.Errorf("a call that hangs returned %v after %v", err, time.Since(began))
			}
		})
	})
}

func TestLongRangesAreTransferredWhole(t *testing.T) {
	s, want := openSet(t, vfs.NewMemFS(), nil), bytes.Repeat([]byte("0123456789"), 70_000)
	err := vfs.WriteFileAtomic(s.FS, "/disk/file", want)
	f, _ := s.FS.OpenFile("/disk/file", os.O_RDONLY, 0)
	got := make([]byte, len(want))
	if n, _ := f.ReadAt(got, 3); err != nil || !bytes.Equal(got[:n], want[3:]) {
		t.Errorf("read %d of %d bytes: %v", n, len(want)-3, err)
	}
}

// TestAbsentDiskIsNoOlderCopy starts a node three times. /disk2 misses the second start, and /disk is restored from
// before it.
func TestAbsentDiskIsNoOlderCopy(t *testing.T) {
	disk := vfs.NewMemFS()
	start := func(epoch int64, offline ...string) logstore.Start {
		s := openSet(t, disk, nil, offline...)
		defer s.CloseWithoutFlush()
		id := s.MarkIncarnation(kafkaid.ID{15: byte(epoch)})
		s.RecordStart(epoch, id)
		return logstore.Start{BrokerEpoch: epoch, Incarnation: id}
	}
	start(10)
	old, _ := vfs.ReadFile(disk, "/disk/moldau-journal")
	last := start(20, "/disk2")
	_ = vfs.WriteFileAtomic(disk, "/disk/moldau-journal", old)
	s := openSet(t, disk, nil)
	if h := s.ReadHistory(last); !h.RolledBack[s.Dirs[0]] || h.RolledBack[s.Dirs[1]] || h.Changed {
		t.Errorf("got %+v for %v", h, s.Dirs)
	}
}

// TestOlderCopyThatMissesTheFirstStart restores disks. /disk2 comes back only after /meta has recorded a new start.
func TestOlderCopyThatMissesTheFirstStart(t *testing.T) {
	for _, restored := range [][]string{{"/meta", "/disk2"}, {"/meta"}} {
		disk := vfs.NewMemFS()
		var last logstore.Start
		start := func(epoch int64, offline ...string) (isSecondOlder bool) {
			s := openSet(t, disk, nil, offline...)
			defer s.CloseWithoutFlush()
			h := s.ReadHistory(last)
			last = logstore.Start{BrokerEpoch: epoch, Incarnation: s.MarkIncarnation(kafkaid.ID{15: byte(epoch)})}
			s.RecordStart(epoch, last.Incarnation)
			return h.RolledBack[s.Dirs[1]]
		}
		start(10)
		old := map[string][]byte{}
		for _, dir := range restored {
			old[dir], _ = vfs.ReadFile(disk, dir+"/moldau-journal")
		}
		start(20)
		for dir, text := range old {
			_ = vfs.WriteFileAtomic(disk, dir+"/moldau-journal", text)
		}
		start(30, "/disk2")
		if got := start(40); got != (len(restored) == 2) {
			t.Errorf("after a restore of %v, /disk2 is an older copy: %v", restored, got)
		}
	}
}

func TestCleanShutdownNeedsAllDisks(t *testing.T) {
	disk := vfs.NewMemFS()
	restart := func(epoch int64, offline ...string) int64 {
		s := openSet(t, disk, nil, offline...)
		found := s.CleanEpoch()
		for _, d := range s.Online() {
			_ = d.Store.Load(t.Context(), nil)
		}
		_ = s.Close(func(*Dir) int64 { return epoch })
		return found
	}
	got := fmt.Sprint(restart(1), restart(2), restart(3, "/disk2"), restart(4), restart(5))
	if want := "-1 1 -1 -1 4"; got != want {
		t.Errorf("the starts found the epochs %s, want %s", got, want)
	}
}

// BenchmarkWrite shows what it costs that a node with several directories can leave a write behind.
func BenchmarkWrite(b *testing.B) {
	for _, dirs := range []int{1, 2} {
		for _, size := range []int{1 << 10, 16 << 10, 1 << 20} {
			b.Run(fmt.Sprintf("dirs=%d/bytes=%d", dirs, size), func(b *testing.B) {
				paths := []string{b.TempDir(), b.TempDir()}[:dirs]
				s := New(Options{Paths: paths, MetadataPath: paths[0], FS: vfs.OS, HangTimeout: time.Minute})
				f, err := s.FS.OpenFile(filepath.Join(paths[0], "file"), os.O_CREATE|os.O_WRONLY, 0o644)
				if err != nil {
					b.Fatal(err)
				}
				defer f.Close()
				b.SetBytes(int64(size))
				data, at := make([]byte, size), int64(0)
				for b.Loop() {
					if _, err := f.WriteAt(data, at); err != nil {
						b.Fatal(err)
					}
					at = (at + int64(size)) % (64 << 20)
				}
			})
		}
	}
}

func TestPowerCutIsRememberedOverLaterStarts(t *testing.T) {
	disk := vfs.NewMemFS()
	start := func() *Dir {
		d := openSet(t, disk, nil).Dirs[0]
		d.NotePowerCut()
		if err := d.Store.Load(t.Context(), nil); err != nil {
			t.Fatal(err)
		}
		return d
	}
	restartCleanly := func(d *Dir) *Dir {
		if err := d.set.Close(func(*Dir) int64 { return 1 }); err != nil {
			t.Fatal(err)
		}
		return start()
	}
	start().ForgetPowerCut()
	disk = disk.SimulateCrash(nil, vfs.CrashLoseAll)
	d := restartCleanly(start())
	if !d.MayHaveLostCommits() {
		t.Error("a clean stop has hidden the power cut")
	}
	if d.ForgetPowerCut(); restartCleanly(d).MayHaveLostCommits() {
		t.Error("the power cut is not forgotten")
	}
}
