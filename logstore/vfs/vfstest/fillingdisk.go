package vfstest

import (
	"io/fs"
	"math"
	"os"
	"sync/atomic"
	"syscall"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// FillingDisk wraps a file system that another program fills. While it is full, each call that needs space fails with
// ENOSPC: a write, a preallocation, and the creation of a file or directory. Any goroutine may use it.
type FillingDisk struct {
	vfs.FS

	callsLeft atomic.Int64 // Negative once a call has failed.
}

// NewFillingDisk returns a disk that has space.
func NewFillingDisk(inner vfs.FS) *FillingDisk {
	d := &FillingDisk{FS: inner}
	d.Free()
	return d
}

// FillAfter makes the disk full after that many more calls that need space.
func (d *FillingDisk) FillAfter(calls int) { d.callsLeft.Store(int64(calls)) }

// Free gives the disk space again.
func (d *FillingDisk) Free() { d.callsLeft.Store(math.MaxInt64) }

// HasRejected reports whether a call has failed since the last FillAfter or Free.
func (d *FillingDisk) HasRejected() bool { return d.callsLeft.Load() < 0 }

func (d *FillingDisk) takeSpace(op, name string) error {
	if d.callsLeft.Add(-1) < 0 {
		return &fs.PathError{Op: op, Path: name, Err: syscall.ENOSPC}
	}
	return nil
}

func (d *FillingDisk) takeSpaceIfNew(op, name string) error {
	if _, err := d.Stat(name); err == nil {
		return nil
	}
	return d.takeSpace(op, name)
}

// MkdirAll implements vfs.FS.
func (d *FillingDisk) MkdirAll(name string, perm fs.FileMode) error {
	if err := d.takeSpaceIfNew("mkdir", name); err != nil {
		return err
	}
	return d.FS.MkdirAll(name, perm)
}

// OpenFile implements vfs.FS.
func (d *FillingDisk) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	if flag&os.O_CREATE != 0 {
		if err := d.takeSpaceIfNew("open", name); err != nil {
			return nil, err
		}
	}
	f, err := d.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return fillingFile{f, d, name}, nil
}

type fillingFile struct {
	vfs.File

	disk *FillingDisk
	name string
}

// WriteAt still appends half of the bytes on a full disk, because the last block of a file may have room.
func (f fillingFile) WriteAt(p []byte, off int64) (n int, err error) {
	if err = f.disk.takeSpace("write", f.name); err == nil {
		return f.File.WriteAt(p, off)
	}
	if info, statErr := f.Stat(); statErr == nil && off >= info.Size() {
		n, _ = f.File.WriteAt(p[:len(p)/2], off) // The lack of space is the error to report.
	}
	return n, err
}

func (f fillingFile) Preallocate(off, n int64) error {
	if err := f.disk.takeSpace("allocate", f.name); err != nil {
		return err
	}
	return f.File.Preallocate(off, n)
}
