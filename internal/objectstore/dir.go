package objectstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// Dir is a [Store] in a directory, with one file for each object. Several processes may share it.
//
// The directory must exist. Dir never creates it, because a missing directory may be a volume that is
// not mounted. For the same reason calls fail if another directory appears at that path, until a Get finds its object
// there. A call also fails if the file system hangs; see dirwait.go.
type Dir struct {
	fs      vfs.FS
	root    string
	overdue atomic.Int32 // Counts the calls that have had their time, and still wait for the file system.

	// volume is the directory that counts as the root, or nil before the first call. isOther means that another was seen.
	volume  atomic.Pointer[fs.FileInfo]
	isOther atomic.Bool

	restricted sync.Map // Has the names at the top of the directory that restrictTop has seen.
}

// NewDir returns the store in the directory root.
func NewDir(fsys vfs.FS, root string) *Dir { return &Dir{fs: fsys, root: filepath.Clean(root)} }

func (d *Dir) path(key string) string { return filepath.Join(d.root, filepath.FromSlash(key)) }

// checkRoot returns an error if the directory is missing, or is another one. The error does not wrap fs.ErrNotExist.
func (d *Dir) checkRoot() error {
	info, err := d.fs.Stat(d.root)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("the directory %s does not exist; create it, or mount its volume", d.root)
	}
	// SameFile is always false for a file system that is not the real one.
	if err != nil || !os.SameFile(info, info) || d.volume.CompareAndSwap(nil, &info) || os.SameFile(info, *d.volume.Load()) {
		return err
	}
	d.isOther.Store(true)
	return fmt.Errorf("%s is another directory than before; mount its volume, or restart if it is meant to be a new one", d.root)
}

// acceptRoot takes the present directory for the root if it has an object, as a volume does that is mounted again.
func (d *Dir) acceptRoot(key string) {
	before, err1 := d.fs.Stat(d.root)
	_, err2 := d.fs.Stat(d.path(key))
	after, err3 := d.fs.Stat(d.root)
	if errors.Join(err1, err2, err3) == nil && os.SameFile(before, after) {
		d.volume.Store(&after)
		d.isOther.Store(false)
	}
}

func (d *Dir) put(ctx context.Context, key string, body io.ReaderAt, size int64) error {
	if err := errors.Join(ctx.Err(), CheckKey(key), d.checkRoot()); err != nil {
		return err
	}
	name := d.path(key)
	if err := d.fs.MkdirAll(filepath.Dir(name), vfs.DirMode); err != nil {
		return err
	}
	d.restrictTop(key)
	tmp := filepath.Join(filepath.Dir(name), newUnfinishedName())
	err := d.write(tmp, body, size)
	if err == nil {
		err = d.fs.Rename(tmp, name)
	}
	if err != nil {
		_ = d.fs.Remove(tmp) // The first error says more.
		return err
	}
	// Sync all folders, because another Put may have created them and not synced them yet.
	for folder := key; folder != "."; {
		folder = path.Dir(folder)
		if err := d.fs.SyncDir(d.path(folder)); err != nil {
			return err
		}
	}
	// The volume may have been away for a moment, or may be so now.
	if _, err := d.fs.Stat(name); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s has vanished after it was written; check the mount of %s", name, d.root)
	}
	return d.checkRoot()
}

// restrictTop closes the topmost folder of a key to other accounts, because it may be older than this process. The root
// stays as it is, because it may have other files.
func (d *Dir) restrictTop(key string) {
	top, _, isFolder := strings.Cut(key, "/")
	if !isFolder {
		return
	}
	if _, seen := d.restricted.LoadOrStore(top, true); !seen {
		_ = vfs.Restrict(d.fs, d.path(top)) // The new object is closed in any case.
	}
}

