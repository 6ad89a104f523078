package logfiles

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// Dir is the directory of a log. It stays the same value when the directory is renamed, or moves to another disk. Any
// goroutine may use it, but only one at a time may write to a given name.
type Dir struct {
	pool  *Pool
	first PathSource
	path  atomic.Pointer[string] // Nil until the directory moves.
	// moving orders system calls: a rename of the directory holds it, and each use of the path holds it for reading.
	moving sync.RWMutex

	deleted deletedNames
}

// PathSource tells the first path of a Dir, and always the same. A log can build it from its name, and so needs no memory for it.
type PathSource interface{ Path() string }

// FixedPath is a PathSource that holds its path.
type FixedPath string

// Path returns p.
func (p FixedPath) Path() string { return string(p) }

// NewDir returns the directory at a path, which need not exist. It touches no file.
func NewDir(pool *Pool, path string) *Dir { return &Dir{pool: pool, first: FixedPath(path)} }

// Init prepares a zero Dir, as NewDir does.
func (d *Dir) Init(pool *Pool, path PathSource) { d.pool, d.first = pool, path }

// Path returns the current path. Use it for messages, or while the directory cannot move.
func (d *Dir) Path() string {
	if moved := d.path.Load(); moved != nil {
		return *moved
	}
	return d.first.Path()
}

// WithPath runs a function that reads the directory. The directory keeps its path meanwhile. The function must not
// call d.
func (d *Dir) WithPath(read func(path string) error) error { return d.use("", read) }

func (d *Dir) use(name string, do func(path string) error) error {
	d.moving.RLock()
	defer d.moving.RUnlock()
	path := filepath.Join(d.Path(), name)
	err := do(path)
	// Connections may have taken the descriptors. A failed sync would end the log for good, and then the node.
	if errors.Is(err, syscall.EMFILE) {
		d.pool.closeUpToHalfOfFiles()
		err = do(path)
	}
	return err
}

// MoveTo renames the directory. The rename is not durable.
func (d *Dir) MoveTo(path string) error {
	d.moving.Lock()
	defer d.moving.Unlock()
	if err := d.pool.fs.Rename(d.Path(), path); err != nil {
		return err
	}
	d.path.Store(&path)
	return nil
}

// MoveDurablyTo renames the directory, and syncs its new parent.
func (d *Dir) MoveDurablyTo(path string) error {
	if err := d.MoveTo(path); err != nil {
		return err
	}
	return d.pool.fs.SyncDir(filepath.Dir(path))
}

// SwitchTo makes the files of another directory those of d. It durably renames d to oldPath, and then the
// other directory to "path". If left is true, the first step has succeeded, and d has the new path also after an error.
// Files that are open stay those of the old directory.
func (d *Dir) SwitchTo(other *Dir, oldPath, path string) (left bool, err error) {
	d.moving.Lock()
	defer d.moving.Unlock()
	if err := NewDir(d.pool, d.Path()).MoveDurablyTo(oldPath); err != nil {
		return false, err
	}
	d.path.Store(&path)
	return true, other.MoveDurablyTo(path)
}

// Sync makes the names in the directory durable.
func (d *Dir) Sync() error { return d.use("", d.pool.fs.SyncDir) }

// Open opens a file as os.OpenFile does. A segment opens its own files with File.Pin.
func (d *Dir) Open(name string, flag int) (f vfs.File, err error) {
	err = d.use(name, func(path string) error {
		f, err = d.pool.fs.OpenFile(path, flag, vfs.FileMode)
		return err
	})
	return f, err
}

// ReadFile returns the content of a file.
func (d *Dir) ReadFile(name string) (data []byte, err error) {
	err = d.use(name, func(path string) error {
		data, err = vfs.ReadFile(d.pool.fs, path)
		return err
	})
	return data, err
}

// SetModTime sets the modification time of a file.
func (d *Dir) SetModTime(name string, t time.Time) error {
	return d.use(name, func(path string) error { return d.pool.fs.SetModTime(path, t) })
}

// SyncFile syncs a file, if it exists.
func (d *Dir) SyncFile(name string) error {
	f, err := d.Open(name, os.O_RDWR)
	if err != nil {
		return ignoreMissing(err)
	}
	return errors.Join(f.Sync(), f.Close())
}

// ReplaceFile durably gives a file a new content. After a crash, it has the old or the new one.
func (d *Dir) ReplaceFile(name string, data []byte) error {
	return d.use(name, func(path string) error { return vfs.WriteFileAtomic(d.pool.fs, path, data) })
}

// WriteTemp writes the next content of a file under a temporary name, and does not sync it.
func (d *Dir) WriteTemp(name string, data []byte) error {
	return d.use(name, func(path string) error { return vfs.WriteTempFile(d.pool.fs, path, data) })
}

// CommitTemp replaces a file by the one that WriteTemp has written, and does not sync that.
func (d *Dir) CommitTemp(name string) error {
	return d.use(name, func(path string) error { return vfs.CommitTempFile(d.pool.fs, path) })
}

// CommitSwap takes SwapSuffix from the name of a file. It is for a start, when no segment has the file yet.
func (d *Dir) CommitSwap(name string) error {
	return d.use(name, func(path string) error { return d.pool.fs.Rename(path, path[:len(path)-len(SwapSuffix)]) })
}

// RenameDurably gives a file another name, and syncs the directory. It is for a start, when no segment has the file yet.
func (d *Dir) RenameDurably(name, to string) error {
	if err := d.use(name, func(path string) error { return d.pool.fs.Rename(path, path[:len(path)-len(name)]+to) }); err != nil {
		return err
	}
	return d.Sync()
}

// Delete removes a file, if it exists.
func (d *Dir) Delete(name string) error { return ignoreMissing(d.use(name, d.pool.fs.Remove)) }

// DeleteDurably removes a file, if it exists, and syncs the directory.
func (d *Dir) DeleteDurably(name string) error {
	if err := d.Delete(name); err != nil {
		return err
	}
	return d.Sync()
}

// DeleteTree removes an entry of the directory with all that it holds, if it exists.
func (d *Dir) DeleteTree(name string) error { return d.use(name, d.pool.fs.RemoveAll) }

// Purge removes the directory itself.
func (d *Dir) Purge() error { return d.DeleteTree("") }

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
