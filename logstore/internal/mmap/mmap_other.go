//go:build !linux && !darwin

package mmap

import "errors"

func mapMemory(int) ([]byte, error) { return nil, errors.ErrUnsupported }
func unmapMemory([]byte) error      { return errors.ErrUnsupported }
