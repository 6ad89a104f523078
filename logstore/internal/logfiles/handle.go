package logfiles

import (
	"sync/atomic"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// Handle is an open file that File.Pin returns. It stays usable until the caller calls
// Unpin, even if the file is renamed or deleted.
type Handle struct {
	vfs.File

	owner *File
	slot  int         // Index in pool.mu.open. Guarded by the pool's lock.
	used  atomic.Bool // Used since the last eviction attempt.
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
func (h *Handle) close() { _ = h.File.Close() }
