//go:build unix

package vfs

import (
	"errors"
	"io/fs"
	"math"
	"os"

	"golang.org/x/sys/unix"
)

// syncDir syncs a directory. Some network file systems cannot sync a directory and return EINVAL.
// Like Kafka, syncDir ignores this error.
func syncDir(name string) (err error) {
	d, err := os.Open(name)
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
	blockBytes := uint64(st.Bsize)
	usable = usableWithInodes(clampToInt64(uint64(st.Bavail)*blockBytes), clampToInt64(st.Files), clampToInt64(st.Ffree))
	return clampToInt64(uint64(st.Blocks) * blockBytes), usable, nil
}

// spareInodes is what a disk keeps for checkpoints, elections and retention, or 2.5 % of its inodes if that is less.
const spareInodes = 1024

// usableWithInodes lets a disk that is running out of inodes count as full, because its free bytes are of no use without
// new files. It then reports one byte for each free inode. Some file systems report no inodes at all.
func usableWithInodes(freeBytes, inodes, freeInodes int64) int64 {
	if freeInodes < spareInodes && 40*freeInodes < inodes {
		return min(freeBytes, freeInodes)
	}
	return freeBytes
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
