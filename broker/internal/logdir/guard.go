package logdir

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// guardedFS is the file system of a node with several directories. It takes a directory offline when a call
// shows that its disk is broken, and from then on lets no call reach that disk.
//
// A system call cannot be interrupted, and its caller may hold a lock that other goroutines need. So each
// call runs on a goroutine of its own. When the directory goes offline, the caller gets an error and leaves
// the call behind.
type guardedFS struct {
	inner vfs.FS
	dirs  []*Dir
}

// dirOf returns the innermost directory that contains a path, or nil.
func (g *guardedFS) dirOf(path string) (found *Dir) {
	for _, d := range g.dirs {
		rest, ok := strings.CutPrefix(path, d.Path)
		ok = ok && (rest == "" || os.IsPathSeparator(rest[0]) || os.IsPathSeparator(d.Path[len(d.Path)-1])) || d.Path == "." && !filepath.IsAbs(path)
		if ok && (found == nil || len(d.Path) > len(found.Path)) {
			found = d
		}
	}
	return found
}

// call runs one call to the disk of d, which may be nil. reads says that it reads the content of a file. left is true
// if the call may still be running.
func call[T any](d *Dir, reads bool, do func() (T, error)) (v T, left bool, err error) {
	switch {
	case d == nil:
		v, err = do()
		return v, false, err
	case d.Err() != nil:
		return v, false, refusal(d)
	case d.detach:
		var r struct {
			v   T
			err error
		}
		done := make(chan struct{})
		go func() {
			r.v, r.err = do()
			close(done)
		}()
		select {
		case <-done:
			d.returns.Add(1)
			v, err = r.v, r.err
		case <-d.failed:
			return v, true, refusal(d)
		}
	default:
		v, err = do()
	}
	if err != nil && isBrokenDisk(err) && (!reads || !d.isBadSector(err)) {
		d.Fail(err)
	}
	return v, false, err
}

// refusal hides the type of the first failure. If that was fs.ErrNotExist, callers would take every file for
// missing.
func refusal(d *Dir) error { return errors.New(d.Err().Error()) }

func get[T any](d *Dir, do func() (T, error)) (T, error) {
	v, _, err := call(d, false, do)
	return v, err
}

func run(d *Dir, do func() error) error {
	_, err := get(d, func() (struct{}, error) { return struct{}{}, do() })
	return err
}

func (g *guardedFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	d := g.dirOf(name)
	f, err := get(d, func() (vfs.File, error) { return g.inner.OpenFile(name, flag, perm) })
	if err != nil || d == nil {
		return f, err
	}
	return &guardedFile{f, d}, nil
}

func (g *guardedFS) Remove(name string) error {
	return run(g.dirOf(name), func() error { return g.inner.Remove(name) })
}

func (g *guardedFS) RemoveAll(name string) error {
	return run(g.dirOf(name), func() error { return g.inner.RemoveAll(name) })
}

func (g *guardedFS) Rename(oldName, newName string) error {
	return run(g.dirOf(oldName), func() error { return g.inner.Rename(oldName, newName) })
}

func (g *guardedFS) MkdirAll(name string, perm fs.FileMode) error {
	return run(g.dirOf(name), func() error { return g.inner.MkdirAll(name, perm) })
}

// ReadDir also reads what DirEntry.Info returns, because that is another system call.
func (g *guardedFS) ReadDir(name string) ([]fs.DirEntry, error) {
	return get(g.dirOf(name), func() ([]fs.DirEntry, error) {
		entries, err := g.inner.ReadDir(name)
		for i, e := range entries {
			if info, err := e.Info(); err == nil {
				entries[i] = fs.FileInfoToDirEntry(info)
			}
		}
		return entries, err
	})
}

func (g *guardedFS) Stat(name string) (fs.FileInfo, error) {
	return get(g.dirOf(name), func() (fs.FileInfo, error) { return g.inner.Stat(name) })
}

func (g *guardedFS) SetModTime(name string, t time.Time) error {
	return run(g.dirOf(name), func() error { return g.inner.SetModTime(name, t) })
}

func (g *guardedFS) SyncDir(name string) error {
	return run(g.dirOf(name), func() error { return g.inner.SyncDir(name) })
}

// Restrict is for vfs.Restrict.
func (g *guardedFS) Restrict(name string) error {
	var open error // It is no fault of the disk.
	err := run(g.dirOf(name), func() error { open = vfs.Restrict(g.inner, name); return nil })
	if err != nil {
		return err
	}
	return open
}

