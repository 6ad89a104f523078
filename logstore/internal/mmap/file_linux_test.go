package mmap

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

var testLimits = Limits{Windows: 4, WindowBytes: 4 * pageBytes, ReadBytes: pageBytes}

// testFile is a file in which no byte is zero.
type testFile struct {
	*File

	t       *testing.T
	disk    *os.File
	content []byte
}

func newTestFile(t *testing.T, c *Cache, sizeBytes int64) *testFile {
	t.Helper()
	if LockableBytes() < 16*testLimits.WindowBytes {
		t.Skip("SKIP mapped windows: RLIMIT_MEMLOCK is too low")
	}
	disk, err := os.Create(filepath.Join(t.TempDir(), "segment"))
	if err != nil {
		t.Fatal(err)
	}
	f := &testFile{File: c.Open(disk.Fd()), t: t, disk: disk}
	t.Cleanup(func() {
		f.Drop()
		disk.Close()
	})
	f.grow(sizeBytes)
	return f
}

func (f *testFile) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *testFile) grow(n int64) {
	f.t.Helper()
	from := len(f.content)
	for i := range n {
		f.content = append(f.content, byte(1+(int64(from)+i)%251))
	}
	_, err := f.disk.WriteAt(f.content[from:], int64(from))
	f.must(err)
}

// send lets the kernel read lent bytes.
func send(r Range) ([]byte, error) {
	out, in, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer out.Close()
	_, err = in.Write(r.Bytes)
	if err := errors.Join(err, in.Close()); err != nil {
		return nil, err
	}
	return io.ReadAll(out)
}

// read tries both ways to some bytes, and checks what they give.
func (f *testFile) read(position, n int64) (isLent, isCopied bool) {
	f.t.Helper()
	r, copied := f.Lend(position, int(n)), make([]byte, n)
	defer r.Release()
	if r.Bytes != nil {
		if sent, err := send(r); err != nil || !bytes.Equal(sent, f.content[position:position+n]) {
			f.t.Errorf("%d lent bytes at %d are not those of the file: %v", n, position, err)
		}
	}
	if isCopied = f.Copy(copied, position); isCopied && !bytes.Equal(copied, f.content[position:position+n]) {
		f.t.Errorf("%d copied bytes at %d are not those of the file", n, position)
	}
	return r.Bytes != nil, isCopied
}

func (f *testFile) expect(isServed bool, what string, position, n int64) {
	f.t.Helper()
	if isLent, isCopied := f.read(position, n); isLent != isServed || isCopied != isServed {
		f.t.Errorf("%s: lent %v, copied %v", what, isLent, isCopied)
	}
}

// isMapped asks the kernel.
func (f *testFile) isMapped() bool {
	f.t.Helper()
	maps, err := os.ReadFile("/proc/self/maps")
	f.must(err)
	return strings.Contains(string(maps), f.disk.Name())
}

func TestReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		size := testLimits.WindowBytes + 2*pageBytes + 100
		f := newTestFile(t, NewCache(testLimits), size)
		f.expect(true, "the first byte", 0, 1)
		f.expect(true, "the longest read from the last byte of a window", testLimits.WindowBytes-1, testLimits.ReadBytes)
		f.expect(false, "a longer read", 0, testLimits.ReadBytes+1)
		f.expect(true, "the last bytes", size-10, 10)
		f.grow(pageBytes)
		f.expect(true, "appended bytes", size-10, pageBytes)
		f.expect(false, "one byte beyond the end", size+pageBytes-10, 11)
		f.File = nil
		f.expect(false, "a file that cannot be mapped", 0, 1)
	})
}

func TestShorterFileIsNoSignalAndNoZeros(t *testing.T) {
	for name, cutAt := range map[string]int64{"the page is gone": pageBytes, "the page is cut": pageBytes + 105, "the file is empty": 0} {
		t.Run(name, func(t *testing.T) {
			f := newTestFile(t, NewCache(testLimits), 3*pageBytes)
			f.expect(true, "before the cut", pageBytes+100, 10)
			early := f.Lend(2*pageBytes, 10)
			defer early.Release()
			f.must(f.disk.Truncate(cutAt))
			f.expect(false, "after the cut", pageBytes+100, 10)
			if _, err := send(early); !errors.Is(err, unix.EFAULT) {
				t.Errorf("the write of bytes that were lent before the cut: %v", err)
			}
		})
	}
}

