//go:build linux || darwin

package mmap

import (
	"io"
	"math"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"
)

func mapMemory(sizeBytes int) ([]byte, error) {
	return unix.Mmap(-1, 0, sizeBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
}

func mapFile(fd uintptr, position int64, sizeBytes int) ([]byte, error) {
	return unix.Mmap(int(fd), position, sizeBytes, unix.PROT_READ, unix.MAP_SHARED)
}

func unmap(mapping []byte) error      { return unix.Munmap(mapping) }
func lockInMemory(pages []byte) error { return unix.Mlock(pages) }

// LockableBytes returns how much memory the process may lock (RLIMIT_MEMLOCK).
func LockableBytes() int64 {
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_MEMLOCK, &limit) != nil {
		return 0
	}
	return int64(min(limit.Cur, math.MaxInt64))
}

// sizeOf returns the size of a file, or -1. lseek is cheaper than fstat, and nothing else uses the position of the file.
func sizeOf(fd uintptr) int64 {
	size, err := unix.Seek(int(fd), 0, io.SeekEnd)
	if err != nil {
		return -1
	}
	return size
}

// cachedPrefix returns the size of the first pages of a mapped range that the page cache has. The range begins with a page.
func cachedPrefix(pages []byte) int64 {
	var room [32]byte
	n := (int64(len(pages)) + pageBytes - 1) / pageBytes
	states := slices.Grow(room[:0], int(n))[:n]
	//nolint:gosec // Package unix has no function for this call.
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&pages[0])), uintptr(len(pages)), uintptr(unsafe.Pointer(&states[0])))
	if errno != 0 {
		return 0
	}
	if cold := slices.IndexFunc(states, func(state byte) bool { return state&1 == 0 }); cold >= 0 {
		n = int64(cold)
	}
	return n * pageBytes
}
