package segment

import (
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/moldau-broker/moldau/logstore/internal/mmap"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// FilePool limits the number of open files and memory mappings of all segments in a store. It may
// close a file that is not in use. The next use opens the file again.
//
// The pool never closes a file that is in use, so the number of open files may exceed the limit. The
// limit on memory mappings is strict. Once it is reached, callers must use ordinary file reads.
type FilePool struct {
	fs                vfs.FS
	maxFiles, maxMaps int

	damaged atomic.Bool // See HasSeenHoles.

	mu struct {
		sync.Mutex // Never held during a system call or while waiting for a PooledFile's lock.

		open []*PooledFile // Unordered; open[hand] is the next candidate for eviction.
		hand int
		maps int
	}
}

// NewFilePool returns a pool that opens files in the given file system. The pool keeps at most
// maxFiles idle files and maxMaps memory mappings.
func NewFilePool(fs vfs.FS, maxFiles, maxMaps int) *FilePool {
	return &FilePool{fs: fs, maxFiles: maxFiles, maxMaps: maxMaps}
}

// HasSeenHoles reports whether any segment of the pool ever had a hole. While it is false, readers need
// not look for holes.
func (p *FilePool) HasSeenHoles() bool { return p.damaged.Load() }

// CountFilesAndMappings returns the number of open files and of mappings.
func (p *FilePool) CountFilesAndMappings() (files, maps int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.mu.open), p.mu.maps
}

// CloseIdleFiles closes files that were not used since the last CloseIdleFiles.
func (p *FilePool) CloseIdleFiles() {
	p.mu.Lock()
	var closing []*FileHandle
	for i := 0; i < len(p.mu.open); {
		if h := p.tryEvictFileLocked(i); h != nil {
			closing = append(closing, h)
			continue // Eviction moved another file to index i.
		}
		i++
	}
	p.mu.Unlock()
	closeHandles(closing)
}

// addOpenFile adds the newly opened file f to the pool. If the pool then has too many open files, it
// closes idle files. The caller holds f.mu.
func (p *FilePool) addOpenFile(f *PooledFile) {
	p.mu.Lock()
	f.slot = len(p.mu.open)
	p.mu.open = append(p.mu.open, f)
	closing := p.evictFilesLocked(func() bool { return len(p.mu.open) <= p.maxFiles })
	p.mu.Unlock()
	closeHandles(closing)
}

// closeUpToHalfOfFiles closes idle files until half of the pool's open files are closed, or no idle
// file is left. It is called when the process has run out of file descriptors. The caller may hold a
// PooledFile's lock.
func (p *FilePool) closeUpToHalfOfFiles() {
	p.mu.Lock()
	half := len(p.mu.open) / 2
	closing := p.evictFilesLocked(func() bool { return len(p.mu.open) <= half })
	p.mu.Unlock()
	closeHandles(closing)
}

// tryReserveMmapSlot reserves one of the pool's maxMaps memory mappings and reports whether it
// succeeded. If all are taken, it first closes idle files to free their mappings.
func (p *FilePool) tryReserveMmapSlot() bool {
	p.mu.Lock()
	closing := p.evictFilesLocked(func() bool { return p.mu.maps < p.maxMaps })
	ok := p.mu.maps < p.maxMaps
	if ok {
		p.mu.maps++
	}
	p.mu.Unlock()
	closeHandles(closing)
	return ok
}

func (p *FilePool) releaseMmapSlot() {
	p.mu.Lock()
	p.mu.maps--
	p.mu.Unlock()
}

// evictFilesLocked evicts files until enough() returns true, and returns the handles to close. It
// may visit each file twice, because the first visit only clears the recently-used flag.
func (p *FilePool) evictFilesLocked(enough func() bool) (closing []*FileHandle) {
	for range 2 * len(p.mu.open) {
		if enough() {
			break
		}
		if p.mu.hand >= len(p.mu.open) {
			p.mu.hand = 0
		}
		if h := p.tryEvictFileLocked(p.mu.hand); h != nil {
			closing = append(closing, h)
		} else {
			p.mu.hand++
		}
	}
	return closing
}

// tryEvictFileLocked removes the i-th file from the pool and returns the handle to close. It returns
// nil if the file is in use or was used since the last eviction attempt.
//
// It locks the file with TryLock to avoid a deadlock. The caller already holds the pool's lock, but
// other code locks the file first and the pool second.
func (p *FilePool) tryEvictFileLocked(i int) *FileHandle {
	f := p.mu.open[i]
	if f.used.Swap(false) || !f.mu.TryLock() {
		return nil
	}
	defer f.mu.Unlock()
	if f.h.pins > 0 {
		return nil
	}
	return p.removeOpenFileLocked(f)
}

