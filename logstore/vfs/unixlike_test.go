package vfs

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

func TestWindowsRules(t *testing.T) {
	for name, tc := range map[string]struct {
		do   func(fsys FS) error
		want error
	}{
		"rename an open file":        {func(fsys FS) error { return fsys.Rename("/d/open", "/d/new") }, errSharingViolation},
		"replace an open file":       {func(fsys FS) error { return WriteFileAtomic(fsys, "/d/open", nil) }, errSharingViolation},
		"remove an open file":        {func(fsys FS) error { return fsys.Remove("/d/open") }, errSharingViolation},
		"rename its directory":       {func(fsys FS) error { return fsys.Rename("/d", "/e") }, errSharingViolation},
		"remove its directory":       {func(fsys FS) error { return fsys.RemoveAll("/d") }, errSharingViolation},
		"the name of a device":       {func(fsys FS) error { return fsys.MkdirAll("/Aux.events-0", 0o755) }, errInvalidName},
		"a numbered device":          {func(fsys FS) error { return WriteFileAtomic(fsys, "/d/com1", nil) }, errInvalidName},
		"a dot at the end":           {func(fsys FS) error { return fsys.MkdirAll("/a./b", 0o755) }, errInvalidName},
		"a name that begins like it": {func(fsys FS) error { return fsys.MkdirAll("/aux-0/com10/common", 0o755) }, nil},
	} {
		t.Run(name, func(t *testing.T) {
			run := func(fsys FS) error {
				must(t, fsys.MkdirAll("/d", 0o755))
				open(t, fsys, "/d/open", os.O_CREATE|os.O_RDWR)
				return tc.do(fsys)
			}
			if err := run(newWindowsMemDisk(NewMemFS())); !errors.Is(err, tc.want) {
				t.Errorf("with the rules of Windows: %v, want %v", err, tc.want)
			}
			if err := run(newUnixLikeFS(newWindowsMemDisk(NewMemFS()))); err != nil {
				t.Errorf("through unixLikeFS: %v", err)
			}
		})
	}
}

func TestListingHasThePresentSize(t *testing.T) {
	sizeOfOpenFile := func(t *testing.T, fsys FS, dir string) int64 {
		write(t, open(t, fsys, filepath.Join(dir, "open"), os.O_CREATE|os.O_RDWR), 0, "written")
		infos, err := StatEntries(fsys, dir)
		must(t, err)
		return infos[0].Size()
	}
	if size := sizeOfOpenFile(t, newWindowsMemDisk(NewMemFS()), "/"); size != 0 {
		t.Errorf("with the rules of Windows, the listing has %d bytes before a close", size)
	}
	check := func(t *testing.T, fsys FS, dir string) {
		if size := sizeOfOpenFile(t, fsys, dir); size != 7 {
			t.Errorf("the listing has %d of 7 bytes", size)
		}
	}
	check(t, newUnixLikeFS(newWindowsMemDisk(NewMemFS())), "/")
	forEachFS(t, check)
}

// failingWindowsDisk is a windowsFS that makes its calls through a FaultFS.
type failingWindowsDisk struct {
	FS
	windowsCalls
}

// windowsCalls is one level deeper than FS in failingWindowsDisk, so it supplies only the methods that FS lacks.
type windowsCalls struct{ windowsFS }

