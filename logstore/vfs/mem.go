package vfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// MemFS is an in-memory file system that tracks which changes are durable. Normal calls see all
// changes, whether they are synced or not. Unsynced changes can be lost only in the copy that
// SimulateCrash returns. Any goroutine may use a MemFS.
//
// Creations, removals and renames are kept in one ordered list for all directories, because a rename
// may affect two directories.
type MemFS struct {
	FS // A memDisk, or with the build tag "windowsrules" the layers of Windows on top of it.

	mu struct {
		sync.RWMutex

		root   *inode
		seq    uint64            // Sequence number of the latest unsynced change.
		names  []directoryChange // Unsynced creations, removals and renames, oldest first.
		dirty  []*inode          // Files with unsynced bytes, in the order of their first change.
		locked map[string]bool
		now    func() time.Time
	}
}

// memDisk implements FS for a MemFS, with the rules of Unix.
type memDisk struct{ *MemFS }

// inode is a file or directory. As on Unix, open files can still use it after it is unlinked.
type inode struct {
	entries map[string]*inode // Current entries of a directory; nil for a file.
	synced  map[string]*inode // Durable entries of a directory.

	data    []byte             // Current content of a file.
	durable []byte             // Durable content of a file, without the pending edits.
	pending []unsyncedFileEdit // Changes since the last sync, oldest first.
	shared  bool               // A clone uses the same bytes; see CloneMemFileSystems.

	modTime time.Time
}

func (n *inode) isDir() bool { return n.entries != nil }

// unsyncedFileEdit is an unsynced change of a file's content.
type unsyncedFileEdit struct {
	seq      uint64
	off      int64
	data     []byte
	truncate bool // Truncation to off bytes; data is nil.
}

// apply applies the edit to buf and returns the result. It fills any gap with zeros.
func (e unsyncedFileEdit) apply(buf []byte) []byte {
	if e.truncate {
		return resizeBuffer(buf, e.off)
	}
	return writeToBufferAt(buf, e.off, e.data)
}

// dirEntryKey identifies a directory entry by its parent directory and its name.
type dirEntryKey struct {
	dir  *inode
	name string
}

// directoryChange is an unsynced creation, removal or rename of a directory entry. A creation has
// an empty "from" field, and a removal has an empty "to" field.
type directoryChange struct {
	seq      uint64
	node     *inode
	from, to dirEntryKey
}

func (o directoryChange) affectedDirEntries() []dirEntryKey {
	var ps []dirEntryKey
	for _, p := range []dirEntryKey{o.from, o.to} {
		if p.dir != nil {
			ps = append(ps, p)
		}
	}
	return ps
}

// NewMemFS returns an empty file system. It resolves relative paths from its root directory.
func NewMemFS() *MemFS {
	m := &MemFS{}
	m.FS = memDisk{m}
	if memHasWindowsRules {
		m.FS = newUnixLikeFS(newWindowsMemDisk(m))
	}
	m.mu.now = time.Now
	m.mu.root = newDirInode(time.Time{})
	m.mu.locked = map[string]bool{}
	return m
}

func newDirInode(t time.Time) *inode {
	return &inode{entries: map[string]*inode{}, synced: map[string]*inode{}, modTime: t}
}

// SetClock sets the clock for modification times. The default is time.Now.
func (m *MemFS) SetClock(now func() time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.now = now
}

// splitPath returns the elements of a path.
func splitPath(name string) []string {
	clean := filepath.Clean(name)
	clean = strings.TrimPrefix(clean, filepath.VolumeName(clean))
	return strings.FieldsFunc(path.Clean("/"+filepath.ToSlash(clean)), func(r rune) bool { return r == '/' })
}

// findInodeLocked returns the file or directory at the given path.
func (m *MemFS) findInodeLocked(name string) (*inode, error) {
	n := m.mu.root
	for _, elem := range splitPath(name) {
		if !n.isDir() {
			return nil, syscall.ENOTDIR
		}
		next, ok := n.entries[elem]
		if !ok {
			return nil, fs.ErrNotExist
		}
		n = next
	}
	return n, nil
}

// resolveParentLocked resolves a path to its parent directory and its last element. The parent
// directory must exist.
func (m *MemFS) resolveParentLocked(name string) (dirEntryKey, error) {
	elems := splitPath(name)
	if len(elems) == 0 {
		return dirEntryKey{}, fs.ErrInvalid // The root has no parent directory.
	}
	last := len(elems) - 1
	dir, err := m.findInodeLocked(strings.Join(elems[:last], "/"))
	if err != nil {
		return dirEntryKey{}, err
	}
	if !dir.isDir() {
		return dirEntryKey{}, syscall.ENOTDIR
	}
	return dirEntryKey{dir, elems[last]}, nil
}

