package vfs

import "golang.org/x/sys/unix"

// bypassCache sets O_DIRECT on an open file, and reports whether its file system supports that.
func bypassCache(fd uintptr) bool {
	flags, err := unix.FcntlInt(fd, unix.F_GETFL, 0)
	if err == nil {
		_, err = unix.FcntlInt(fd, unix.F_SETFL, flags|unix.O_DIRECT)
	}
	return err == nil
}
