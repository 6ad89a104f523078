//go:build !linux && !darwin

package mmap

import "errors"

// Supported reports whether the system can map files. Windows could, but it cannot delete,
// rename or truncate a mapped file.
const Supported = false

func mapFile(uintptr, int) ([]byte, error) { return nil, errors.ErrUnsupported }
func mapMemory(int) ([]byte, error)        { return nil, errors.ErrUnsupported }
func unmapFile([]byte) error               { return errors.ErrUnsupported }
func madviseDontNeed([]byte) error         { return errors.ErrUnsupported }
