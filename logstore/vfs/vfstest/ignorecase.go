package vfstest

import (
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// IgnoreCase wraps a file system so that it ignores the case of names but preserves it, as APFS and NTFS do by default.
func IgnoreCase(inner vfs.FS) vfs.FS { return caseInsensitiveFS{inner} }

type caseInsensitiveFS struct{ inner vfs.FS }

// resolve replaces each element of a path by the spelling that exists.
func (c caseInsensitiveFS) resolve(path string) string {
	dir, name := filepath.Dir(path), filepath.Base(path)
	if dir == path {
		return path
	}
	dir = c.resolve(dir)
	entries, _ := c.inner.ReadDir(dir) // The caller's operation reports a missing directory.
	if i := slices.IndexFunc(entries, func(e fs.DirEntry) bool { return strings.EqualFold(e.Name(), name) }); i >= 0 {
		name = entries[i].Name()
	}
	return filepath.Join(dir, name)
}

func (c caseInsensitiveFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	return c.inner.OpenFile(c.resolve(name), flag, perm)
}

func (c caseInsensitiveFS) MkdirAll(name string, perm fs.FileMode) error {
	return c.inner.MkdirAll(c.resolve(name), perm)
}

func (c caseInsensitiveFS) ReadDir(name string) ([]fs.DirEntry, error) {
	return c.inner.ReadDir(c.resolve(name))
}

func (c caseInsensitiveFS) Rename(from, to string) error {
	return c.inner.Rename(c.resolve(from), c.resolve(to))
}

func (c caseInsensitiveFS) Remove(name string) error    { return c.inner.Remove(c.resolve(name)) }
func (c caseInsensitiveFS) RemoveAll(name string) error { return c.inner.RemoveAll(c.resolve(name)) }

func (c caseInsensitiveFS) Stat(name string) (fs.FileInfo, error) {
	return c.inner.Stat(c.resolve(name))
}

func (c caseInsensitiveFS) SetModTime(name string, t time.Time) error {
	return c.inner.SetModTime(c.resolve(name), t)
}

func (c caseInsensitiveFS) SyncDir(name string) error { return c.inner.SyncDir(c.resolve(name)) }

func (c caseInsensitiveFS) Lock(name string) (io.Closer, error) { return c.inner.Lock(c.resolve(name)) }
