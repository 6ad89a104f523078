package mmap

import (
	"os"
	"runtime/debug"
	"sync"
	"time"
)

// File is the windows of one open file. Any goroutine may use it. A nil File refuses each read.
type File struct {
	cache *Cache
	fd    uintptr

	mu struct {
		sync.Mutex // Held during mmap and munmap, which wait for no disk.

		windows   []*window
		refusedAt time.Time // When the file last got no window, or could not lock one.
	}
}

// Open returns the windows of a file. The descriptor must stay open while the File is read. After the last read, call Drop.
func (c *Cache) Open(fd uintptr) *File { return &File{cache: c, fd: fd} }

// Range is mapped bytes of a file. They stay mapped until Release. The zero Range is empty.
type Range struct {
	// Bytes must only be passed to the kernel. Go code must not read them.
	Bytes []byte

	w *window
}

// Release ends the use of the range. Call it once.
func (r Range) Release() {
	if r.w != nil {
		r.w.file.release(r.w)
	}
}

// Lend returns n bytes at a position, or an empty Range if the caller must use pread.
func (f *File) Lend(position int64, n int) Range {
	w, known := f.acquire(position, n)
	if w == nil {
		return Range{}
	}
	// The rest of a file's last page reads as zeros, without an error, so only the size shows that another program has cut it.
	from, to, size := position-w.start, position-w.start+int64(n), sizeOf(f.fd)-w.start
	isKnown := known.cachedFrom <= from && to <= known.cachedTo && known.usedAt.Sub(known.cachedAt) < staysCached
	if to > size || !isKnown && f.lookAhead(w, from, size) < to {
		f.release(w)
		return Range{}
	}
	return Range{w.bytes[from:to:to], w}
}

// staysCached is how long Lend believes the page cache, which costs as much to ask as a small pread. If a page is evicted that
// soon, the kernel waits for the disk in that one call, as it does in sendfile.
const staysCached = 100 * time.Millisecond

// lookAhead returns up to where the page cache has the bytes of a window, from a position on. It also drops the window before the
// previous one, unless another reader is there. A reader of a log moves forward, and would otherwise fill the cache by itself.
func (f *File) lookAhead(w *window, from, size int64) int64 {
	limits := f.cache.limits
	from -= from % pageBytes
	to := from + cachedPrefix(w.bytes[from:min(from+2*limits.ReadBytes, size, int64(len(w.bytes)))])
	f.mu.Lock()
	defer f.mu.Unlock()
	w.known.cachedFrom, w.known.cachedTo, w.known.cachedAt = from, to, w.known.usedAt
	passed, previous := f.findLocked(w.start-2*limits.WindowBytes), f.findLocked(w.start-limits.WindowBytes)
	if passed != nil && previous != nil && passed.known.usedAt.Before(previous.known.usedAt) {
		f.dropLocked(passed)
	}
	return to
}

// Copy fills p with the bytes at a position. It returns false if the caller must use pread.
func (f *File) Copy(p []byte, position int64) bool {
	w, known := f.acquire(position, len(p))
	if w == nil {
		return false
	}
	defer f.release(w)
	from := position - w.start
	if to := from + int64(len(p)); to > known.locked && !f.lock(w, to, known.usedAt) {
		return false
	}
	// If another program has cut the file within the page, the copy ends with zeros.
	return copyOrFault(p, w.bytes[from:]) && p[len(p)-1] != 0
}

// lock locks all of a window that the file has, and reports whether that is at least n bytes.
func (f *File) lock(w *window, n int64, now time.Time) bool {
	f.mu.Lock()
	isTooEarly := now.Sub(f.mu.refusedAt) < minIdle
	f.mu.Unlock()
	if isTooEarly {
		return false
	}
	size := min(sizeOf(f.fd)-w.start, int64(len(w.bytes)))
	ok := size >= n && cachedPrefix(w.bytes[:size]) >= size && lockInMemory(w.bytes[:size]) == nil
	f.mu.Lock()
	defer f.mu.Unlock()
	if ok {
		w.known.locked = max(w.known.locked, size)
	} else {
		f.mu.refusedAt = now
	}
	return ok
}

// copyOrFault returns false if the file no longer has a page of src. Not even a lock keeps a page that is cut off.
func copyOrFault(dst, src []byte) (ok bool) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() { ok = recover() == nil }() // Nothing else can panic here.
	copy(dst, src)
	return true
}

// Drop unmaps all windows, each as soon as nobody uses it. Call it before the file is closed, because a mapping keeps the space of
// a deleted file. Also call it after a truncation, because the pages that take the place of locked ones are not locked.
func (f *File) Drop() {
	if f == nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for len(f.mu.windows) > 0 {
		f.dropLocked(f.mu.windows[0])
	}
}

// acquire returns the window that has n bytes at a position, or nil. The caller must release it.
func (f *File) acquire(position int64, n int) (w *window, _ residency) {
	if f == nil || n <= 0 || int64(n) > f.cache.limits.ReadBytes || position < 0 {
		return nil, residency{}
	}
	start, now := position-position%f.cache.limits.WindowBytes, time.Now()
	f.mu.Lock()
	defer f.mu.Unlock()
	if w = f.findLocked(start); w == nil {
		if w = f.mapLocked(start, now); w == nil {
			return nil, residency{}
		}
	}
	w.users, w.known.usedAt = w.users+1, now
	return w, w.known
}

func (f *File) findLocked(start int64) *window {
	for _, w := range f.mu.windows {
		if w.start == start {
			return w
		}
	}
	return nil
}

// mapLocked returns a new window, or nil. It may reach beyond the end of the file, and then shows later appends.
func (f *File) mapLocked(start int64, now time.Time) *window {
	if now.Sub(f.mu.refusedAt) < minIdle {
		return nil
	}
	if w := (&window{file: f, start: start}); f.cache.admit(w, now) {
		var err error
		if w.bytes, err = mapFile(f.fd, start, int(f.cache.limits.WindowBytes+f.cache.limits.ReadBytes)); err == nil {
			f.mu.windows = append(f.mu.windows, w)
			return w
		}
		f.dropLocked(w)
	}
	f.mu.refusedAt = now
	return nil
}

func (f *File) release(w *window) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if w.users--; w.users == 0 && w.isDropped {
		f.cache.remove(w)
	}
}

func (f *File) dropLocked(w *window) {
	if w.isDropped {
		return
	}
	if w.isDropped, f.mu.windows = true, without(f.mu.windows, w); w.users == 0 {
		f.cache.remove(w)
	}
}

var pageBytes = int64(os.Getpagesize())
