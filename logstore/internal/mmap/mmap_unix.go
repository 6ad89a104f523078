//go:build linux || darwin

package mmap

import "golang.org/x/sys/unix"

func mapMemory(sizeBytes int) ([]byte, error) {
	return unix.Mmap(-1, 0, sizeBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
}

func unmapMemory(data []byte) error { return unix.Munmap(data) }
