package vfs

import (
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// Op is a kind of file system operation.
type Op int8

// The file system operations. In a FaultRule, OpAny matches all of them.
const (
	OpAny Op = iota
	OpOpen
	OpRead
	OpWrite
	OpTruncate
	OpSync
	OpAllocate
	OpClose
	OpRemove
	OpRemoveAll
	OpRename
	OpMkdir
	OpReadDir
	OpStat
	OpSyncDir
	OpLock

	ops // The number of Op values.
)

func (o Op) String() string {
	names := [ops]string{
		"any", "open", "read", "write", "truncate", "sync", "allocate", "close",
		"remove", "removeall", "rename", "mkdir", "readdir", "stat", "syncdir", "lock",
	}
	if o < 0 || o >= ops {
		return "unknown"
	}
	return names[o]
}

// FileSystemCall describes a file system call that is about to be made.
type FileSystemCall struct {
	Op   Op
	Path string
	To   string // The new name, for OpRename.
	Off  int64  // Position, for OpRead, OpWrite and OpAllocate; new size, for OpTruncate.
	Len  int64  // Number of bytes, for OpRead, OpWrite and OpAllocate.
	// Creates is true if an OpOpen call may create the file. Truncates is true if the call truncates the
	// file.
	Creates, Truncates bool
}

// IsMutation reports whether the call changes files or directories.
func (e FileSystemCall) IsMutation() bool {
	switch e.Op {
	case OpOpen:
		return e.Creates || e.Truncates
	case OpWrite, OpTruncate, OpSync, OpRemove, OpRemoveAll, OpRename, OpMkdir, OpSyncDir:
		return true
	}
	return false
}

// FaultRule describes which file system calls should fail, and how.
type FaultRule struct {
	// Op is the kind of calls that fail, or OpAny.
	Op Op
	// Path selects the files whose calls fail. It is a path.Match pattern for the last elements of a
	// path. For example, "*.log" matches all log files, and "a-0/*.log" matches the log files in the
	// directory a-0. An empty pattern matches every path. For a rename, the old or the new name may
	// match.
	Path string
	// Skip is how many matching calls succeed before the first one fails.
	Skip int
	// Times is how many calls fail. 0 means one call, and a negative number means all calls.
	Times int
	// Err is the error that the failing calls return, such as syscall.EIO or syscall.ENOSPC.
	Err error
	// PartialBytes is how many bytes a failing write still writes.
	PartialBytes int
	// Discard simulates a failed sync on Linux: the unsynced bytes never reach the disk, although
	// reads still return them and the next sync succeeds. It works only with the in-memory file
	// system, MemFS.
	Discard bool
}

func (r FaultRule) matches(e FileSystemCall) bool {
	if r.Op != OpAny && r.Op != e.Op {
		return false
	}
	return r.Path == "" || matchPathSuffix(r.Path, e.Path) || (e.To != "" && matchPathSuffix(r.Path, e.To))
}

// matchPathSuffix reports whether the last elements of a path match the pattern.
func matchPathSuffix(pattern, name string) bool {
	elems := splitPath(name)
	n := strings.Count(pattern, "/") + 1
	if len(elems) < n {
		return false
	}
	ok, err := path.Match(pattern, strings.Join(elems[len(elems)-n:], "/"))
	if err != nil {
		panic(fmt.Sprintf("BUG: pattern %q of a fault rule: %v", pattern, err))
	}
	return ok
}

// FaultFS wraps a file system for tests. It can inject errors into file system calls, run a hook
// before each call, and record a trace of the calls. Any goroutine may use it.
type FaultFS struct {
	inner FS

	mu struct {
		sync.Mutex

		rules   []*countedFaultRule
		hook    func(FileSystemCall)
		tracing func(FileSystemCall) bool // Nil if calls are not recorded.
		root    string
		trace   strings.Builder
	}
}

// countedFaultRule is an injected FaultRule with a count of the calls that have matched it so far.
type countedFaultRule struct {
	FaultRule
	seen int
}

// NewFaultFS wraps a file system.
func NewFaultFS(inner FS) *FaultFS { return &FaultFS{inner: inner} }

// AddRule adds a fault rule. Each rule counts its matching calls independently. If several
// rules would fail a call, the first rule is used.
func (f *FaultFS) AddRule(r FaultRule) {
	if r.Err == nil {
		panic("BUG: a fault rule needs an error")
	}
	matchPathSuffix(r.Path, "x") // Panic early if the pattern is invalid.
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.rules = append(f.mu.rules, &countedFaultRule{FaultRule: r})
}

// ClearRules removes all rules.
func (f *FaultFS) ClearRules() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.rules = nil
}

