package vfs

import "golang.org/x/sys/unix"

// bootID does not use kern.boottime, because that moves when the clock is set.
func bootID() string {
	id, err := unix.Sysctl("kern.bootsessionuuid")
	if err != nil {
		return ""
	}
	return id
}
