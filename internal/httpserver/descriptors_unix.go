//go:build unix

package httpserver

import (
	"math"
	"syscall"
)

// shareOfDescriptors returns how many of the process's file descriptors one listener may take.
func shareOfDescriptors() int {
	var l syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l); err != nil {
		return math.MaxInt32
	}
	return int(max(min(l.Cur, math.MaxInt32)/32, 16))
}
