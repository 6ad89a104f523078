package vfs

import (
	"errors"
	"slices"
	"syscall"
)

// Resources are what a machine has for its logs, apart from disk space. 0 means unknown or unlimited.
type Resources struct {
	MemoryBytes int64 // Of the machine, or of the process's container if that has less.
	Inodes      int64 // Of one file system, used or not.
}

// ResourcesAt returns the resources of the machine, and of the file system with the given path.
func ResourcesAt(fsys FS, path string) Resources {
	if r, ok := fsys.(interface{ Resources(path string) Resources }); ok {
		return r.Resources(path)
	}
	return Resources{}
}

// IsNoSpace reports whether a write failed because a disk or a quota is full.
func IsNoSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) ||
		slices.ContainsFunc(noSpaceErrors, func(full error) bool { return errors.Is(err, full) })
}
