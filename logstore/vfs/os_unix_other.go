//go:build unix && !linux

package vfs

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// lockFile locks the file. The lock belongs to this open file, so a second attempt fails even
// in the same process.
func lockFile(f *os.File) error {
	err := retryOnEINTR(func() error { return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) })
	if errors.Is(err, unix.EWOULDBLOCK) {
		return ErrLocked
	}
	return err
}

// blockUnitBytes returns the unit in which statfs counts blocks.
func blockUnitBytes(st *unix.Statfs_t) uint64 { return uint64(st.Bsize) }