// changeDirEntryLocked creates, removes or renames a directory entry, and records the change as unsynced
// until the next SyncDir.
func (m *MemFS) changeDirEntryLocked(n *inode, from, to dirEntryKey) {
	if from.dir != nil {
		delete(from.dir.entries, from.name)
		from.dir.modTime = m.mu.now()
	}
	if to.dir != nil {
		to.dir.entries[to.name] = n
		to.dir.modTime = m.mu.now()
	}
	m.mu.seq++
	m.mu.names = append(m.mu.names, directoryChange{seq: m.mu.seq, node: n, from: from, to: to})
}

// OpenFile implements FS. It ignores permissions.
func (m memDisk) OpenFile(name string, flag int, _ fs.FileMode) (File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	n, err := m.openLocked(name, flag)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	return &memFile{m: m.MemFS, n: n, name: name, flag: flag}, nil
}

func (m *MemFS) openLocked(name string, flag int) (*inode, error) {
	if flag&os.O_APPEND != 0 {
		return nil, errAppend
	}
	n, err := m.findInodeLocked(name)
	switch {
	case err == nil && flag&(os.O_CREATE|os.O_EXCL) == os.O_CREATE|os.O_EXCL:
		return nil, fs.ErrExist
	case err == nil && n.isDir() && flag&(os.O_WRONLY|os.O_RDWR|os.O_CREATE) != 0:
		return nil, syscall.EISDIR
	case err == nil:
		if flag&os.O_TRUNC != 0 && len(n.data) > 0 {
			m.editFileLocked(n, unsyncedFileEdit{truncate: true})
		}
		return n, nil
	case !errors.Is(err, fs.ErrNotExist) || flag&os.O_CREATE == 0:
		return nil, err
	}
	at, err := m.resolveParentLocked(name)
	if err != nil {
		return nil, err
	}
	n = &inode{modTime: m.mu.now()}
	m.changeDirEntryLocked(n, dirEntryKey{}, at)
	return n, nil
}

// Remove implements FS.
func (m memDisk) Remove(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	err := func() error {
		at, err := m.resolveParentLocked(name)
		if err != nil {
			return err
		}
		n, ok := at.dir.entries[at.name]
		if !ok {
			return fs.ErrNotExist
		}
		if len(n.entries) > 0 {
			return syscall.ENOTEMPTY
		}
		m.changeDirEntryLocked(n, at, dirEntryKey{})
		return nil
	}()
	if err != nil {
		return &fs.PathError{Op: "remove", Path: name, Err: err}
	}
	return nil
}

// RemoveAll implements FS. It removes a directory's contents first. Each removal is a separate
// change, so a simulated crash may keep only some of them.
func (m memDisk) RemoveAll(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	at, err := m.resolveParentLocked(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return &fs.PathError{Op: "removeall", Path: name, Err: err}
	}
	if n, ok := at.dir.entries[at.name]; ok {
		m.removeAllLocked(n, at)
	}
	return nil
}

func (m *MemFS) removeAllLocked(n *inode, at dirEntryKey) {
	for _, name := range slices.Sorted(maps.Keys(n.entries)) {
		m.removeAllLocked(n.entries[name], dirEntryKey{n, name})
	}
	m.changeDirEntryLocked(n, at, dirEntryKey{})
}

// Rename implements FS.
func (m memDisk) Rename(oldName, newName string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.renameLocked(oldName, newName); err != nil {
		return &os.LinkError{Op: "rename", Old: oldName, New: newName, Err: err}
	}
	return nil
}

func (m *MemFS) renameLocked(oldName, newName string) error {
	from, err := m.resolveParentLocked(oldName)
	if err != nil {
		return err
	}
	n, ok := from.dir.entries[from.name]
	if !ok {
		return fs.ErrNotExist
	}
	to, err := m.resolveParentLocked(newName)
	if err != nil {
		return err
	}
	if treeContainsDir(n, to.dir) {
		return fs.ErrInvalid
	}
	target, exists := to.dir.entries[to.name]
	switch {
	case exists && target == n:
		return nil
	case exists && target.isDir() && (!n.isDir() || len(target.entries) > 0):
		return fs.ErrExist
	case exists && n.isDir() && !target.isDir():
		return syscall.ENOTDIR
	}
	m.changeDirEntryLocked(n, from, to)
	return nil
}

