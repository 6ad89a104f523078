//go:build unix

package vfs

import (
	"errors"
	"io/fs"
	"math"
	"os"

	"golang.org/x/sys/unix"
)

// openFile is os.OpenFile without its attempt to add the file to the network poller, which costs four more system calls and cannot
// succeed for a file on a disk.
func openFile(name string, flag int, perm fs.FileMode) (*os.File, error) {
	var fd int
	err := retryOnEINTR(func() (err error) {
		fd, err = unix.Open(name, flag|unix.O_CLOEXEC, uint32(perm.Perm()))
		return err
	})
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	return os.NewFile(uintptr(fd), name), nil
}

// syncDir syncs a directory. Some network file systems cannot sync a directory and return EINVAL.
// Like Kafka, syncDir ignores this error.
func syncDir(name string) (err error) {
	d, err := openFile(name, os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer func() {
		if e := d.Close(); err == nil {
			err = e
		}
	}()
	if err := d.Sync(); err != nil && !errors.Is(err, unix.EINVAL) {
		return err
	}
	return nil
}

func diskUsage(name string) (total, usable int64, err error) {
	var st unix.Statfs_t
	if err := retryOnEINTR(func() error { return unix.Statfs(name, &st) }); err != nil {
		return 0, 0, &fs.PathError{Op: "statfs", Path: name, Err: err}
	}
	unit := blockUnitBytes(&st)
	return clampToInt64(uint64(st.Blocks) * unit), clampToInt64(uint64(st.Bavail) * unit), nil
}

// Inodes is for InodesAt.
func (osFS) Inodes(name string) Inodes {
	var st unix.Statfs_t
	err := retryOnEINTR(func() error { return unix.Statfs(name, &st) })
	// Some shared folders of virtual machines invent their numbers, and have more free inodes than inodes.
	if i := (Inodes{clampToInt64(st.Files), clampToInt64(uint64(st.Ffree))}); err == nil && i.Free <= i.Total {
		return i
	}
	return Inodes{}
}

func clampToInt64(n uint64) int64 { return int64(min(n, math.MaxInt64)) }

// retryOnEINTR repeats a system call that was interrupted by a signal. The Go runtime often sends
// signals to itself.
func retryOnEINTR(call func() error) error {
	for {
		if err := call(); err != unix.EINTR { //nolint:errorlint // The error of a system call is never wrapped.
			return err
		}
	}
}
