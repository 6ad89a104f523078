package vfs

import (
	"errors"
	"io/fs"

	"golang.org/x/sys/unix"
)

func (f osFile) syncData() error {
	if err := retryOnEINTR(func() error { return unix.Fdatasync(int(f.File.Fd())) }); err != nil {
		return &fs.PathError{Op: "sync", Path: f.Name(), Err: err}
	}
	return nil
}

func (f osFile) writeBack(position, sizeBytes int64) error {
	const flags = unix.SYNC_FILE_RANGE_WAIT_BEFORE | unix.SYNC_FILE_RANGE_WRITE | unix.SYNC_FILE_RANGE_WAIT_AFTER
	err := retryOnEINTR(func() error { return unix.SyncFileRange(int(f.File.Fd()), position, sizeBytes, flags) })
	// Some sandboxes lack the call or forbid it.
	if err == nil || errors.Is(err, errors.ErrUnsupported) || errors.Is(err, unix.EPERM) || errors.Is(err, unix.EINVAL) {
		return nil
	}
	return &fs.PathError{Op: "write", Path: f.Name(), Err: err}
}

// startWriteBack must not pass a flag that waits, because the call would then take a write error away from the next sync.
func (f osFile) startWriteBack(position, sizeBytes int64) bool {
	return unix.SyncFileRange(int(f.File.Fd()), position, sizeBytes, unix.SYNC_FILE_RANGE_WRITE) == nil
}
