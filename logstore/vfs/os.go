package vfs

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// OS is the file system of the machine.
var OS = newOS()

type osFS struct{}

func (osFS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	if flag&os.O_APPEND != 0 {
		return nil, &fs.PathError{Op: "open", Path: name, Err: errAppend}
	}
	f, err := openFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	if flag&os.O_CREATE != 0 {
		shareWithGroup(name)
	}
	return osFile{f}, nil
}

// MkdirAll tries mkdir first, because os.MkdirAll looks up the name and its parent before that, and most callers create a new log.
func (o osFS) MkdirAll(name string, perm fs.FileMode) error {
	name = filepath.Clean(name)
	err := os.Mkdir(name, perm)
	if parent := filepath.Dir(name); errors.Is(err, fs.ErrNotExist) && parent != name && o.MkdirAll(parent, perm) == nil {
		err = os.Mkdir(name, perm)
	}
	if err != nil {
		return os.MkdirAll(name, perm) // It accepts a directory that exists, and else reports the cause.
	}
	shareWithGroup(name)
	return nil
}

func (osFS) Remove(name string) error                   { return os.Remove(name) }
func (osFS) RemoveAll(name string) error                { return os.RemoveAll(name) }
func (osFS) Rename(oldName, newName string) error       { return os.Rename(oldName, newName) }
func (osFS) ReadDir(name string) ([]fs.DirEntry, error) { return os.ReadDir(name) }
func (osFS) Stat(name string) (fs.FileInfo, error)      { return os.Stat(name) }
func (osFS) SyncDir(name string) error                  { return syncDir(name) }

func (osFS) SetModTime(name string, t time.Time) error { return os.Chtimes(name, time.Time{}, t) }

// statEntries looks up each name in the open directory. DirEntry.Info would walk the whole path again.
func (osFS) statEntries(dir string) ([]fs.FileInfo, error) {
	d, err := openFile(dir, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	defer d.Close() //nolint:errcheck // It was only read.
	return d.Readdir(-1)
}

// Usage returns the total and usable disk space in bytes; see vfs.DiskUsage.
func (osFS) Usage(name string) (total, usable int64, err error) { return diskUsage(name) }

// BootID is for vfs.BootID.
func (osFS) BootID() string { return bootID() }

func (osFS) Lock(name string) (io.Closer, error) {
	f, err := os.OpenFile(name, os.O_CREATE|os.O_RDWR, FileMode)
	if err != nil {
		return nil, err
	}
	shareWithGroup(name)
	if err := lockFile(f); err != nil {
		return nil, errors.Join(&fs.PathError{Op: "lock", Path: name, Err: err}, f.Close())
	}
	return wrapAsVolumeSyncer(f), nil // Closing the file releases the lock.
}

// osFile adapts *os.File to the File interface.
type osFile struct{ *os.File }

func (f osFile) Fd() (uintptr, bool) { return f.File.Fd(), true }

func (f osFile) Preallocate(off, n int64) error {
	if err := allocate(f.File, off, n); err != nil {
		return &fs.PathError{Op: "allocate", Path: f.Name(), Err: err}
	}
	return nil
}

var errAppend = errors.New("files are written by position: O_APPEND is not supported")
