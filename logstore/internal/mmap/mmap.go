// Package mmap maps files into memory, read-only, so that the kernel can send their bytes to a socket
// without a copy in the Go heap.
//
// A segment may be deleted while the broker still sends a response from it. So a Mapping stays in
// memory until Close was called and every reader has called Unpin.
//
// Pass mapped bytes only to system calls such as writev. Go code must not read them, because a page
// fault blocks the thread. Also, if the file was truncated, a read from Go code kills the process
// with SIGBUS, while a system call only returns EFAULT.
//
// If the constant Supported is false, Open fails, and callers must use ordinary file reads.
//
// Package logstore/internal/logfiles decides which files are mapped.
package mmap

import (
	"errors"
	"fmt"
	"os"
	"sync/atomic"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// closed is the bit that Close sets in Mapping.state. The lower bits hold the number of active Pin
// calls.
const closed = int64(1) << 62

// Mapping is a memory-mapped region that starts at the first byte of a file. Any goroutine may call
// its methods.
type Mapping struct {
	data  []byte
	state atomic.Int64
}

// Open maps the first size bytes of f into memory. The caller may close f afterwards. The file may be
// shorter than size and grow later, but bytes past its current end must not be accessed. If the file
// or the system does not support mappings, the error wraps errors.ErrUnsupported.
func Open(f vfs.File, size int64) (*Mapping, error) {
	fd, ok := f.Fd()
	if !ok || !Supported {
		return nil, fmt.Errorf("map file into memory: %w", errors.ErrUnsupported)
	}
	if size <= 0 || int64(int(size)) != size {
		return nil, fmt.Errorf("map file into memory: cannot map %d bytes", size)
	}
	data, err := mapFile(fd, int(size))
	if err != nil {
		return nil, os.NewSyscallError("mmap", err)
	}
	return &Mapping{data: data}, nil
}

// Len returns the number of mapped bytes.
func (m *Mapping) Len() int64 { return int64(len(m.data)) }

// Pin returns the mapped bytes and keeps them mapped until Unpin. It returns nil if the mapping is
// closed.
func (m *Mapping) Pin() []byte {
	for {
		s := m.state.Load()
		if s&closed != 0 {
			return nil
		}
		if m.state.CompareAndSwap(s, s+1) {
			return m.data
		}
	}
}

// Unpin releases the reference taken by Pin. The caller must not use the mapped bytes
// afterwards.
func (m *Mapping) Unpin() {
	s := m.state.Add(-1)
	if s&^closed == closed-1 || s < 0 {
		panic("BUG: mmap: more unpins than pins")
	}
	if s == closed {
		m.unmap()
	}
}

// Close unmaps the file. If readers still use the mapping, it is unmapped when the last reader
// calls Unpin. Further calls do nothing.
func (m *Mapping) Close() {
	for {
		s := m.state.Load()
		if s&closed != 0 {
			return
		}
		if m.state.CompareAndSwap(s, s|closed) {
			if s == 0 {
				m.unmap()
			}
			return
		}
	}
}

// unmap removes the memory mapping. It runs exactly once, after Close and the last Unpin.
func (m *Mapping) unmap() {
	if err := unmapFile(m.data); err != nil {
		// munmap fails only if the address or length is wrong.
		panic(fmt.Sprintf("BUG: mmap: unmap of %d bytes: %v", len(m.data), err))
	}
}

// ReleasePages removes the pages of the byte range [off, off+n) from the process's page tables, so
// that they do not count as resident memory. They stay in the page cache. The caller must have
// called Pin, which keeps the memory mapped.
func (m *Mapping) ReleasePages(off, n int64) error {
	if off < 0 || n < 0 || off > m.Len()-n {
		panic(fmt.Sprintf("BUG: mmap: range %d+%d outside mapping of %d bytes", off, n, m.Len()))
	}
	if n == 0 {
		return nil
	}
	pageBytes := int64(os.Getpagesize())
	from := off / pageBytes * pageBytes
	to := min((off+n+pageBytes-1)/pageBytes*pageBytes, m.Len())
	return os.NewSyscallError("madvise", madviseDontNeed(m.data[from:to]))
}
