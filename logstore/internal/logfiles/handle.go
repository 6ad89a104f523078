package logfiles

import (
	"github.com/moldau-broker/moldau/logstore/internal/mmap"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// Handle is an open file that File.Pin returns. It stays usable until the caller calls
// Unpin, even if the file is renamed or deleted.
type Handle struct {
	vfs.File

	owner *File
	// Guarded by owner.mu.
	pins     int
	detached bool // Close at the last Unpin, because owner.h is another handle now.
	m        *mmap.Mapping
	mapped   int64 // Size of m.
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

// close closes the mapping and the file. It ignores errors: the data is in the page cache, and
// the next sync reports write errors.
func (h *Handle) close() {
	if h.m != nil {
		h.m.Close()
	}
	_ = h.File.Close()
}

// minMapBytes is the size of the smallest mapping. The size doubles when a file outgrows its
// mapping.
const minMapBytes = 1 << 20

// PinMemoryMapping maps at least the byte range [0, end) of the file into memory. The returned bytes
// stay valid until the caller calls Unpin on the mapping. The last result is false if the file cannot
// be mapped or if there are too many mappings. The caller must not have released h with Unpin yet.
func (h *Handle) PinMemoryMapping(end int64) (*mmap.Mapping, []byte, bool) {
	if !mmap.Supported {
		return nil, nil, false
	}
	h.owner.mu.Lock()
	defer h.owner.mu.Unlock()
	if h.m == nil || h.mapped < end {
		if h.detached || !h.mmapFileLocked(end) {
			return nil, nil, false
		}
	}
	return h.m, h.m.Pin(), true
}

func (h *Handle) mmapFileLocked(end int64) bool {
	if _, ok := h.Fd(); !ok || h.m == nil && !h.owner.pool().tryReserveMmapSlot() {
		return false
	}
	size := int64(minMapBytes)
	for size < end {
		size *= 2
	}
	m, err := mmap.Open(h.File, size)
	if err != nil {
		if h.m == nil {
			h.owner.pool().releaseMmapSlot()
		}
		return false
	}
	if h.m != nil {
		h.m.Close() // Unmapped after the last reader has unpinned it.
	}
	h.m, h.mapped = m, size
	return true
}
