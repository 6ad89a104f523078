package vfs

import (
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// linuxVolumeSyncer is a locked file that implements VolumeSyncer.
type linuxVolumeSyncer struct {
	*os.File

	stat unix.Stat_t
}

// wrapAsVolumeSyncer wraps the lock file f in a VolumeSyncer if f is on ext4 or XFS and the kernel
// reports syncfs errors. Otherwise it returns f unchanged. Other file systems, such as FUSE, are
// excluded because their syncfs may return before the data is durable.
func wrapAsVolumeSyncer(f *os.File) io.Closer {
	v := &linuxVolumeSyncer{File: f}
	var kind unix.Statfs_t
	if !canSyncfsReportErrors() || unix.Fstat(int(f.Fd()), &v.stat) != nil || unix.Fstatfs(int(f.Fd()), &kind) != nil {
		return f
	}
	if kind.Type != unix.EXT4_SUPER_MAGIC && kind.Type != unix.XFS_SUPER_MAGIC {
		return f
	}
	return v
}

// canSyncfsReportErrors reports whether this is Linux 5.17 or later. Earlier versions drop some
// errors of syncfs.
func canSyncfsReportErrors() bool {
	var name unix.Utsname
	if unix.Uname(&name) != nil {
		return false
	}
	var major, minor int
	_, err := fmt.Sscanf(unix.ByteSliceToString(name.Release[:]), "%d.%d", &major, &minor)
	return err == nil && (major > 5 || major == 5 && minor >= 17)
}

func (v *linuxVolumeSyncer) ContainsDir(dir string) bool {
	var stat unix.Stat_t
	return unix.Stat(dir, &stat) == nil && stat.Dev == v.stat.Dev
}

func (v *linuxVolumeSyncer) SyncAll() error {
	if err := retryOnEINTR(func() error { return unix.Syncfs(int(v.Fd())) }); err != nil {
		return &os.PathError{Op: "syncfs", Path: v.Name(), Err: err}
	}
	// Also sync the lock file, which flushes the disk's write cache once more. This is needed on ext4
	// without a journal, where syncfs writes some blocks after it has flushed the cache.
	return v.Sync()
}