// A disk that hangs or fails can only meet pread, because no page that is not in memory is ever touched.
func TestColdPagesAreRefusedAndNotLoaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestFile(t, NewCache(testLimits), 3*pageBytes)
		f.must(errors.Join(f.disk.Sync(), unix.Fadvise(int(f.fd), 0, 0, unix.FADV_DONTNEED)))
		all, err := mapFile(f.fd, 0, len(f.content))
		f.must(err)
		defer unix.Munmap(all)
		var volume unix.Statfs_t
		if f.must(unix.Fstatfs(int(f.fd), &volume)); volume.Type == unix.TMPFS_MAGIC {
			t.Skip("SKIP cold pages: the temporary directory is in memory")
		}
		if f.expect(false, "cold", pageBytes, 10); cachedPrefix(all[pageBytes:]) > 0 {
			t.Error("the page was read from the disk")
		}
		_, err = f.disk.ReadAt(make([]byte, len(f.content)), 0)
		f.must(err)
		time.Sleep(minIdle)
		f.expect(true, "after pread", pageBytes, 10)
		if err := unix.Madvise(f.mu.windows[0].bytes[pageBytes:][:1], unix.MADV_DONTNEED); !errors.Is(err, unix.EINVAL) {
			t.Errorf("the kernel could take a page away that Copy reads: %v", err)
		}
	})
}

func TestFullCacheEvictsOnlyIdleWindows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCache(testLimits)
		var files []*testFile
		for i := range 2 * testLimits.Windows {
			files = append(files, newTestFile(t, c, 10))
			files[i].expect(i < testLimits.Windows, "while all windows are busy", 0, 10)
		}
		held := files[0].Lend(0, 10)
		time.Sleep(minIdle)
		for i, f := range files[testLimits.Windows:] {
			f.expect(i < testLimits.Windows-1, "while all windows but one are idle", 0, 10)
		}
		time.Sleep(minIdle)
		if c.DropIdle(); c.Len() != 1 || files[1].isMapped() {
			t.Errorf("%d windows are left, and one is in use", c.Len())
		}
		files[0].Drop()
		if sent, err := send(held); err != nil || !bytes.Equal(sent, files[0].content) {
			t.Errorf("the window that is in use has %v, %v", sent, err)
		}
		if held.Release(); c.Len() != 0 || files[0].isMapped() {
			t.Error("the last user has not unmapped a dropped window")
		}
	})
}

func TestReaderLeavesTwoWindowsBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCache(testLimits)
		f := newTestFile(t, c, 10*testLimits.WindowBytes)
		for position := int64(0); position+1000 < int64(len(f.content)); position += 1000 {
			time.Sleep(time.Microsecond)
			r := f.Lend(position, 1000)
			if r.Release(); r.Bytes == nil || c.Len() > 2 {
				t.Fatalf("at position %d, %d bytes are lent, and %d windows are mapped", position, len(r.Bytes), c.Len())
			}
		}
	})
}

func TestManyReadersAndFewWindows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCache(testLimits)
		var files []*testFile
		for range 3 {
			files = append(files, newTestFile(t, c, 3*testLimits.WindowBytes))
		}
		var readers sync.WaitGroup
		for seed := range uint64(8) {
			readers.Go(func() {
				random := rand.New(rand.NewPCG(seed, 0))
				for range 300 {
					switch f := files[random.IntN(len(files))]; random.IntN(10) {
					case 0:
						f.Drop()
					case 1:
						c.DropIdle()
					case 2:
						time.Sleep(minIdle)
					default:
						f.read(random.Int64N(int64(len(f.content))-100), 100)
					}
					if n := c.Len(); n > testLimits.Windows {
						t.Errorf("%d windows are mapped", n)
					}
				}
			})
		}
		readers.Wait()
		for _, f := range files {
			if f.Drop(); f.isMapped() {
				t.Error("a window was not unmapped")
			}
		}
		if c.Len() != 0 {
			t.Errorf("%d places are still taken", c.Len())
		}
	})
}
