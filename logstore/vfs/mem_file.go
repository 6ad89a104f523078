package vfs

import (
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"time"
)

// memFile is an open file of the in-memory file system MemFS.
type memFile struct {
	m      *MemFS
	n      *inode
	name   string
	flag   int
	closed atomic.Bool
}

// editFileLocked changes a file's content and remembers the change until the next sync.
func (m *MemFS) editFileLocked(n *inode, e unsyncedFileEdit) {
	m.mu.seq++
	e.seq = m.mu.seq
	n.copyDataIfShared()
	n.data = e.apply(n.data)
	if len(n.pending) == 0 {
		m.mu.dirty = append(m.mu.dirty, n)
	}
	n.pending = append(n.pending, e)
	n.modTime = m.mu.now()
}

// clearUnsyncedEditsLocked forgets the unsynced changes of a file.
func (m *MemFS) clearUnsyncedEditsLocked(n *inode) {
	n.pending = nil
	m.mu.dirty = slices.DeleteFunc(m.mu.dirty, func(d *inode) bool { return d == n })
}

func (f *memFile) newPathError(op string, err error) error {
	return &fs.PathError{Op: op, Path: f.name, Err: err}
}

// checkAccess returns an error if the file is closed or was opened without the needed permission.
func (f *memFile) checkAccess(op string, write bool) error {
	switch {
	case f.closed.Load():
		return f.newPathError(op, os.ErrClosed)
	case write && f.flag&(os.O_WRONLY|os.O_RDWR) == 0, !write && f.flag&os.O_WRONLY != 0:
		return f.newPathError(op, syscall.EBADF)
	case f.n.isDir():
		return f.newPathError(op, syscall.EISDIR)
	}
	return nil
}

func (f *memFile) ReadAt(p []byte, off int64) (int, error) {
	if err := f.checkAccess("read", false); err != nil {
		return 0, err
	}
	if off < 0 {
		return 0, f.newPathError("read", fs.ErrInvalid)
	}
	f.m.mu.RLock()
	defer f.m.mu.RUnlock()
	if off >= int64(len(f.n.data)) && len(p) > 0 {
		return 0, io.EOF
	}
	n := copy(p, f.n.data[min(off, int64(len(f.n.data))):])
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (f *memFile) WriteAt(p []byte, off int64) (int, error) {
	if err := f.checkAccess("write", true); err != nil {
		return 0, err
	}
	if off < 0 {
		return 0, f.newPathError("write", fs.ErrInvalid)
	}
	if len(p) == 0 {
		return 0, nil
	}
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	f.m.editFileLocked(f.n, unsyncedFileEdit{off: off, data: slices.Clone(p)})
	return len(p), nil
}

func (f *memFile) Truncate(size int64) error {
	if err := f.checkAccess("truncate", true); err != nil {
		return err
	}
	if size < 0 {
		return f.newPathError("truncate", fs.ErrInvalid)
	}
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	f.m.editFileLocked(f.n, unsyncedFileEdit{off: size, truncate: true})
	return nil
}

// Sync makes the file's content durable. It also works if the file was opened read-only.
func (f *memFile) Sync() error {
	if f.closed.Load() {
		return f.newPathError("sync", os.ErrClosed)
	}
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	for _, e := range f.n.pending {
		f.n.durable = e.apply(f.n.durable)
	}
	f.m.clearUnsyncedEditsLocked(f.n)
	return nil
}

// discardUnsyncedWrites simulates Linux after a failed sync: reads still return the bytes, but they never
// reach the disk.
func (f *memFile) discardUnsyncedWrites() {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	f.m.clearUnsyncedEditsLocked(f.n)
}

func (f *memFile) Stat() (fs.FileInfo, error) {
	if f.closed.Load() {
		return nil, f.newPathError("stat", os.ErrClosed)
	}
	f.m.mu.RLock()
	defer f.m.mu.RUnlock()
	return newFileInfo(f.n, filepath.Base(f.name)), nil
}

// Preallocate reserves no space, because a MemFS is never full.
func (f *memFile) Preallocate(off, n int64) error {
	if err := f.checkAccess("allocate", true); err != nil {
		return err
	}
	if off < 0 || n <= 0 {
		return f.newPathError("allocate", fs.ErrInvalid)
	}
	return nil
}

func (f *memFile) Fd() (uintptr, bool) { return 0, false }

func (f *memFile) Close() error {
	if f.closed.Swap(true) {
		return f.newPathError("close", os.ErrClosed)
	}
	return nil
}

// resizeBuffer truncates buf to size bytes or extends it with zeros.
func resizeBuffer(buf []byte, size int64) []byte {
	if size <= int64(len(buf)) {
		return buf[:size]
	}
	// Zero the added bytes, because the buffer may still hold data from before a truncation.
	grown := slices.Grow(buf, int(size)-len(buf))[:size]
	clear(grown[len(buf):])
	return grown
}

// writeToBufferAt copies p to buf at off, and extends buf if necessary.
func writeToBufferAt(buf []byte, off int64, p []byte) []byte {
	if end := off + int64(len(p)); end > int64(len(buf)) {
		buf = resizeBuffer(buf, end)
	}
	copy(buf[off:], p)
	return buf
}

// memFileInfo implements fs.FileInfo.
type memFileInfo struct {
	name    string
	size    int64
	dir     bool
	modTime time.Time
}

func newFileInfo(n *inode, name string) memFileInfo {
	return memFileInfo{name: name, size: int64(len(n.data)), dir: n.isDir(), modTime: n.modTime}
}

func (i memFileInfo) Name() string       { return i.name }
func (i memFileInfo) Size() int64        { return i.size }
func (i memFileInfo) ModTime() time.Time { return i.modTime }
func (i memFileInfo) IsDir() bool        { return i.dir }
func (i memFileInfo) Sys() any           { return nil }

func (i memFileInfo) Mode() fs.FileMode {
	if i.dir {
		return fs.ModeDir | 0o755
	}
	return 0o644
}
