package vfs

import "golang.org/x/sys/unix"

// bypassCache sets O_DIRECT on an open file, and reports whether its file system supports that.
func bypassCache(fd uintptr) bool { return addFileFlag(fd, unix.O_DIRECT) }

func addFileFlag(fd uintptr, flag int) bool {
	flags, err := unix.FcntlInt(fd, unix.F_GETFL, 0)
	if err == nil {
		_, err = unix.FcntlInt(fd, unix.F_SETFL, flags|flag)
	}
	return err == nil
}
