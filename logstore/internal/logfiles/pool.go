package logfiles

import (
	"sync"
	"sync/atomic"

	"github.com/moldau-broker/moldau/logstore/internal/mmap"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// Pool limits the number of open files of all segments in a store. It may
// close a file that is not in use. The next use opens the file again.
//
// The pool never closes a file that is in use, so the number of open files may exceed the limit.
type Pool struct {
	fs       vfs.FS
	maxFiles int
	lent     atomic.Int64 // See Lend.

	dataWindows, indexWindows *mmap.Cache

	mu struct {
		sync.Mutex // Never held during a system call or while waiting for a File's lock.

		open []*Handle // Unordered; open[hand] is the next candidate for eviction.
		hand int
	}
}

// NewPool returns a pool that opens files in the given file system. The pool keeps at most
// maxFiles idle files.
func NewPool(fs vfs.FS, maxFiles int) *Pool {
	indexes := indexWindowLimits
	indexes.Windows = int(min(int64(indexes.Windows), mmap.LockableBytes()/(indexes.WindowBytes+indexes.ReadBytes)))
	return &Pool{fs: fs, maxFiles: maxFiles, dataWindows: mmap.NewCache(dataWindowLimits), indexWindows: mmap.NewCache(indexes)}
}

var (
	// dataWindowLimits allow 136 MiB of the page cache to count as resident memory. Longer ranges go by sendfile.
	dataWindowLimits = mmap.Limits{Windows: 256, WindowBytes: 512 << 10, ReadBytes: 32 << 10}
	// indexWindowLimits lock at most 8 MiB, which is what Linux allows by default. The windows are small, because a search
	// touches only a few places of an index.
	indexWindowLimits = mmap.Limits{Windows: 120, WindowBytes: 64 << 10, ReadBytes: 4 << 10}
)

// CountFiles returns the number of open files.
func (p *Pool) CountFiles() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.mu.open)
}

// Lend adds n, which may be negative, to the number of pins that last until a client has read a response.
func (p *Pool) Lend(n int) { p.lent.Add(int64(n)) }

// IsCrowded reports whether such pins may hold half of the files. The other half is for appends and syncs.
func (p *Pool) IsCrowded() bool { return 2*p.lent.Load() >= int64(p.maxFiles) }

// CloseIdleFiles closes files that were not used since the last CloseIdleFiles. It also unmaps the idle windows of the others.
func (p *Pool) CloseIdleFiles() {
	p.dataWindows.DropIdle()
	p.indexWindows.DropIdle()
	p.mu.Lock()
	var closing []*Handle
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

// addOpenFile adds the newly opened file h to the pool. If the pool then has too many open files, it
// closes idle files. The caller holds h.owner.mu.
func (p *Pool) addOpenFile(h *Handle) {
	p.mu.Lock()
	h.slot = len(p.mu.open)
	p.mu.open = append(p.mu.open, h)
	closing := p.evictFilesLocked(func() bool { return len(p.mu.open) <= p.maxFiles })
	p.mu.Unlock()
	closeHandles(closing)
}

// closeUpToHalfOfFiles closes idle files until half of the pool's open files are closed, or no idle
// file is left. It is called when the process has run out of file descriptors. The caller may hold a
// File's lock.
func (p *Pool) closeUpToHalfOfFiles() {
	p.mu.Lock()
	half := len(p.mu.open) / 2
	closing := p.evictFilesLocked(func() bool { return len(p.mu.open) <= half })
	p.mu.Unlock()
	closeHandles(closing)
}

// evictFilesLocked evicts files until enough() returns true, and returns the handles to close. It
// may visit each file twice, because the first visit only clears the recently-used flag.
func (p *Pool) evictFilesLocked(enough func() bool) (closing []*Handle) {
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
func (p *Pool) tryEvictFileLocked(i int) *Handle {
	f := p.mu.open[i].owner
	if p.mu.open[i].used.Swap(false) || !f.mu.TryLock() {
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
func (p *Pool) removeOpenFileLocked(f *File) *Handle {
	h, last := f.h, len(p.mu.open)-1
	moved := p.mu.open[last]
	p.mu.open[h.slot], moved.slot = moved, h.slot
	p.mu.open[last] = nil
	p.mu.open = p.mu.open[:last]
	f.h, h.detached = nil, true
	return h
}

func closeHandles(hs []*Handle) {
	for _, h := range hs {
		h.close()
	}
}