// SetBeforeCallHook sets a hook that runs before every file system operation, on the operation's
// goroutine and with no lock held. The hook may call MemFS.SimulateCrash, or block to simulate a slow
// disk. Passing nil removes the hook.
func (f *FaultFS) SetBeforeCallHook(fn func(FileSystemCall)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.hook = fn
}

// SetBeforeSyncHook sets a hook that is only called before files and directories are synced.
func (f *FaultFS) SetBeforeSyncHook(fn func(FileSystemCall)) {
	f.SetBeforeCallHook(func(e FileSystemCall) {
		if e.Op == OpSync || e.Op == OpSyncDir {
			fn(e)
		}
	})
}

// StartTrace starts recording file system calls of the given kinds. By default it records all calls
// that change files or directories. Paths inside the given root directory are recorded as relative
// paths.
func (f *FaultFS) StartTrace(root string, kinds ...Op) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.root = root
	f.mu.trace.Reset()
	f.mu.tracing = FileSystemCall.IsMutation
	if len(kinds) > 0 {
		f.mu.tracing = func(e FileSystemCall) bool {
			return slices.Contains(kinds, e.Op) || slices.Contains(kinds, OpAny)
		}
	}
}

// DrainTrace returns the calls recorded since StartTrace or the last DrainTrace, one per line,
// with the error if a call failed.
func (f *FaultFS) DrainTrace() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	defer f.mu.trace.Reset()
	return f.mu.trace.String()
}