func (d *Dir) write(name string, body io.ReaderAt, size int64) (err error) {
	f, err := d.fs.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, vfs.FileMode)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	buf := make([]byte, min(size+1, 1<<20))
	n, err := io.CopyBuffer(io.NewOffsetWriter(f, 0), io.NewSectionReader(body, 0, size), buf)
	if err != nil {
		return err
	}
	if n < size {
		return io.ErrUnexpectedEOF
	}
	return f.Sync()
}

func (d *Dir) get(ctx context.Context, key string, offset, length int64) ([]byte, error) {
	if err := errors.Join(ctx.Err(), CheckKey(key)); err != nil {
		return nil, err
	}
	if info, err := d.fs.Stat(d.path(key)); err == nil && !info.Mode().IsRegular() { // Opening a pipe would wait for ever.
		return nil, fmt.Errorf("%s: %w: it is no regular file", key, ErrCorrupt)
	}
	f, err := d.fs.OpenFile(d.path(key), os.O_RDONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		if err := d.checkRoot(); err != nil {
			return nil, err
		}
		return nil, fmt.Errorf("get %s: %w", key, ErrNotFound)
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if d.isOther.Load() {
		d.acceptRoot(key)
	}
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if length, err = CheckRange(key, offset, length, info.Size()); err != nil {
		return nil, err
	}
	data := make([]byte, length)
	if _, err := io.ReadFull(io.NewSectionReader(f, offset, length), data); err != nil {
		return nil, fmt.Errorf("get %s: %w", key, err)
	}
	return data, nil
}

func (d *Dir) list(ctx context.Context, prefix, after string, limit int) ([]Object, error) {
	l := dirListing{Dir: d, prefix: prefix, after: after, limit: limit}
	if err := l.walk(ctx, prefix[:strings.LastIndex(prefix, "/")+1]); err != nil {
		return nil, err
	}
	return l.found, d.checkRoot()
}

type dirListing struct {
	*Dir
	prefix, after string
	limit         int
	found         []Object
}

// walk lists a folder, which is empty or ends with a slash.
func (l *dirListing) walk(ctx context.Context, folder string) error {
	entries, err := l.fs.ReadDir(l.path(folder))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := errors.Join(err, ctx.Err()); err != nil {
		return err
	}
	var keys []string
	for _, e := range entries {
		key := folder + e.Name()
		if e.IsDir() {
			key += "/" // The slash counts in the order of keys.
		}
		if keyPart.MatchString(e.Name()) && e.Name() != "lost+found" && strings.HasPrefix(key, l.prefix) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	for _, key := range keys {
		if l.limit > 0 && len(l.found) == l.limit {
			break
		}
		if err := l.visit(ctx, key); err != nil {
			return err
		}
	}
	return nil
}

func (l *dirListing) visit(ctx context.Context, key string) error {
	if strings.HasSuffix(key, "/") {
		return l.walk(ctx, key)
	}
	if key <= l.after {
		return nil
	}
	info, err := l.fs.Stat(l.path(key))
	if err == nil {
		l.found = append(l.found, Object{Key: key, Size: info.Size(), Modified: info.ModTime()})
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// remove leaves empty folders, because a Put may be about to use them.
func (d *Dir) remove(ctx context.Context, key string) error {
	if err := errors.Join(ctx.Err(), CheckKey(key)); err != nil {
		return err
	}
	err := d.fs.Remove(d.path(key))
	if errors.Is(err, fs.ErrNotExist) {
		return d.checkRoot()
	}
	if err != nil {
		return err
	}
	return d.fs.SyncDir(filepath.Dir(d.path(key)))
}

// FindUnlisted returns the name of a file at the top of the directory that List leaves out because no key can have that
// name, or "". It ignores names that begin with a dot.
func (d *Dir) FindUnlisted(context.Context) (string, error) {
	entries, err := d.fs.ReadDir(d.root)
	for _, e := range entries {
		if !keyPart.MatchString(e.Name()) && !strings.HasPrefix(e.Name(), ".") {
			return e.Name(), nil
		}
	}
	return "", err
}
