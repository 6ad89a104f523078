//go:build !linux

package vfs

import (
	"errors"
	"os"
)

// allocate would reserve disk space, but this is supported only on Linux. On other systems a full
// disk is noticed only when a write fails.
func allocate(*os.File, int64, int64) error { return errors.ErrUnsupported }
