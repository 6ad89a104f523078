package vfs

import (
	"cmp"
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// allocate reserves disk blocks. It passes FALLOC_FL_KEEP_SIZE to keep the file size unchanged, so
// that readers and recovery see only the written bytes. If the system does not support this
// (EOPNOTSUPP or ENOSYS), the error matches errors.ErrUnsupported.
func allocate(f *os.File, off, n int64) error {
	return retryOnEINTR(func() error {
		return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, off, n)
	})
}

// lockFile locks the whole file. The lock belongs to this open file, so a second attempt fails
// even in the same process. It uses fcntl locks, as Java does, so that a Kafka broker and this
// broker cannot use the same directory at the same time.
func lockFile(f *os.File) error {
	all := unix.Flock_t{Type: unix.F_WRLCK, Whence: io.SeekStart}
	err := retryOnEINTR(func() error { return unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &all) })
	if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EACCES) {
		return ErrLocked
	}
	return err
}

// blockUnitBytes returns the unit in which statfs counts blocks. On Linux, Bsize is only the best size of a write, which is
// 256 times larger in a folder that a Mac shares with a container.
func blockUnitBytes(st *unix.Statfs_t) uint64 { return uint64(cmp.Or(st.Frsize, st.Bsize)) }
