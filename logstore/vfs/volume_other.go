//go:build !linux

package vfs

import (
	"io"
	"os"
)

// withVolume returns f unchanged, without Volume support, because only Linux can sync a whole
// file system and report errors.
func withVolume(f *os.File) io.Closer { return f }
