package vfs

import "golang.org/x/sys/unix"

// The kernel keeps new pages in memory until a sync, or for 30 s, and then writes all of them at once. Such a burst fills the
// queue of the disk and keeps cores busy, and so delays appends and small syncs. A file that grows fast is therefore written in steps.

// writeBackBytes is the size of a step. A file that grows slowly is left to the kernel.
const writeBackBytes = 1 << 20

// writeBacks limits the threads that wait for a slow disk.
var writeBacks = make(chan struct{}, 4)

// WriteAt also starts to write the steps to the disk that p completes. That makes nothing durable.
func (f osFile) WriteAt(p []byte, off int64) (int, error) {
	n, err := f.File.WriteAt(p, off)
	from, to := off/writeBackBytes*writeBackBytes, (off+int64(n))/writeBackBytes*writeBackBytes
	if from == to {
		return n, err
	}
	select {
	case writeBacks <- struct{}{}:
		go func() {
			defer func() { <-writeBacks }()
			f.startWriteBack(from, to-from)
		}()
	default: // The disk is behind. The kernel or a sync writes this step later.
	}
	return n, err
}

// startWriteBack ignores errors. It must not use a flag that waits: such a call would take the report of a failed write
// from the next Sync.
func (f osFile) startWriteBack(off, n int64) {
	if raw, err := f.SyscallConn(); err == nil {
		// Control keeps the descriptor from being closed and used for another file meanwhile.
		_ = raw.Control(func(fd uintptr) { _ = unix.SyncFileRange(int(fd), off, n, unix.SYNC_FILE_RANGE_WRITE) })
	}
}
