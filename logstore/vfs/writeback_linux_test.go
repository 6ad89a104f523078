package vfs

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"
)

func TestCompleteStepsLeaveForTheDisk(t *testing.T) {
	f, err := OS.OpenFile(filepath.Join(t.TempDir(), "segment"), os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	fd, _ := f.Fd()
	const batchBytes = writeBackBytes / 16
	synctest.Test(t, func(t *testing.T) { // It waits for the goroutines that WriteAt starts.
		for off := int64(0); off < writeBackBytes+batchBytes; off += batchBytes {
			if _, err := f.WriteAt(bytes.Repeat([]byte{1}, batchBytes), off); err != nil {
				t.Fatal(err)
			}
		}
	})
	var step, all unix.Cachestat_t
	if err := unix.Cachestat(uint(fd), &unix.CachestatRange{}, &all, 0); err != nil || all.Dirty == 0 {
		t.Skipf("SKIP write-back: this system does not show unwritten pages: %v", err)
	}
	if err := unix.Cachestat(uint(fd), &unix.CachestatRange{Len: writeBackBytes}, &step, 0); err != nil || step.Dirty > 0 {
		t.Errorf("%d pages of the first step still wait for the kernel: %v", step.Dirty, err)
	}
}
