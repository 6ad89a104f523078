package vfs

import (
	"errors"
	"io/fs"
	"path/filepath"
	"strings"
)

// IgnoresCase reports whether the directory of a file treats names that differ only in case as equal, as the default
// file systems of macOS and Windows do. The file must exist, and its name must have a lower-case letter. Nothing is
// written, so the check also works on a full disk.
func IgnoresCase(fsys FS, file string) (bool, error) {
	dir, name := filepath.Split(file)
	_, err := fsys.Stat(filepath.Join(dir, strings.ToUpper(name)))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}
