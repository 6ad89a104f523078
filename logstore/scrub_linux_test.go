//go:build amd64 || arm64

package logstore

import (
	"os"
	"strings"
	"syscall"
	"testing"
	"time"
	"unsafe"
)

// newLogOfSize returns a synced log in one file, and that file, of which the page cache has nothing.
func newLogOfSize(t testing.TB, bytes int64) (*Log, *os.File) {
	t.Helper()
	_, l := openLogOnDisk(t, Options{}, Config{})
	for b := plainBatch(16, t0, strings.Repeat("x", 1000)); l.Size() < bytes; {
		if _, err := l.Append(t0, b, 1, 0); err != nil {
			t.Fatal(err)
		}
	}
	if err := l.Flush(); err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(l.state.Load().activeSegment().DataFilePath(), os.O_RDONLY|syscall.O_DIRECT, 0)
	if err != nil {
		t.Skipf("the file system has no O_DIRECT: %v", err)
	}
	t.Cleanup(func() { _ = f.Close() })
	const dontNeed = 4 // POSIX_FADV_DONTNEED.
	if _, _, errno := syscall.Syscall6(syscall.SYS_FADVISE64, f.Fd(), 0, 0, dontNeed, 0, 0); errno != 0 {
		t.Fatal(errno)
	}
	return l, f
}

func TestScrubLeavesThePageCacheAlone(t *testing.T) {
	l, f := newLogOfSize(t, 3<<20)
	mapped, err := syscall.Mmap(int(f.Fd()), 0, int(l.Size()), syscall.PROT_READ, syscall.MAP_SHARED)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = syscall.Munmap(mapped) }()
	cachedPages := func() (n int) {
		pages := make([]byte, len(mapped)/os.Getpagesize()+1)
		if _, _, errno := syscall.Syscall(syscall.SYS_MINCORE, uintptr(unsafe.Pointer(&mapped[0])), uintptr(len(mapped)), uintptr(unsafe.Pointer(&pages[0]))); errno != 0 {
			t.Skipf("mincore: %v", errno)
		}
		for _, p := range pages {
			n += int(p & 1)
		}
		return n
	}
	if cachedPages() > 0 {
		t.Skip("the file system keeps its files in memory")
	}
	read := int64(0)
	_, err = l.Scrub(0, ScrubOptions{Pace: func(bytes int) error { read += int64(bytes); return nil }})
	if n := cachedPages(); err != nil || n > 0 || read < l.Size() || l.NeedsRewrite() || l.Corruption() != nil {
		t.Errorf("%d of %d bytes are read and %d pages cached: %v, %v", read, l.Size(), n, err, l.Corruption())
	}
}

// BenchmarkScrub compares a scrub without a limit with plain reads of the same file from the disk.
func BenchmarkScrub(b *testing.B) {
	l, f := newLogOfSize(b, 512<<20)
	buf, err := syscall.Mmap(-1, 0, 1<<20, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE) // It is aligned.
	if err != nil {
		b.Fatal(err)
	}
	var reading, scrubbing time.Duration
	for b.Loop() {
		began := time.Now()
		for at := int64(0); at+int64(len(buf)) <= l.Size(); at += int64(len(buf)) {
			if _, err := f.ReadAt(buf, at); err != nil {
				b.Fatal(err)
			}
		}
		reading += time.Since(began)
		began = time.Now()
		scrubAll(b, l)
		scrubbing += time.Since(began)
	}
	megabytes := float64(b.N) * float64(l.Size()) / 1e6
	b.ReportMetric(megabytes/reading.Seconds(), "disk-MB/s")
	b.ReportMetric(megabytes/scrubbing.Seconds(), "scrub-MB/s")
	b.ReportMetric(100*reading.Seconds()/scrubbing.Seconds(), "percent-of-disk")
}
