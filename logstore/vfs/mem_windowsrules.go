package vfs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"
)

var (
	errSharingViolation = errors.New("the file is open, so Windows does not rename or remove it or its directory")
	errAccessDenied     = errors.New("access is denied on Windows")
	errInvalidName      = errors.New("the name is not valid on Windows")
	errBadSector        = errors.New("data error (cyclic redundancy check)")
)

// windowsMemDisk is a memDisk that refuses what Windows refuses, and lists sizes as late as NTFS does. With the build tag
// "windowsrules", each MemFS is a unixLikeFS on such a disk, as OS is on Windows.
// For names that differ only in case, see vfstest.IgnoreCase.
type windowsMemDisk struct {
	memDisk

	handles struct {
		sync.Mutex
		count  map[*inode]int
		listed map[*inode]memFileInfo // Each open file as it was at its first open or its last close.
	}
}

func newWindowsMemDisk(m *MemFS) *windowsMemDisk {
	w := &windowsMemDisk{memDisk: memDisk{m}}
	w.handles.count, w.handles.listed = map[*inode]int{}, map[*inode]memFileInfo{}
	return w
}

// withNames checks two paths, and calls do with their forms for memDisk. For a call with one path, other is "".
func (w *windowsMemDisk) withNames(op, name, other string, do func(name, other string) error) error {
	paths := []string{name, other}
	for i, path := range paths {
		var isLiteral bool
		paths[i], isLiteral = strings.CutPrefix(path, literalPrefix)
		if names := strings.Join(splitPath(paths[i]), "/"); strings.ContainsAny(names, `<>:"|?*\`) || !isLiteral && hasReservedName(names) {
			return &fs.PathError{Op: op, Path: path, Err: errInvalidName}
		}
	}
	return do(paths[0], paths[1])
}

// changeClosed is withNames for a call that fails if a file at or below one of the paths is open.
func (w *windowsMemDisk) changeClosed(op, name, other string, do func(name, other string) error) error {
	w.handles.Lock()
	defer w.handles.Unlock()
	return w.withNames(op, name, other, func(name, other string) error {
		if w.hasOpenFileLocked(name) || other != "" && w.hasOpenFileLocked(other) {
			return &fs.PathError{Op: op, Path: name, Err: errSharingViolation}
		}
		return do(name, other)
	})
}

func (w *windowsMemDisk) hasOpenFileLocked(path string) bool {
	var isOpen func(n *inode) bool
	isOpen = func(n *inode) bool {
		for _, child := range n.entries {
			if isOpen(child) {
				return true
			}
		}
		return w.handles.count[n] > 0
	}
	w.mu.RLock()
	defer w.mu.RUnlock()
	n, err := w.findInodeLocked(path)
	return err == nil && isOpen(n)
}

func (w *windowsMemDisk) OpenFile(name string, flag int, perm fs.FileMode) (file File, err error) {
	w.handles.Lock()
	defer w.handles.Unlock()
	err = w.withNames("open", name, "", func(name, _ string) error {
		file, err = w.memDisk.OpenFile(name, flag, perm)
		return err
	})
	if err != nil {
		return nil, err
	}
	f := windowsMemFile{file.(*memFile), w}
	if w.handles.count[f.n]++; w.handles.count[f.n] == 1 {
		w.updateListingLocked(f.n)
	}
	return f, nil
}

func (w *windowsMemDisk) updateListingLocked(n *inode) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	w.handles.listed[n] = newFileInfo(n, "")
}

func (w *windowsMemDisk) Remove(name string) error {
	return w.changeClosed("remove", name, "", func(name, _ string) error { return w.memDisk.Remove(name) })
}

func (w *windowsMemDisk) RemoveAll(name string) error {
	return w.changeClosed("removeall", name, "", func(name, _ string) error { return w.memDisk.RemoveAll(name) })
}

// Rename does not replace a directory, not even an empty one.
func (w *windowsMemDisk) Rename(oldName, newName string) error {
	return w.changeClosed("rename", oldName, newName, func(oldName, newName string) error {
		if info, err := w.memDisk.Stat(newName); err == nil && info.IsDir() {
			return &os.LinkError{Op: "rename", Old: oldName, New: newName, Err: errAccessDenied}
		}
		return w.memDisk.Rename(oldName, newName)
	})
}

func (w *windowsMemDisk) MkdirAll(name string, perm fs.FileMode) error {
	return w.withNames("mkdir", name, "", func(name, _ string) error { return w.memDisk.MkdirAll(name, perm) })
}

func (w *windowsMemDisk) SyncDir(name string) error {
	return w.withNames("sync", name, "", func(name, _ string) error { return w.memDisk.SyncDir(name) })
}

func (w *windowsMemDisk) ReadDir(name string) (entries []fs.DirEntry, err error) {
	w.handles.Lock()
	defer w.handles.Unlock()
	err = w.withNames("open", name, "", func(name, _ string) error {
		entries, err = w.memDisk.ReadDir(name)
		w.mu.RLock()
		defer w.mu.RUnlock()
		for i, e := range entries {
			n, _ := w.findInodeLocked(filepath.Join(name, e.Name()))
			if info, isOpen := w.handles.listed[n]; isOpen {
				info.name = e.Name()
				entries[i] = fs.FileInfoToDirEntry(info)
			}
		}
		return err
	})
	return entries, err
}

func (w *windowsMemDisk) Stat(name string) (info fs.FileInfo, err error) {
	err = w.withNames("stat", name, "", func(name, _ string) error {
		info, err = w.memDisk.Stat(name)
		return err
	})
	return info, err
}

func (w *windowsMemDisk) SetModTime(name string, t time.Time) error {
	return w.withNames("chtimes", name, "", func(name, _ string) error { return w.memDisk.SetModTime(name, t) })
}

func (w *windowsMemDisk) link(oldName, newName string) error {
	return w.withNames("link", oldName, newName, func(oldName, newName string) error {
		w.mu.Lock()
		defer w.mu.Unlock()
		n, missing := w.findInodeLocked(oldName)
		at, err := w.resolveParentLocked(newName)
		if err := errors.Join(missing, err); err != nil {
			return &os.LinkError{Op: "link", Old: oldName, New: newName, Err: err}
		}
		w.changeDirEntryLocked(n, dirEntryKey{}, at)
		return nil
	})
}

func (w *windowsMemDisk) abs(name string) string {
	return filepath.FromSlash("/" + strings.Join(splitPath(name), "/"))
}

func (*windowsMemDisk) unixErrors() map[syscall.Errno][]error {
	return map[syscall.Errno][]error{syscall.EIO: {errBadSector}}
}

type windowsMemFile struct {
	*memFile
	disk *windowsMemDisk
}

// Sync needs the right to write, as FlushFileBuffers does.
func (f windowsMemFile) Sync() error {
	if f.flag&(os.O_WRONLY|os.O_RDWR) == 0 {
		return f.newPathError("sync", errAccessDenied)
	}
	return f.memFile.Sync()
}

func (f windowsMemFile) Close() error {
	if err := f.memFile.Close(); err != nil {
		return err
	}
	f.disk.handles.Lock()
	defer f.disk.handles.Unlock()
	f.disk.updateListingLocked(f.n)
	if f.disk.handles.count[f.n]--; f.disk.handles.count[f.n] == 0 {
		delete(f.disk.handles.count, f.n)
		delete(f.disk.handles.listed, f.n)
	}
	return nil
}