// Usage is for vfs.DiskUsage.
func (g *guardedFS) Usage(name string) (total, usable int64, err error) {
	sizes, err := get(g.dirOf(name), func() (sizes [2]int64, err error) {
		sizes[0], sizes[1], err = vfs.DiskUsage(g.inner, name)
		return sizes, err
	})
	return sizes[0], sizes[1], err
}

// Inodes is for vfs.InodesAt.
func (g *guardedFS) Inodes(name string) vfs.Inodes {
	i, _ := get(g.dirOf(name), func() (vfs.Inodes, error) { return vfs.InodesAt(g.inner, name), nil })
	return i
}

// Resources is for vfs.ResourcesAt.
func (g *guardedFS) Resources(name string) vfs.Resources {
	r, _ := get(g.dirOf(name), func() (vfs.Resources, error) { return vfs.ResourcesAt(g.inner, name), nil })
	return r
}

// BootID is for vfs.BootID.
func (g *guardedFS) BootID() string { return vfs.BootID(g.inner) }

func (g *guardedFS) Lock(name string) (io.Closer, error) {
	d := g.dirOf(name)
	lock, err := get(d, func() (io.Closer, error) { return g.inner.Lock(name) })
	if err != nil || d == nil {
		return lock, err
	}
	if v, ok := lock.(vfs.VolumeSyncer); ok {
		return guardedVolume{guardedLock{lock, d}, v}, nil
	}
	return guardedLock{lock, d}, nil
}

type guardedLock struct {
	inner io.Closer
	dir   *Dir
}

// Close waits a moment even for an offline disk, because the next start needs the lock.
func (l guardedLock) Close() error {
	done := make(chan error, 1)
	go func() { done <- l.inner.Close() }()
	select {
	case err := <-done:
		return err
	case <-time.After(Patience):
		return ErrStalled
	}
}

type guardedVolume struct {
	guardedLock

	volume vfs.VolumeSyncer
}

func (v guardedVolume) ContainsDir(dir string) bool {
	ok, _ := get(v.dir, func() (bool, error) { return v.volume.ContainsDir(dir), nil })
	return ok
}

func (v guardedVolume) SyncAll() error { return run(v.dir, v.volume.SyncAll) }

type guardedFile struct {
	inner vfs.File
	dir   *Dir
}

// A read or a write that is left behind must not use the caller's memory, which soon holds other records. It
// uses a buffer from this pool instead. Longer ranges take several calls.
var buffers = sync.Pool{New: func() any { return new([256 << 10]byte) }}

func (f *guardedFile) ReadAt(p []byte, off int64) (int, error)  { return f.transfer(p, off, false) }
func (f *guardedFile) WriteAt(p []byte, off int64) (int, error) { return f.transfer(p, off, true) }

func (f *guardedFile) transfer(p []byte, off int64, write bool) (total int, err error) {
	buf := buffers.Get().(*[256 << 10]byte)
	for total < len(p) && err == nil {
		part, at, do := buf[:min(len(p)-total, len(buf))], off+int64(total), f.inner.ReadAt
		if write {
			copy(part, p[total:])
			do = f.inner.WriteAt
		}
		var n int
		var left bool
		if n, left, err = call(f.dir, !write, func() (int, error) { return do(part, at) }); left {
			return total, err
		}
		if !write {
			copy(p[total:], part[:n])
		}
		total += n
	}
	buffers.Put(buf)
	return total, err
}

func (f *guardedFile) Truncate(size int64) error {
	return run(f.dir, func() error { return f.inner.Truncate(size) })
}

func (f *guardedFile) Preallocate(off, n int64) error {
	return run(f.dir, func() error { return f.inner.Preallocate(off, n) })
}

func (f *guardedFile) Sync() error                { return run(f.dir, f.inner.Sync) }
func (f *guardedFile) Stat() (fs.FileInfo, error) { return get(f.dir, f.inner.Stat) }
func (f *guardedFile) Fd() (uintptr, bool)        { return f.inner.Fd() }

// PrepareMapping is for vfs.PrepareMapping. Reads from a mapping pass this guard, but they use only the page cache.
func (f *guardedFile) PrepareMapping() (uintptr, bool) {
	fd, err := get(f.dir, func() (uintptr, error) {
		if fd, ok := vfs.PrepareMapping(f.inner); ok {
			return fd, nil
		}
		return 0, errors.ErrUnsupported
	})
	return fd, err == nil
}

func (f *guardedFile) Close() error {
	if f.dir.Err() != nil {
		go f.inner.Close() // The failure of the disk is known.
		return nil
	}
	return run(f.dir, f.inner.Close)
}
