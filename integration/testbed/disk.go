package testbed

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// RAMDisk is a file system in memory with a fixed size.
type RAMDisk struct {
	Dir string // The mount point.
}

// NewRAMDisk mounts an empty in-memory file system. It is unmounted when the test ends.
func NewRAMDisk(t *testing.T, sizeBytes int64) RAMDisk {
	t.Helper()
	d := RAMDisk{Dir: t.TempDir()}
	runCommand(t, "mount", "-t", "tmpfs", "-o", fmt.Sprint("size=", sizeBytes), "disk", d.Dir)
	t.Cleanup(func() { runCommand(t, "umount", "--lazy", d.Dir) })
	return d
}

// Fill uses up all free space of the disk. An existing file can still grow to the end of its last
// page. Therefore the first write that fails usually stores some of its bytes. Another call takes the
// space that was freed meanwhile.
func (d RAMDisk) Fill(t *testing.T) {
	t.Helper()
	f, err := os.OpenFile(d.fillerFilePath(), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for zeros := make([]byte, 1<<20); err == nil; {
		_, err = f.Write(zeros)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
}

// RemoveFillerFile gives back the space that Fill took.
func (d RAMDisk) RemoveFillerFile(t *testing.T) {
	t.Helper()
	if err := os.Remove(d.fillerFilePath()); err != nil {
		t.Fatal(err)
	}
}

func (d RAMDisk) fillerFilePath() string { return filepath.Join(d.Dir, "filler") }
