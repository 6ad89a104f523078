package testbed

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// Disk is a file system in memory with a fixed size.
type Disk struct {
	Dir string // The mount point.
}

// NewDisk mounts an empty in-memory file system. It is unmounted when the test ends.
func NewDisk(t *testing.T, sizeBytes int64) Disk {
	t.Helper()
	d := Disk{Dir: t.TempDir()}
	runCommand(t, "mount", "-t", "tmpfs", "-o", fmt.Sprint("size=", sizeBytes), "disk", d.Dir)
	t.Cleanup(func() { runCommand(t, "umount", "--lazy", d.Dir) })
	return d
}

// Fill uses up all free space. A file can still grow to the end of its last page, so the first
// write that fails is usually written in part.
func (d Disk) Fill(t *testing.T) {
	t.Helper()
	f, err := os.Create(d.fillerFilePath())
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

// UndoFill gives back the space that Fill took.
func (d Disk) UndoFill(t *testing.T) {
	t.Helper()
	if err := os.Remove(d.fillerFilePath()); err != nil {
		t.Fatal(err)
	}
}

func (d Disk) fillerFilePath() string { return filepath.Join(d.Dir, "filler") }
