//go:build !linux && !darwin

package mmap

import "errors"

// Supported reports whether this package can map files on this system. It is false on Windows,
// because Windows cannot delete, rename or truncate a mapped file.
const Supported = false

func mapFile(uintptr, int) ([]byte, error) { return nil, errors.ErrUnsupported }
func mapMemory(int) ([]byte, error)        { return nil, errors.ErrUnsupported }
func unmapFile([]byte) error               { return errors.ErrUnsupported }
func madviseDontNeed([]byte) error         { return errors.ErrUnsupported }
