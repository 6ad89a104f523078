package vfs

import "golang.org/x/sys/unix"

// prepareMapping sets O_NOATIME. Otherwise mmap would update the access time, and could wait for the journal of a disk that hangs.
func prepareMapping(fd uintptr) bool {
	var volume unix.Statfs_t
	if unix.Fstatfs(int(fd), &volume) != nil {
		return false
	}
	switch uint32(volume.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC, unix.TMPFS_MAGIC, unix.OVERLAYFS_SUPER_MAGIC:
		return addFileFlag(fd, unix.O_NOATIME)
	}
	return false
}
