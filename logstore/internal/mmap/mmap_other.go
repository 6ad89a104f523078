//go:build !linux && !darwin

package mmap

import "errors"

// Windows cannot shorten or delete a file while it is mapped, so it reads with pread.

func mapMemory(int) ([]byte, error)               { return nil, errors.ErrUnsupported }
func mapFile(uintptr, int64, int) ([]byte, error) { return nil, errors.ErrUnsupported }
func unmap([]byte) error                          { return errors.ErrUnsupported }
func lockInMemory([]byte) error                   { return errors.ErrUnsupported }
func sizeOf(uintptr) int64                        { return -1 }
func cachedPrefix([]byte) int64                   { return 0 }

// LockableBytes returns how much memory the process may lock.
func LockableBytes() int64 { return 0 }
