package vfs

import (
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// windowsFS is a file system with the rules of Windows. It does not rename, replace or remove an open file, nor a
// directory that has one. It takes a reserved name only in a path that begins with literalPrefix. A listing has the size and
// the time that a file had when a handle was last closed.
type windowsFS interface {
	FS
	// link gives a file a second name.
	link(oldName, newName string) error
	// abs returns the clean, absolute form of a path, and does not interpret reserved names.
	abs(name string) string
	// unixErrors lists the errors about a disk by the number that Unix has for them.
	unixErrors() map[syscall.Errno][]error
}

// unlinkedPrefix begins the name of a file that was removed or replaced while it was open.
const unlinkedPrefix = ".moldau_unlinked_"

// unixLikeFS keeps the promises of FS on a windowsFS, so that no other package needs to know the rules of Windows.
//
// It closes the open files that a rename affects, and then opens them under their new names. An open file that is
// removed or replaced gets a hidden name until its last Close, as on NFS. The share mode FILE_SHARE_DELETE would not be
// enough, because NTFS never renames a directory that has an open file.
type unixLikeFS struct {
	inner windowsFS
	// names orders system calls. A rename or removal holds it. Other calls with a path hold it for reading, because
	// Windows opens the file or directory even for Stat and ReadDir.
	names sync.RWMutex
	mu    struct {
		sync.Mutex
		open map[*movableFile]struct{} // Changed only while names is held for reading.
	}
}

func newUnixLikeFS(inner windowsFS) *unixLikeFS {
	u := &unixLikeFS{inner: inner}
	u.mu.open = map[*movableFile]struct{}{}
	return u
}

func (u *unixLikeFS) innerPath(name string) string { return literalIfReserved(u.inner, name) }

// unixError is an error of Windows that also matches its number on Unix. Go invents those numbers on Windows, so without this
// no caller would recognize a bad sector or a lost disk.
type unixError struct {
	error
	errno syscall.Errno
}

// Unwrap begins with the number of Unix, so that errors.As finds that one.
func (e unixError) Unwrap() []error { return []error{e.errno, e.error} }

func (u *unixLikeFS) translate(err error) error {
	if err == nil {
		return nil
	}
	for errno, same := range u.inner.unixErrors() {
		if slices.ContainsFunc(same, func(target error) bool { return errors.Is(err, target) }) {
			return unixError{err, errno}
		}
	}
	return err
}

func (u *unixLikeFS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	u.names.RLock()
	defer u.names.RUnlock()
	file, err := u.inner.OpenFile(u.innerPath(name), flag, perm)
	if err != nil {
		return nil, u.translate(err)
	}
	f := &movableFile{fs: u, path: u.inner.abs(name), flag: flag &^ (os.O_CREATE | os.O_EXCL | os.O_TRUNC)}
	f.mu.file = file
	u.mu.Lock()
	defer u.mu.Unlock()
	u.mu.open[f] = struct{}{}
	return f, nil
}

// findOpen returns the open files that have an absolute path, or are below it. The caller holds u.names.
func (u *unixLikeFS) findOpen(path string) (files []*movableFile) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for f := range u.mu.open {
		if rest, ok := strings.CutPrefix(f.path, path); ok && (rest == "" || os.IsPathSeparator(rest[0])) {
			files = append(files, f)
		}
	}
	return files
}

func newUnlinkedPath(dir string) string { return filepath.Join(dir, unlinkedPrefix+rand.Text()) }

func isUnlinked(path string) bool { return strings.HasPrefix(filepath.Base(path), unlinkedPrefix) }

func (u *unixLikeFS) Rename(oldName, newName string) error {
	u.names.Lock()
	defer u.names.Unlock()
	return u.translate(u.renameLocked(oldName, newName))
}

