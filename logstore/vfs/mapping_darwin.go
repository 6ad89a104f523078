package vfs

import "golang.org/x/sys/unix"

func prepareMapping(fd uintptr) bool {
	var volume unix.Statfs_t
	return unix.Fstatfs(int(fd), &volume) == nil && unix.ByteSliceToString(volume.Fstypename[:]) == "apfs"
}