func TestBadSectorOnWindowsIsEIO(t *testing.T) {
	for op, call := range map[Op]func(FS, File) error{
		OpRead:      func(fsys FS, _ File) error { _, err := ReadFile(fsys, "/f"); return err },
		OpWrite:     func(_ FS, f File) error { _, err := f.WriteAt([]byte("x"), 0); return err },
		OpSync:      func(_ FS, f File) error { return f.Sync() },
		OpOpen:      func(fsys FS, _ File) error { _, err := ReadFile(fsys, "/f"); return err },
		OpReadDir:   func(fsys FS, _ File) error { _, err := StatEntries(fsys, "/"); return err },
		OpStat:      func(fsys FS, _ File) error { _, err := StatEntries(fsys, "/"); return err },
		OpMkdir:     func(fsys FS, _ File) error { return fsys.MkdirAll("/d", 0o755) },
		OpSyncDir:   func(fsys FS, _ File) error { return fsys.SyncDir("/") },
		OpRename:    func(fsys FS, _ File) error { return fsys.Rename("/f", "/g") },
		OpRemove:    func(fsys FS, _ File) error { return fsys.Remove("/g") },
		OpRemoveAll: func(fsys FS, _ File) error { return fsys.RemoveAll("/g") },
		OpLock:      func(fsys FS, _ File) error { _, err := fsys.Lock("/g"); return err },
	} {
		disk := newWindowsMemDisk(NewMemFS())
		faults := NewFaultFS(disk)
		fsys := newUnixLikeFS(failingWindowsDisk{faults, windowsCalls{disk}})
		f := open(t, fsys, "/f", os.O_CREATE|os.O_RDWR)
		write(t, f, 0, "written")
		faults.AddRule(FaultRule{Op: op, Err: errBadSector})
		err := call(fsys, f)
		if errno, _ := errors.AsType[syscall.Errno](err); errno != syscall.EIO || !errors.Is(err, errBadSector) {
			t.Errorf("%v: got %v, want the error of Windows that is also EIO", op, err)
		}
	}
}

// drawnUse is a file system with the files that a test has open in it.
type drawnUse struct {
	FS
	root  string
	files []File
}

// describe returns each name with its content, and the content of each open file.
func (u *drawnUse) describe(t *rapid.T) (lines []string) {
	var list func(dir string)
	list = func(dir string) {
		entries, err := u.ReadDir(u.root + dir)
		mustSucceed(t, err)
		for _, e := range entries {
			name := path.Join(dir, e.Name())
			if e.IsDir() {
				lines = append(lines, name+"/")
				list(name)
				continue
			}
			content, err := ReadFile(u, u.root+name)
			mustSucceed(t, err)
			lines = append(lines, name+": "+string(content))
		}
	}
	list("/")
	for _, f := range u.files {
		content, err := io.ReadAll(io.NewSectionReader(f, 0, 100))
		mustSucceed(t, err)
		lines = append(lines, "open: "+string(content))
	}
	return lines
}