func (u *unixLikeFS) renameLocked(oldName, newName string) error {
	from, to := u.inner.abs(oldName), u.inner.abs(newName)
	moved := u.findOpen(from)
	replaced := slices.DeleteFunc(u.findOpen(to), func(f *movableFile) bool { return f.path != to || from == to })
	for _, f := range slices.Concat(moved, replaced) {
		defer f.suspend()()
	}
	if len(replaced) > 0 {
		// A second name keeps the replacement atomic. With two renames, a crash could leave no file with the new name.
		hidden := newUnlinkedPath(filepath.Dir(to))
		if err := u.inner.link(u.innerPath(newName), u.innerPath(hidden)); err != nil {
			return err
		}
		if err := u.inner.Rename(u.innerPath(oldName), u.innerPath(newName)); err != nil {
			return errors.Join(err, u.inner.Remove(u.innerPath(hidden)))
		}
		for _, f := range replaced {
			f.path = hidden
		}
	} else if err := u.inner.Rename(u.innerPath(oldName), u.innerPath(newName)); err != nil {
		return err
	}
	for _, f := range moved {
		f.path = to + f.path[len(from):]
	}
	return nil
}

func (u *unixLikeFS) Remove(name string) error {
	u.names.Lock()
	defer u.names.Unlock()
	path := u.inner.abs(name)
	files := u.findOpen(path)
	if len(files) > 0 && files[0].path == path {
		return u.translate(u.renameLocked(name, newUnlinkedPath(filepath.Dir(path))))
	}
	files = slices.DeleteFunc(files, func(f *movableFile) bool { return !isUnlinked(f.path) })
	if err := u.moveOutLocked(files, path); err != nil {
		return u.translate(err)
	}
	return u.translate(u.inner.Remove(u.innerPath(name)))
}

func (u *unixLikeFS) RemoveAll(name string) error {
	u.names.Lock()
	defer u.names.Unlock()
	path := u.inner.abs(name)
	if err := u.moveOutLocked(u.findOpen(path), path); err != nil {
		return u.translate(err)
	}
	return u.translate(u.inner.RemoveAll(u.innerPath(name)))
}

// moveOutLocked gives open files hidden names beside a path that is about to be removed.
func (u *unixLikeFS) moveOutLocked(files []*movableFile, removed string) error {
	dir := filepath.Dir(removed)
	for _, f := range files {
		if isUnlinked(f.path) && filepath.Dir(f.path) == dir {
			continue // The file was open twice.
		}
		if err := u.renameLocked(f.path, newUnlinkedPath(dir)); err != nil {
			return err
		}
	}
	return nil
}

// ReadDir leaves out the hidden files, and removes those that a crash has left behind.
func (u *unixLikeFS) ReadDir(name string) ([]fs.DirEntry, error) {
	u.names.RLock()
	defer u.names.RUnlock()
	entries, err := u.inner.ReadDir(u.innerPath(name))
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool {
		if !isUnlinked(e.Name()) {
			return false
		}
		u.removeIfClosed(filepath.Join(u.inner.abs(name), e.Name()))
		return true
	})
	for i, e := range entries {
		if e.Type().IsRegular() {
			entries[i] = fileEntry{e, u, filepath.Join(name, e.Name())}
		}
	}
	return entries, u.translate(err)
}

// fileEntry is a file in a listing of a unixLikeFS.
type fileEntry struct {
	fs.DirEntry
	fs   *unixLikeFS
	path string
}

// Info asks the file, as on Unix. The listed size is too old if the file is open, or was open at a power failure.
func (e fileEntry) Info() (fs.FileInfo, error) { return e.fs.Stat(e.path) }

// removeIfClosed removes a hidden file, unless it is still open. The caller holds u.names.
func (u *unixLikeFS) removeIfClosed(path string) {
	if len(u.findOpen(path)) == 0 {
		_ = u.inner.Remove(u.innerPath(path)) // The next ReadDir tries again.
	}
}

func (u *unixLikeFS) MkdirAll(name string, perm fs.FileMode) error {
	u.names.RLock()
	defer u.names.RUnlock()
	return u.translate(u.inner.MkdirAll(u.innerPath(name), perm))
}

