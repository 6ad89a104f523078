//go:build !linux

package vfs

import (
	"io"
	"os"
)

// wrapAsVolumeSyncer returns f unchanged, without VolumeSyncer support, because only Linux can sync a whole
// file system and report errors.
func wrapAsVolumeSyncer(f *os.File) io.Closer { return f }
