//go:build unix

package vfs

// noSpaceErrors are the system's errors for a full disk, apart from ENOSPC and EDQUOT.
var noSpaceErrors []error

func newOS() FS { return osFS{} }