func (u *unixLikeFS) Stat(name string) (fs.FileInfo, error) {
	u.names.RLock()
	defer u.names.RUnlock()
	info, err := u.inner.Stat(u.innerPath(name))
	return info, u.translate(err)
}

func (u *unixLikeFS) SetModTime(name string, t time.Time) error {
	u.names.RLock()
	defer u.names.RUnlock()
	return u.translate(u.inner.SetModTime(u.innerPath(name), t))
}

func (u *unixLikeFS) SyncDir(name string) error {
	u.names.RLock()
	defer u.names.RUnlock()
	return u.translate(u.inner.SyncDir(u.innerPath(name)))
}

func (u *unixLikeFS) Lock(name string) (io.Closer, error) {
	lock, err := u.inner.Lock(u.innerPath(name))
	return lock, u.translate(err)
}

// Usage is for DiskUsage.
func (u *unixLikeFS) Usage(name string) (total, usable int64, err error) {
	total, usable, err = DiskUsage(u.inner, u.innerPath(name))
	return total, usable, u.translate(err)
}

// BootID is for the function BootID.
func (u *unixLikeFS) BootID() string { return BootID(u.inner) }

// movableFile is an open file of a unixLikeFS.
type movableFile struct {
	fs   *unixLikeFS
	path string // Absolute. Guarded by fs.names.
	flag int

	mu struct {
		sync.RWMutex // Held for reading over each system call on the file.
		file         File
		lost         error // Why the file could not be opened again after a rename.
	}
}

// suspend waits for the calls in progress, and closes the file until resume. The caller holds f.fs.names.
func (f *movableFile) suspend() (resume func()) {
	f.mu.Lock()
	if f.mu.lost == nil {
		f.mu.lost = f.mu.file.Close()
	}
	return func() {
		defer f.mu.Unlock()
		if f.mu.lost == nil {
			f.mu.file, f.mu.lost = f.fs.inner.OpenFile(f.fs.innerPath(f.path), f.flag, FileMode)
		}
	}
}

func (f *movableFile) use(do func(File) error) error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if f.mu.lost != nil {
		return f.fs.translate(f.mu.lost)
	}
	return f.fs.translate(do(f.mu.file))
}

func (f *movableFile) ReadAt(p []byte, off int64) (n int, err error) {
	err = f.use(func(file File) error {
		n, err = file.ReadAt(p, off)
		return err
	})
	return n, err
}

func (f *movableFile) WriteAt(p []byte, off int64) (n int, err error) {
	err = f.use(func(file File) error {
		n, err = file.WriteAt(p, off)
		return err
	})
	return n, err
}

func (f *movableFile) Stat() (info fs.FileInfo, err error) {
	err = f.use(func(file File) error {
		info, err = file.Stat()
		return err
	})
	return info, err
}

func (f *movableFile) Truncate(size int64) error {
	return f.use(func(file File) error { return file.Truncate(size) })
}

func (f *movableFile) Preallocate(off, n int64) error {
	return f.use(func(file File) error { return file.Preallocate(off, n) })
}

func (f *movableFile) Sync() error { return f.use(File.Sync) }

// Fd has no descriptor to offer, because a rename replaces the handle.
func (f *movableFile) Fd() (uintptr, bool) { return 0, false }

// discardUnsyncedWrites is for FaultRule.Discard, which needs a MemFS.
func (f *movableFile) discardUnsyncedWrites() {
	_ = f.use(func(file File) error {
		file.(interface{ discardUnsyncedWrites() }).discardUnsyncedWrites()
		return nil
	})
}

func (f *movableFile) Close() error {
	f.fs.names.RLock()
	defer f.fs.names.RUnlock()
	err := f.use(File.Close)
	f.fs.mu.Lock()
	delete(f.fs.mu.open, f)
	f.fs.mu.Unlock()
	if isUnlinked(f.path) {
		f.fs.removeIfClosed(f.path)
	}
	return err
}