// treeContainsDir reports whether dir is n or a descendant of n.
func treeContainsDir(n, dir *inode) bool {
	if n == dir {
		return true
	}
	for _, child := range n.entries {
		if child.isDir() && treeContainsDir(child, dir) {
			return true
		}
	}
	return false
}

// MkdirAll implements FS.
func (m memDisk) MkdirAll(name string, _ fs.FileMode) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.mu.root
	for _, elem := range splitPath(name) {
		next, ok := n.entries[elem]
		if !ok {
			next = newDirInode(m.mu.now())
			m.changeDirEntryLocked(next, dirEntryKey{}, dirEntryKey{n, elem})
		}
		if !next.isDir() {
			return &fs.PathError{Op: "mkdir", Path: name, Err: syscall.ENOTDIR}
		}
		n = next
	}
	return nil
}

// ReadDir implements FS.
func (m memDisk) ReadDir(name string) ([]fs.DirEntry, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	n, err := m.findInodeLocked(name)
	if err == nil && !n.isDir() {
		err = syscall.ENOTDIR
	}
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	list := make([]fs.DirEntry, 0, len(n.entries))
	for _, elem := range slices.Sorted(maps.Keys(n.entries)) {
		list = append(list, fs.FileInfoToDirEntry(newFileInfo(n.entries[elem], elem)))
	}
	return list, nil
}

// Stat implements FS.
func (m memDisk) Stat(name string) (fs.FileInfo, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	n, err := m.findInodeLocked(name)
	if err != nil {
		return nil, &fs.PathError{Op: "stat", Path: name, Err: err}
	}
	return newFileInfo(n, filepath.Base(name)), nil
}

// SetModTime implements FS.
func (m memDisk) SetModTime(name string, t time.Time) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n, err := m.findInodeLocked(name)
	if err != nil {
		return &fs.PathError{Op: "chtimes", Path: name, Err: err}
	}
	n.modTime = t
	return nil
}

// SyncDir implements FS. Changes in other directories become durable only if a change in this
// directory depends on them.
func (m memDisk) SyncDir(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n, err := m.findInodeLocked(name)
	if err == nil && !n.isDir() {
		err = syscall.ENOTDIR
	}
	if err != nil {
		return &fs.PathError{Op: "sync", Path: name, Err: err}
	}
	keep := make([]bool, len(m.mu.names))
	for i, op := range m.mu.names {
		keep[i] = op.from.dir == n || op.to.dir == n
	}
	keepEarlierChangesToSameEntries(m.mu.names, keep)
	var rest []directoryChange
	for i, op := range m.mu.names {
		if keep[i] {
			op.apply(func(dir *inode) map[string]*inode { return dir.synced })
		} else {
			rest = append(rest, op)
		}
	}
	m.mu.names = rest
	return nil
}

// Usage returns the size and free space of the simulated disk; see vfs.DiskUsage. The disk is
// large and never full; use FaultFS to simulate a full disk.
func (m *MemFS) Usage(string) (total, usable int64, err error) {
	const diskBytes = 1 << 40
	m.mu.RLock()
	defer m.mu.RUnlock()
	return diskBytes, diskBytes - treeSizeBytes(m.mu.root), nil
}

func treeSizeBytes(n *inode) int64 {
	sum := int64(len(n.data))
	for _, child := range n.entries {
		sum += treeSizeBytes(child)
	}
	return sum
}

// Lock implements FS. Locks do not survive a crash: no file is locked in the copy that SimulateCrash
// returns.
func (m memDisk) Lock(name string) (io.Closer, error) {
	f, err := m.OpenFile(name, os.O_CREATE|os.O_RDWR, FileMode)
	if err != nil {
		return nil, err
	}
	if err := f.Close(); err != nil {
		return nil, fmt.Errorf("lock: %w", err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	key := strings.Join(splitPath(name), "/")
	if m.mu.locked[key] {
		return nil, &fs.PathError{Op: "lock", Path: name, Err: ErrLocked}
	}
	m.mu.locked[key] = true
	return &memLock{m: m.MemFS, key: key}, nil
}

type memLock struct {
	m    *MemFS
	key  string
	once sync.Once
}

func (l *memLock) Close() error {
	l.once.Do(func() {
		l.m.mu.Lock()
		defer l.m.mu.Unlock()
		delete(l.m.mu.locked, l.key)
	})
	return nil
}
