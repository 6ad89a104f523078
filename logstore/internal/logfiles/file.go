package logfiles

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// ErrRemoved means that the log itself has removed a file, or has not created it yet. It wraps fs.ErrNotExist.
var ErrRemoved = fmt.Errorf("the file is not part of the log: %w", fs.ErrNotExist)

// File is a file of a segment. It is open only while it is used. Any goroutine may pin it.
type File struct {
	group *Group
	kind  Kind
	named bool // The file with this name is this one. Guarded by mu.

	mu     sync.Mutex             // Orders the system calls that open, rename and remove the file.
	suffix atomic.Pointer[string] // Follows the name; nil for none. Changed under mu.
	h      *Handle                // Nil while the file is closed. Guarded by mu.
}

func (f *File) pool() *Pool { return f.group.dir.pool }

func (f *File) name() string {
	name := FileName(f.group.base, kindSuffixes[f.kind])
	if suffix := f.suffix.Load(); suffix != nil {
		return name + *suffix
	}
	return name
}

func (f *File) setSuffix(suffix string) {
	if suffix == "" {
		f.suffix.Store(nil)
	} else {
		f.suffix.Store(new(suffix))
	}
}

// Path returns the current path, for messages.
func (f *File) Path() string { return filepath.Join(f.group.dir.Path(), f.name()) }

// lookUpLocked runs a system call with the path of the file, unless that path may lead to another file.
func (f *File) lookUpLocked(create bool, do func(path string) error) error {
	dropped := f.group.dropped.Load()
	if f.named || create && !dropped {
		err := f.group.dir.use(f.name(), do)
		f.named = f.named || err == nil
		if !dropped || !errors.Is(err, fs.ErrNotExist) { // A move leaves dropped files behind.
			return err
		}
	}
	return &fs.PathError{Op: "open", Path: f.Path(), Err: ErrRemoved}
}

// Stat describes the file that has the name now. An open file may be another, if a program has deleted or replaced it.
func (f *File) Stat() (info fs.FileInfo, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	err = f.lookUpLocked(false, func(path string) error {
		info, err = f.pool().fs.Stat(path)
		return err
	})
	return info, err
}

// SetModTime sets the modification time of the file.
func (f *File) SetModTime(t time.Time) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.lookUpLocked(false, func(path string) error { return f.pool().fs.SetModTime(path, t) })
}

// OpenUncached opens the file a second time; see vfs.OpenUncached.
func (f *File) OpenUncached(pace func(bytes int) error) (file *vfs.UncachedFile, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	err = f.lookUpLocked(false, func(path string) error {
		file, err = vfs.OpenUncached(f.pool().fs, path, pace)
		return err
	})
	return file, err
}

// Pin opens the file if necessary and keeps it open until Unpin. If create is true, it creates
// a missing file.
func (f *File) Pin(create bool) (*Handle, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.h == nil {
		file, err := f.openLocked(create)
		if err != nil {
			return nil, err
		}
		f.h = &Handle{File: file, owner: f}
		f.pool().addOpenFile(f.h)
	}
	f.h.pins++
	if !f.h.used.Load() { // Avoid a write to memory that many readers share.
		f.h.used.Store(true)
	}
	return f.h, nil
}

func (f *File) openLocked(create bool) (file vfs.File, err error) {
	flag := os.O_RDWR
	if create {
		flag |= os.O_CREATE
	}
	err = f.lookUpLocked(create, func(path string) error {
		file, err = f.pool().fs.OpenFile(path, flag, vfs.FileMode)
		return err
	})
	return file, err
}

// Read returns the first n bytes of the file, or fewer if it is shorter or missing.
func (f *File) Read(n int64) ([]byte, error) {
	if n == 0 {
		return nil, nil
	}
	h, err := f.Pin(false)
	if err != nil {
		return nil, ignoreMissing(err)
	}
	defer h.Unpin()
	return io.ReadAll(io.NewSectionReader(h, 0, n))
}

// Close closes the file. If it is still in use (between Pin and Unpin), it stays open until the last user calls Unpin.
// The next Pin reopens the file by its current name.
func (f *File) Close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closeLocked()
}

func (f *File) closeLocked() {
	h := f.h
	if h == nil {
		return
	}
	f.pool().mu.Lock()
	f.pool().removeOpenFileLocked(f)
	f.pool().mu.Unlock()
	if h.pins == 0 {
		h.close()
	}
}

// giveUpName closes the file, and keeps readers from opening it again. It reports whether the file had a name.
func (f *File) giveUpName() (had bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closeLocked()
	had, f.named = f.named, false
	return had
}

// Delete removes the file, even if it is pinned. Pin can then create a new one.
func (f *File) Delete() error {
	f.giveUpName() // First, or a reader could open the file again, and later writes to that handle would be lost.
	return f.group.dir.Delete(f.name())
}

// Replace durably puts a new file in the place of this one, or none if data is empty. Nobody may use the file meanwhile.
func (f *File) Replace(data []byte) error {
	if len(data) == 0 {
		return errors.Join(f.Delete(), f.group.dir.Sync())
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closeLocked()
	return f.lookUpLocked(true, func(path string) error { return vfs.WriteFileAtomicVia(f.pool().fs, path, path+RepairSuffix, data) })
}

// renameLocked also takes the new suffix if the file is missing.
func (f *File) renameLocked(suffix string) error {
	to := FileName(f.group.base, kindSuffixes[f.kind]) + suffix
	err := f.group.dir.use(f.name(), func(path string) error {
		return f.pool().fs.Rename(path, filepath.Join(filepath.Dir(path), to))
	})
	if ignoreMissing(err) == nil {
		f.setSuffix(suffix)
	}
	return err
}

// Restore gives a file that another program has cut or deleted its size again, durably. Lost bytes become zeros.
func (f *File) Restore(size int64) (err error) {
	_, missing := f.Stat()
	old, closed := f.Pin(false)
	if closed == nil {
		defer old.Unpin()
	}
	f.mu.Lock()
	file, err := f.openLocked(true)
	f.mu.Unlock()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	defer f.Close()
	if missing != nil && closed == nil { // A deleted file keeps its bytes while it is open.
		if _, err := io.Copy(io.NewOffsetWriter(file, 0), io.NewSectionReader(old, 0, size)); err != nil {
			return err
		}
	}
	return errors.Join(file.Truncate(size), file.Sync())
}
