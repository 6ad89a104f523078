package vfs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/windows"
)

var noSpaceErrors = []error{windows.ERROR_DISK_FULL, windows.ERROR_HANDLE_DISK_FULL, windows.ERROR_DISK_QUOTA_EXCEEDED}

var diskErrors = map[syscall.Errno][]error{
	syscall.EIO: {
		windows.ERROR_CRC, windows.ERROR_IO_DEVICE, windows.ERROR_SECTOR_NOT_FOUND, windows.ERROR_READ_FAULT, windows.ERROR_WRITE_FAULT,
		windows.ERROR_DEVICE_HARDWARE_ERROR, windows.ERROR_DISK_OPERATION_FAILED, windows.ERROR_FILE_CORRUPT, windows.ERROR_DISK_CORRUPT,
	},
	syscall.EROFS:  {windows.ERROR_WRITE_PROTECT},
	syscall.ENODEV: {windows.ERROR_NOT_READY, windows.ERROR_DEV_NOT_EXIST, windows.ERROR_DEVICE_NOT_CONNECTED, windows.ERROR_NO_SUCH_DEVICE},
	syscall.ESTALE: {windows.ERROR_NETNAME_DELETED, windows.ERROR_FILE_INVALID},
	syscall.ENOMEM: {windows.ERROR_NOT_ENOUGH_MEMORY, windows.ERROR_NO_SYSTEM_RESOURCES},
}

func newOS() FS { return newUnixLikeFS(windowsDisk{}) }

// windowsDisk is the machine's file system as a windowsFS.
type windowsDisk struct{ osFS }

func (windowsDisk) link(oldName, newName string) error { return os.Link(oldName, newName) }

func (windowsDisk) unixErrors() map[syscall.Errno][]error { return diskErrors }

func (windowsDisk) abs(name string) string {
	// filepath.Abs would turn a reserved name into the path of a device, so it gets only the beginning of the path.
	name = filepath.Clean(name)
	root := filepath.VolumeName(name)
	if len(name) > len(root) && os.IsPathSeparator(name[len(root)]) {
		root = name[:len(root)+1]
	}
	if filepath.IsAbs(name) {
		return name
	}
	dir, err := filepath.Abs(root + ".")
	if err != nil {
		return name // The system call with this name reports the error.
	}
	return filepath.Join(dir, name[len(root):])
}

func (windowsDisk) Remove(name string) error {
	return retryWhileBusy(func() error { return os.Remove(name) })
}

// RemoveAll does without os.RemoveAll, whose system call wine 8 lacks.
func (w windowsDisk) RemoveAll(name string) error {
	if info, err := os.Lstat(name); err == nil && info.IsDir() { // Not a link or a junction.
		entries, err := os.ReadDir(name)
		for _, e := range entries {
			err = errors.Join(err, w.RemoveAll(literalIfReserved(w, filepath.Join(name, e.Name()))))
		}
		if err != nil {
			return err
		}
	}
	if err := w.Remove(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (windowsDisk) Rename(oldName, newName string) error {
	return retryWhileBusy(func() error { return os.Rename(oldName, newName) })
}

// retryWhileBusy repeats a call for about two seconds, because virus scanners and the search indexer open new files for
// a moment. The go command waits as long.
func retryWhileBusy(call func() error) error {
	for pause := time.Millisecond; ; pause *= 2 {
		err := call()
		if pause > 1500*time.Millisecond || !errors.Is(err, windows.ERROR_SHARING_VIOLATION) && !errors.Is(err, windows.ERROR_ACCESS_DENIED) {
			return err
		}
		time.Sleep(pause)
	}
}

// syncDir flushes a directory, which needs a handle with the right to write. NTFS can do that. Some other file
// systems cannot, and syncDir ignores their refusal, as it does on Unix.
func syncDir(name string) error {
	d, err := os.OpenFile(name, os.O_WRONLY|windows.FILE_FLAG_BACKUP_SEMANTICS, 0)
	if err == nil {
		err = errors.Join(d.Sync(), d.Close())
	}
	for _, refusal := range []error{fs.ErrPermission, errors.ErrUnsupported, windows.ERROR_INVALID_FUNCTION, windows.ERROR_INVALID_PARAMETER} {
		if errors.Is(err, refusal) {
			return nil
		}
	}
	return err
}