// runHookAndMatchFaultRule runs before each file system call. It runs the hook, and returns the rule that makes
// the file system call fail, if there is one.
func (f *FaultFS) runHookAndMatchFaultRule(e FileSystemCall) *FaultRule {
	f.mu.Lock()
	hook := f.mu.hook
	f.mu.Unlock()
	if hook != nil {
		hook(e)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	var failing *FaultRule
	for _, r := range f.mu.rules {
		if !r.matches(e) {
			continue
		}
		r.seen++
		times := r.Times
		if times == 0 {
			times = 1
		}
		if failing == nil && r.seen > r.Skip && (times < 0 || r.seen <= r.Skip+times) {
			failing = &r.FaultRule
		}
	}
	return failing
}

// addCallToTrace adds a file system call to the trace, if tracing is enabled for that call. It returns
// err unchanged.
func (f *FaultFS) addCallToTrace(e FileSystemCall, err error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.tracing == nil || !f.mu.tracing(e) {
		return err
	}
	f.mu.trace.WriteString(f.formatCallLocked(e))
	if err != nil {
		fmt.Fprintf(&f.mu.trace, " ! %v", unwrapPathError(err))
	}
	f.mu.trace.WriteByte('\n')
	return err
}

func (f *FaultFS) formatCallLocked(e FileSystemCall) string {
	line := e.Op.String() + " " + f.relativePathLocked(e.Path)
	switch e.Op {
	case OpOpen:
		if e.Creates {
			line += " create"
		}
		if e.Truncates {
			line += " truncate"
		}
	case OpRead, OpWrite, OpAllocate:
		line += fmt.Sprintf(" %d+%d", e.Off, e.Len)
	case OpTruncate:
		line += fmt.Sprintf(" %d", e.Off)
	case OpRename:
		line += " -> " + f.relativePathLocked(e.To)
	}
	return line
}

func (f *FaultFS) relativePathLocked(name string) string {
	if rel, err := filepath.Rel(f.mu.root, name); f.mu.root != "" && err == nil && filepath.IsLocal(rel) {
		name = rel
	}
	return filepath.ToSlash(name)
}

// unwrapPathError returns the innermost error, without wrappers such as *fs.PathError.
func unwrapPathError(err error) error {
	for {
		u, ok := err.(interface{ Unwrap() error })
		if !ok || u.Unwrap() == nil {
			return err
		}
		err = u.Unwrap()
	}
}

// runOrInjectError runs a file system operation, unless a fault rule injects an error instead. It
// is for operations that cannot fail partially.
func (f *FaultFS) runOrInjectError(e FileSystemCall, do func() error) error {
	if r := f.runHookAndMatchFaultRule(e); r != nil {
		return f.addCallToTrace(e, &fs.PathError{Op: e.Op.String(), Path: e.Path, Err: r.Err})
	}
	return f.addCallToTrace(e, do())
}

// runWithFaultInjection runs a file system operation that returns a value, unless a fault rule injects an
// error instead.
func runWithFaultInjection[T any](f *FaultFS, e FileSystemCall, do func() (T, error)) (v T, err error) {
	err = f.runOrInjectError(e, func() error {
		v, err = do()
		return err
	})
	return v, err
}

// OpenFile implements FS.
func (f *FaultFS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	e := FileSystemCall{Op: OpOpen, Path: name, Creates: flag&os.O_CREATE != 0, Truncates: flag&os.O_TRUNC != 0}
	return runWithFaultInjection(f, e, func() (File, error) {
		file, err := f.inner.OpenFile(name, flag, perm)
		if err != nil {
			return nil, err
		}
		return &faultFile{File: file, f: f, path: name}, nil
	})
}

// Remove implements FS.
func (f *FaultFS) Remove(name string) error {
	return f.runOrInjectError(FileSystemCall{Op: OpRemove, Path: name}, func() error { return f.inner.Remove(name) })
}

// RemoveAll implements FS.
func (f *FaultFS) RemoveAll(name string) error {
	return f.runOrInjectError(FileSystemCall{Op: OpRemoveAll, Path: name}, func() error { return f.inner.RemoveAll(name) })
}

// Rename implements FS.
func (f *FaultFS) Rename(oldName, newName string) error {
	return f.runOrInjectError(FileSystemCall{Op: OpRename, Path: oldName, To: newName}, func() error { return f.inner.Rename(oldName, newName) })
}

// MkdirAll implements FS.
func (f *FaultFS) MkdirAll(name string, perm fs.FileMode) error {
	return f.runOrInjectError(FileSystemCall{Op: OpMkdir, Path: name}, func() error { return f.inner.MkdirAll(name, perm) })
}

// ReadDir implements FS.
func (f *FaultFS) ReadDir(name string) ([]fs.DirEntry, error) {
	return runWithFaultInjection(f, FileSystemCall{Op: OpReadDir, Path: name}, func() ([]fs.DirEntry, error) { return f.inner.ReadDir(name) })
}

// Stat implements FS.
func (f *FaultFS) Stat(name string) (fs.FileInfo, error) {
	return runWithFaultInjection(f, FileSystemCall{Op: OpStat, Path: name}, func() (fs.FileInfo, error) { return f.inner.Stat(name) })
}

// SetModTime implements FS. No rule applies to it.
func (f *FaultFS) SetModTime(name string, t time.Time) error { return f.inner.SetModTime(name, t) }

// SyncDir implements FS.
func (f *FaultFS) SyncDir(name string) error {
	return f.runOrInjectError(FileSystemCall{Op: OpSyncDir, Path: name}, func() error { return f.inner.SyncDir(name) })
}

// Lock implements FS.
func (f *FaultFS) Lock(name string) (io.Closer, error) {
	return runWithFaultInjection(f, FileSystemCall{Op: OpLock, Path: name}, func() (io.Closer, error) { return f.inner.Lock(name) })
}

// BootID returns the boot id of the wrapped file system; see vfs.BootID.
func (f *FaultFS) BootID() string { return BootID(f.inner) }

// Usage returns the disk usage of the wrapped file system; see vfs.DiskUsage.
func (f *FaultFS) Usage(name string) (total, usable int64, err error) {
	return DiskUsage(f.inner, name)
}

// Inodes returns those of the wrapped file system; see vfs.InodesAt.
func (f *FaultFS) Inodes(name string) Inodes { return InodesAt(f.inner, name) }
