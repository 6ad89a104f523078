package logfiles

import (
	"sync"
	"sync/atomic"

	"github.com/moldau-broker/moldau/logstore/internal/mmap"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// Handle is an open file that File.Pin returns. It stays usable until the caller calls
// Unpin, even if the file is renamed or deleted.
type Handle struct {
	vfs.File

	owner *File
	slot  int         // Index in pool.mu.open. Guarded by the pool's lock.
	used  atomic.Bool // Used since the last eviction attempt.

	prepare sync.Once
	windows atomic.Pointer[mmap.File] // Nil before the first mapped read, and if the file cannot be mapped.

	// Guarded by owner.mu.
	pins     int
	detached bool // Close at the last Unpin, because owner.h is another handle now.
}

// Unpin releases a handle that Pin returned. The file can be closed once all users have released
// it.
func (h *Handle) Unpin() {
	h.owner.mu.Lock()
	h.pins--
	last := h.detached && h.pins == 0
	h.owner.mu.Unlock()
	if last {
		h.close()
	}
}

// close ignores errors: the data is in the page cache, and the next sync reports write errors.
func (h *Handle) close() {
	h.windows.Load().Drop()
	_ = h.File.Close()
}

// Truncate implements vfs.File.
func (h *Handle) Truncate(size int64) error {
	err := h.File.Truncate(size)
	h.windows.Load().Drop()
	return err
}

// Lend returns bytes of a data file for the kernel to send, or nothing; see mmap.File.Lend. Release them before Unpin.
func (h *Handle) Lend(position int64, n int) mmap.Range { return h.mapped().Lend(position, n) }

// ReadEntriesAt is ReadAt for the many small reads of a search in an index. It needs no system call if the index is mapped.
func (h *Handle) ReadEntriesAt(p []byte, position int64) (int, error) {
	if h.mapped().Copy(p, position) {
		return len(p), nil
	}
	return h.ReadAt(p, position)
}

func (h *Handle) mapped() *mmap.File {
	h.prepare.Do(func() {
		cache := h.owner.pool().indexWindows
		if h.owner.kind == Data {
			cache = h.owner.pool().dataWindows
		}
		if fd, ok := vfs.PrepareMapping(h.File); ok {
			h.windows.Store(cache.Open(fd))
		}
	})
	return h.windows.Load()
}