// checkBehavesLikeUnix does the same drawn calls on fsys and on a plain memDisk, and leaves no file open.
func checkBehavesLikeUnix(t *rapid.T, fsys FS, root string) {
	got, want := &drawnUse{FS: fsys, root: root}, &drawnUse{FS: memDisk{NewMemFS()}}
	both := func(t *rapid.T, do func(u *drawnUse) error) {
		if err, wantErr := do(got), do(want); (err == nil) != (wantErr == nil) {
			t.Fatalf("the error is %v, but on Unix it is %v", err, wantErr)
		}
	}
	dirs := rapid.SampledFrom([]string{"/d", "/d2", "/nul.a-0"})
	file := func(t *rapid.T) string {
		return dirs.Draw(t, "directory") + rapid.SampledFrom([]string{"/f", "/f."}).Draw(t, "file")
	}
	openFile := func(t *rapid.T) int {
		if len(want.files) == 0 {
			t.Skip("no file is open")
		}
		return rapid.IntRange(0, len(want.files)-1).Draw(t, "open file")
	}
	writes := 0
	t.Repeat(map[string]func(*rapid.T){
		"open": func(t *rapid.T) {
			name := file(t)
			both(t, func(u *drawnUse) error {
				mustSucceed(t, u.MkdirAll(u.root+path.Dir(name), 0o755))
				f, err := u.OpenFile(u.root+name, os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o644)
				mustSucceed(t, err)
				u.files = append(u.files, f)
				return u.SyncDir(u.root + path.Dir(name))
			})
		},
		"write": func(t *rapid.T) {
			i := openFile(t)
			writes++
			both(t, func(u *drawnUse) error {
				_, err := u.files[i].WriteAt(fmt.Append(nil, writes), 0)
				return err
			})
		},
		"close": func(t *rapid.T) {
			i := openFile(t)
			both(t, func(u *drawnUse) error {
				defer func() { u.files = slices.Delete(u.files, i, i+1) }()
				return u.files[i].Close()
			})
		},
		"rename a file": func(t *rapid.T) {
			from, to := file(t), file(t)
			both(t, func(u *drawnUse) error { return u.Rename(u.root+from, u.root+to) })
		},
		"rename a directory": func(t *rapid.T) {
			from, to := dirs.Draw(t, "from"), dirs.Draw(t, "to")
			if _, err := want.Stat(to); err == nil {
				t.Skip("systems differ in whether they replace an empty directory")
			}
			both(t, func(u *drawnUse) error { return u.Rename(u.root+from, u.root+to) })
		},
		"remove": func(t *rapid.T) {
			name := rapid.OneOf(dirs, rapid.Custom(file)).Draw(t, "name")
			remove := rapid.SampledFrom([]func(FS, string) error{FS.Remove, FS.RemoveAll}).Draw(t, "call")
			both(t, func(u *drawnUse) error { return remove(u, u.root+name) })
		},
		"": func(t *rapid.T) {
			if diff := cmp.Diff(want.describe(t), got.describe(t)); diff != "" {
				t.Fatalf("(-Unix +got):\n%s", diff)
			}
		},
	})
	for _, f := range got.files {
		mustSucceed(t, f.Close())
	}
}

// countHiddenFiles looks below a unixLikeFS, which would remove them.
func countHiddenFiles(n *inode) (count int) {
	for name, child := range n.entries {
		if count += countHiddenFiles(child); strings.HasPrefix(name, unlinkedPrefix) {
			count++
		}
	}
	return count
}

func TestWindowsBehavesLikeUnix(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := NewMemFS()
		checkBehavesLikeUnix(t, newUnixLikeFS(newWindowsMemDisk(m)), "")
		if n := countHiddenFiles(m.mu.root); n > 0 {
			t.Fatalf("%d hidden files are left after the last Close", n)
		}
	})
}

func TestThisSystemBehavesLikeUnix(t *testing.T) {
	slow.Test(t)
	root := tempDir(t)
	rapid.Check(t, func(t *rapid.T) {
		mustSucceed(t, errors.Join(OS.RemoveAll(root+"/drawn"), OS.MkdirAll(root+"/drawn", 0o755)))
		checkBehavesLikeUnix(t, OS, root+"/drawn")
	})
}

func TestCrashWhileAnOpenFileIsReplaced(t *testing.T) {
	m := NewMemFS()
	fsys := newUnixLikeFS(newWindowsMemDisk(m))
	must(t, WriteFileAtomic(fsys, "/f", []byte("old")))
	must(t, WriteFileAtomic(fsys, "/f.tmp", []byte("new")))
	open(t, fsys, "/f", os.O_RDONLY)
	must(t, CommitTempFile(fsys, "/f"))
	if diff := cmp.Diff(map[string]bool{"old": true, "new": true}, crashOutcomes(t, m, CrashPrefix, "/f")); diff != "" {
		t.Errorf("contents after a power cut (-want +got):\n%s", diff)
	}

	after := m.SimulateCrash(nil, CrashKeepAll)
	before := countHiddenFiles(after.mu.root)
	names := listDir(t, newUnixLikeFS(newWindowsMemDisk(after)), "/")
	if left := countHiddenFiles(after.mu.root); before != 1 || left != 0 || !slices.Equal(names, []string{"f"}) {
		t.Errorf("a kill leaves %d hidden files, and ReadDir lists %v and leaves %d; want 1, [f] and 0", before, names, left)
	}
}
