//go:build !linux

package vfs

import (
	"io"
	"os"
)

// withVolume returns the locked file. Only Linux can sync one file system and report errors.
func withVolume(f *os.File) io.Closer { return f }
