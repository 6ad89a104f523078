package vfs

import (
	"errors"
	"io"
	"os"
	"reflect"
	"sync"
	"syscall"
)

const (
	// pageBytes is the alignment that I/O past the page cache needs on all common disks.
	pageBytes = 4096
	// blockBytes is the size of one such read. A request of a consumer waits for at most one of them.
	blockBytes = 1 << 20
)

// UncachedFile reads a file from front to back, past the page cache. So it sees what the disk has, and evicts
// nothing. It works through the cache on other systems than Linux, and on file systems without O_DIRECT.
//
// A page that the disk cannot read (EIO) reads as zeros. One goroutine at a time may call ReadAt and Close; the
// other methods of File must not be called.
type UncachedFile struct {
	File

	pace       func(bytes int) error
	ahead      bool
	have, next *uncachedBlock // Nil before their first read. next may still be loading.
}

type uncachedBlock struct {
	buf    []byte
	at     int64
	n      int
	err    error
	loaded sync.WaitGroup
}

var uncachedBlocks = sync.Pool{New: func() any { return &uncachedBlock{buf: AlignedBytes(blockBytes)} }}

// AlignedBytes returns n zeros that begin at a page of memory, as I/O past the page cache needs.
func AlignedBytes(n int) []byte {
	buf := make([]byte, n+pageBytes)
	skip := -reflect.ValueOf(buf).Pointer() % pageBytes
	return buf[skip:][:n:n]
}

// WriteUncached makes later writes to a file go past the page cache, if its file system can do that. They must then be whole
// pages of 4 KiB from AlignedBytes, and still need a sync.
func WriteUncached(f File) {
	if fd, ok := f.Fd(); ok && takesAlignedPages(fd) {
		bypassCache(fd)
	}
}

// OpenUncached opens a file. pace, which may be nil, is told of the bytes that have been read, at most 1 MiB at a
// time. It may wait, and its error ends the read.
func OpenUncached(fsys FS, path string, pace func(bytes int) error) (*UncachedFile, error) {
	f, err := fsys.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	u := &UncachedFile{File: f, pace: pace}
	if fd, ok := f.Fd(); ok {
		u.ahead = bypassCache(fd) // The kernel then no longer reads ahead.
	}
	return u, nil
}

// ReadAt implements io.ReaderAt.
func (u *UncachedFile) ReadAt(p []byte, off int64) (n int, err error) {
	for n < len(p) {
		at := off + int64(n)
		if err := u.moveTo(at - at%blockBytes); err != nil {
			return n, err
		}
		if at-u.have.at >= int64(u.have.n) {
			return n, io.EOF
		}
		n += copy(p[n:], u.have.buf[at-u.have.at:u.have.n])
	}
	return n, nil
}

// moveTo makes u.have the block that begins at the given position.
func (u *UncachedFile) moveTo(at int64) error {
	if u.have != nil && u.have.at == at {
		return u.have.err
	}
	u.have, u.next = u.next, u.have
	if u.have == nil {
		u.have = newUncachedBlock()
	}
	b := u.have
	if b.loaded.Wait(); b.at != at {
		b.at = at
		b.load(u.File)
	}
	if b.err == nil && u.pace != nil {
		b.err = u.pace(b.n)
	}
	if u.ahead && b.err == nil && b.n == blockBytes { // The disk works while the caller checks this block.
		if u.next == nil {
			u.next = newUncachedBlock()
		}
		next := u.next
		next.at = at + blockBytes
		next.loaded.Go(func() { next.load(u.File) })
	}
	return b.err
}

func newUncachedBlock() *uncachedBlock {
	b := uncachedBlocks.Get().(*uncachedBlock)
	b.at = -1
	return b
}

func (b *uncachedBlock) load(f File) {
	b.n, b.err = f.ReadAt(b.buf, b.at)
	for errors.Is(b.err, syscall.EIO) && b.n < blockBytes {
		from := b.n - b.n%pageBytes
		page := b.buf[from : from+pageBytes]
		n, err := f.ReadAt(page, b.at+int64(from))
		if errors.Is(err, syscall.EIO) {
			clear(page)
			n = pageBytes
		} else if err != nil {
			b.err = err
		}
		b.n = from + n
	}
	// After the last bytes of a file, the next read is not aligned, and some file systems refuse it.
	if errors.Is(b.err, io.EOF) || b.n == blockBytes || errors.Is(b.err, syscall.EINVAL) && b.n%pageBytes > 0 {
		b.err = nil
	}
}

// Close closes the file.
func (u *UncachedFile) Close() error {
	for _, b := range []*uncachedBlock{u.have, u.next} {
		if b != nil {
			b.loaded.Wait()
			uncachedBlocks.Put(b)
		}
	}
	u.have, u.next = nil, nil
	return u.File.Close()
}
