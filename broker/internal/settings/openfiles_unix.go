//go:build unix

package settings

import "syscall"

// maxOpenFiles returns half of the process's file descriptor limit. One half is for the connections of clients, and the
// other for everything else. The broker does not raise the limit, because the Go runtime has already raised it to the
// system's maximum.
func maxOpenFiles() int {
	var l syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l); err != nil {
		return 0 // The store's default.
	}
	return int(max(min(uint64(l.Cur), 1<<20)/2, 16))
}
