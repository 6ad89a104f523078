package mmap

import (
	"slices"
	"sync"
	"time"
)

// Limits are the bounds of a Cache.
type Limits struct {
	// Windows is the number of mappings at most.
	Windows int
	// WindowBytes is the distance between the starts of two windows of a file. It is a multiple of the page size.
	WindowBytes int64
	// ReadBytes is the size of the longest read. Each window overlaps the next by as much, so that one window has all of a read.
	ReadBytes int64
}

// minIdle is how long a window must be unused before another file gets its place, and how long a file that has got no window
// reads without one. So the cost of mapping is bounded by the time, and not by the number of reads.
const minIdle = time.Second

// Cache has the windows of many files. Any goroutine may use it.
type Cache struct {
	limits Limits

	mu struct {
		sync.Mutex // Never held during a system call, or while waiting for the lock of a File.

		windows []*window // All that are mapped, in no order.
		hand    int       // The next candidate for eviction.
	}
}

// window is one mapping. The lock of its file guards the fields that change.
type window struct {
	file  *File
	start int64 // The position in the file.
	bytes []byte

	users     int
	isDropped bool // Its file has forgotten it. The last user unmaps it.
	known     residency
}

// residency is what is known of the pages of a window. Its positions are relative to the window.
type residency struct {
	usedAt time.Time
	locked int64 // The bytes before it are locked in memory.

	cachedFrom, cachedTo int64 // These bytes were in the page cache at the time cachedAt.
	cachedAt             time.Time
}

// NewCache returns an empty cache.
func NewCache(l Limits) *Cache { return &Cache{limits: l} }

// Len returns the number of mappings.
func (c *Cache) Len() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.mu.windows)
}

// DropIdle unmaps the windows that were not used for a while, so that an idle process has no mapped memory.
func (c *Cache) DropIdle() {
	now := time.Now()
	for range c.Len() {
		c.evictNext(now)
	}
}

// admit gives a window a place, and reports whether there was one.
func (c *Cache) admit(w *window, now time.Time) bool {
	// A few candidates are enough, because the file asks again later.
	const candidates = 8
	for range candidates {
		if c.add(w) {
			return true
		}
		c.evictNext(now)
	}
	return c.add(w)
}

func (c *Cache) add(w *window) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.mu.windows) >= c.limits.Windows {
		return false
	}
	c.mu.windows = append(c.mu.windows, w)
	return true
}

// evictNext moves the hand by one window, and drops that if it is idle. The caller may hold the lock of a file, so it does not
// wait for another.
func (c *Cache) evictNext(now time.Time) {
	c.mu.Lock()
	if len(c.mu.windows) == 0 {
		c.mu.Unlock()
		return
	}
	// Backwards, so that the removal of a window moves none that the hand has yet to pass.
	if c.mu.hand = min(c.mu.hand, len(c.mu.windows)) - 1; c.mu.hand < 0 {
		c.mu.hand = len(c.mu.windows) - 1
	}
	w := c.mu.windows[c.mu.hand]
	c.mu.Unlock()
	if f := w.file; f.mu.TryLock() {
		defer f.mu.Unlock()
		if w.users == 0 && now.Sub(w.known.usedAt) >= minIdle {
			f.dropLocked(w)
		}
	}
}

// remove unmaps a window that nobody uses, and frees its place.
func (c *Cache) remove(w *window) {
	if w.bytes != nil {
		_ = unmap(w.bytes) // Unmapping a valid mapping cannot fail.
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.windows = without(c.mu.windows, w)
}

func without(windows []*window, w *window) []*window {
	return slices.DeleteFunc(windows, func(o *window) bool { return o == w })
}