// removeOpenFileLocked removes f from the pool's list of open files and returns its handle. The handle
// stays open until its last user releases it. The caller holds p.mu and f.mu.
func (p *FilePool) removeOpenFileLocked(f *PooledFile) *FileHandle {
	last := len(p.mu.open) - 1
	moved := p.mu.open[last]
	p.mu.open[f.slot], moved.slot = moved, f.slot
	p.mu.open[last] = nil
	p.mu.open = p.mu.open[:last]
	h := f.h
	if h.m != nil {
		p.mu.maps--
	}
	f.h, h.detached = nil, true
	return h
}

func closeHandles(hs []*FileHandle) {
	for _, h := range hs {
		h.close()
	}
}

// PooledFile is a file of a segment that is open only while it is used. Every segment has four
// PooledFiles, so this struct must stay small.
type PooledFile struct {
	seg  *Segment
	kind string      // Suffix of the file name.
	used atomic.Bool // Used since the last eviction attempt.

	mu   sync.Mutex  // Held while the file is opened and mapped.
	h    *FileHandle // Nil while the file is closed. Guarded by mu.
	slot int         // Index in pool.mu.open. Guarded by the pool's lock.
}

// FileHandle is an open file that PooledFile.Pin returns. It stays usable until the caller calls
// Unpin, even if the file is renamed or deleted.
type FileHandle struct {
	vfs.File

	owner *PooledFile
	// Guarded by owner.mu.
	pins     int
	detached bool // Close at the last Unpin, because owner.h is another handle now.
	m        *mmap.Mapping
	mapped   int64 // Size of m.
}

// Pin opens the file if necessary and keeps it open until Unpin. If create is true, it creates
// a missing file.
func (f *PooledFile) Pin(create bool) (*FileHandle, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.h == nil {
		flag := os.O_RDWR
		if create {
			flag |= os.O_CREATE
		}
		f.seg.dir.opens.RLock()
		defer f.seg.dir.opens.RUnlock()
		file, err := f.seg.pool.fs.OpenFile(f.path(), flag, 0o644)
		if errors.Is(err, syscall.EMFILE) {
			f.seg.pool.closeUpToHalfOfFiles()
			file, err = f.seg.pool.fs.OpenFile(f.path(), flag, 0o644)
		}
		if err != nil {
			return nil, err
		}
		f.h = &FileHandle{File: file, owner: f}
		f.seg.pool.addOpenFile(f)
	}
	f.h.pins++
	if !f.used.Load() { // Avoid a write to memory that many readers share.
		f.used.Store(true)
	}
	return f.h, nil
}

func (f *PooledFile) path() string { return f.seg.filePath(f.kind) }

// Unpin releases a handle that Pin returned. The file can be closed once all users have released
// it.
func (h *FileHandle) Unpin() {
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
func (h *FileHandle) close() {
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
func (h *FileHandle) PinMemoryMapping(end int64) (*mmap.Mapping, []byte, bool) {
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

func (h *FileHandle) mmapFileLocked(end int64) bool {
	if _, ok := h.Fd(); !ok || h.m == nil && !h.owner.seg.pool.tryReserveMmapSlot() {
		return false
	}
	size := int64(minMapBytes)
	for size < end {
		size *= 2
	}
	m, err := mmap.Open(h.File, size)
	if err != nil {
		if h.m == nil {
			h.owner.seg.pool.releaseMmapSlot()
		}
		return false
	}
	if h.m != nil {
		h.m.Close() // Unmapped after the last reader has unpinned it.
	}
	h.m, h.mapped = m, size
	return true
}

// Close closes the file and its memory mapping. If the file is still in use (between Pin and
// Unpin), both stay open until the last user calls Unpin. The next Pin reopens the file by its
// current name.
func (f *PooledFile) Close() {
	f.mu.Lock()
	h := f.h
	if h == nil {
		f.mu.Unlock()
		return
	}
	f.seg.pool.mu.Lock()
	f.seg.pool.removeOpenFileLocked(f)
	f.seg.pool.mu.Unlock()
	idle := h.pins == 0
	f.mu.Unlock()
	if idle {
		h.close()
	}
}

// remove deletes the file, even if it is open. It ignores a missing file.
func (f *PooledFile) remove() error {
	f.Close()       // Windows cannot remove an open file.
	defer f.Close() // A reader may have opened it again. Later writes to that handle would be lost.
	if err := f.seg.pool.fs.Remove(f.path()); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}
