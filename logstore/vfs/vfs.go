// Package vfs is the file system interface of the log store. It lets tests replace the real file
// system and simulate power failures.
//
// There are three implementations:
//
//   - OS is the machine's file system.
//   - MemFS is in memory and tracks which changes are durable. Its SimulateCrash method returns the
//     file system as it could look after a power failure.
//   - FaultFS wraps another file system. It can inject errors, record calls, and run a hook before
//     each call.
//
// Begin with FS and File, then read crash.go. All three behave like Unix, also on Windows: see unixlike.go.
//
// This package promises only the durability that POSIX guarantees. File.Sync makes the content and
// size of a file durable, but not its directory entry. FS.SyncDir makes the entries of one directory
// durable, but not the content of the files. After a power failure, each unsynced write may survive
// completely, in part or not at all.
package vfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// FS is a file system: it opens, renames and removes files. Paths use the operating system's
// syntax. Errors are *fs.PathError or *os.LinkError. Any goroutine may call the methods.
//
// An open file stays usable if it or its directory is renamed, replaced or removed.
type FS interface {
	// OpenFile opens a file as os.OpenFile does. It refuses O_APPEND, because every write must give
	// an explicit file position (WriteAt).
	OpenFile(name string, flag int, perm fs.FileMode) (File, error)
	// Remove deletes a file or an empty directory.
	Remove(name string) error
	// RemoveAll deletes a file or a directory with its content. It ignores missing files.
	RemoveAll(name string) error
	// Rename moves a file or directory. If a file exists at newName, it is replaced.
	Rename(oldName, newName string) error
	// MkdirAll creates a directory and its missing parents.
	MkdirAll(name string, perm fs.FileMode) error
	// ReadDir lists a directory, sorted by name. An entry's Info has the present size, also of an open file.
	ReadDir(name string) ([]fs.DirEntry, error)
	// Stat describes a file or directory.
	Stat(name string) (fs.FileInfo, error)
	// SetModTime sets the modification time of a file. A power failure may undo that.
	SetModTime(name string, t time.Time) error
	// SyncDir makes creations, renames and removals in a directory durable.
	SyncDir(name string) error
	// Lock locks a file, and creates the file if necessary. The lock is held until the caller closes
	// the returned io.Closer or the process ends. If the file is already locked, the error wraps
	// ErrLocked.
	Lock(name string) (io.Closer, error)
}

// File is an open file. Any goroutine may call its methods. The result of overlapping writes is
// undefined.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// Truncate truncates the file to size bytes, or extends it with zeros.
	Truncate(size int64) error
	// Sync makes the file's content and size durable. If Sync fails, the kernel may have dropped the
	// unsynced changes. The file then cannot be trusted, even if a later Sync succeeds.
	// On Windows, the file must be open for writing.
	Sync() error
	// Stat describes the file.
	Stat() (fs.FileInfo, error)
	// Preallocate reserves disk space for the byte range [off, off+n), without changing the file size. If
	// that is not supported, the error wraps errors.ErrUnsupported, and the caller may continue.
	Preallocate(off, n int64) error
	// Fd returns the file descriptor, for use with sendfile. The descriptor is valid until
	// Close. Fd returns false if the file has no descriptor.
	Fd() (uintptr, bool)
}

// ErrLocked means that another process or open file has the lock.
var ErrLocked = errors.New("locked by another process")

// tmpSuffix is the suffix of the temporary file that WriteFileAtomic writes and then renames. Kafka
// uses the same suffix.
const tmpSuffix = ".tmp"

// WriteFileAtomic replaces the content of a file durably. After a power failure, the file has either
// the old or the new content.
//
// WriteFileAtomic first writes the temporary file path + ".tmp". If a crash leaves that file behind,
// the next call overwrites it. Calls for the same path must not run concurrently.
func WriteFileAtomic(fsys FS, path string, data []byte) error {
	return replaceFileAtomically(fsys, path, path+tmpSuffix, data, FileMode)
}

// WriteFileAtomicVia is WriteFileAtomic with the given temporary file, which a crash can leave behind.
func WriteFileAtomicVia(fsys FS, path, tmp string, data []byte) error {
	return replaceFileAtomically(fsys, path, tmp, data, FileMode)
}

// WritePublicFile is like WriteFileAtomic, but every account may read the file.
func WritePublicFile(fsys FS, path string, data []byte) error {
	return replaceFileAtomically(fsys, path, path+tmpSuffix, data, 0o644)
}

func replaceFileAtomically(fsys FS, path, tmp string, data []byte, perm fs.FileMode) error {
	if err := writeWholeFile(fsys, tmp, data, perm, true); err != nil {
		_ = fsys.Remove(tmp) // If this fails, the next call overwrites the file.
		return err
	}
	if err := fsys.Rename(tmp, path); err != nil {
		_ = fsys.Remove(tmp)
		return err
	}
	return fsys.SyncDir(filepath.Dir(path))
}

// WriteTempFile writes the new content of path to path.tmp without syncing it. To replace the file
// atomically and durably, the caller must then call VolumeSyncer.SyncAll, CommitTempFile, and
// SyncAll again.
func WriteTempFile(fsys FS, path string, data []byte) error {
	return writeWholeFile(fsys, path+tmpSuffix, data, FileMode, false)
}

// CommitTempFile replaces path by the file that WriteTempFile has written.
func CommitTempFile(fsys FS, path string) error { return fsys.Rename(path+tmpSuffix, path) }

// writeWholeFile creates or overwrites a file. If sync is true, it makes the content durable, but
// not the directory entry.
func writeWholeFile(fsys FS, path string, data []byte, perm fs.FileMode, sync bool) (err error) {
	f, err := fsys.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, perm)
	if err != nil {
		return err
	}
	defer func() {
		if e := f.Close(); err == nil {
			err = e
		}
	}()
	if _, err := f.WriteAt(data, 0); err != nil || !sync {
		return err
	}
	return f.Sync()
}

// ReadFile returns the content of a file.
func ReadFile(fsys FS, path string) ([]byte, error) {
	f, err := fsys.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	// Let the buffer grow while reading. Do not allocate it in advance, because the size from Stat
	// may be misleading for sparse or special files.
	data, err := io.ReadAll(io.NewSectionReader(f, 0, info.Size()))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return data, nil
}

// StatEntries describes the entries of a directory, in any order. It does not follow links.
func StatEntries(fsys FS, dir string) ([]fs.FileInfo, error) {
	if own, ok := fsys.(osFS); ok {
		return own.statEntries(dir)
	}
	entries, err := fsys.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	infos := make([]fs.FileInfo, 0, len(entries))
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			infos = append(infos, info)
		} else if !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return infos, nil
}

// DiskUsage returns the size of the file system in bytes, and how many bytes this process may still
// write. If that is not supported, the error wraps errors.ErrUnsupported.
func DiskUsage(fsys FS, path string) (total, usable int64, err error) {
	u, ok := fsys.(interface {
		Usage(path string) (total, usable int64, err error)
	})
	if !ok {
		return 0, 0, fmt.Errorf("disk usage of %s: %w", path, errors.ErrUnsupported)
	}
	return u.Usage(path)
}

// BootID returns an id that changes when the machine reboots, or "" if there is none. If the
// id is unchanged, the page cache has survived, so no writes of a killed process were lost.
func BootID(fsys FS) string {
	b, ok := fsys.(interface{ BootID() string })
	if !ok {
		return ""
	}
	return b.BootID()
}
