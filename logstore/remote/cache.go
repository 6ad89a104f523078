package remote

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/logstore/remote/manifest"
)

// ErrLoading means that the answer needs bytes that are being loaded. Ask again after the Reader's callback, or
// after a second.
var ErrLoading = errors.New("the records are being loaded from the bucket")

// UnavailableError means that loads have failed or hung for Patience. It maps to KAFKA_STORAGE_ERROR.
type UnavailableError struct{ Err error }

func (e *UnavailableError) Error() string { return "the bucket cannot be read: " + e.Err.Error() }
func (e *UnavailableError) Unwrap() error { return e.Err }

const (
	// Patience is how long a reader gets ErrLoading before it gets an *UnavailableError.
	Patience = 30 * time.Second
	// retryAfter is the pause after a failed load.
	retryAfter = 500 * time.Millisecond
	// keepUnread is how long a loaded block is safe from eviction before its first read. Without that, readers of
	// more partitions than the cache has blocks would evict each other's blocks, and none would advance.
	keepUnread = 2 * time.Second
	// forgetAfter is when an item that nobody asks for is dropped.
	forgetAfter = time.Minute
)

// CacheOptions configure a Cache.
type CacheOptions struct {
	// Start runs a load, and must not wait for it. The context ends when the broker stops, and not with the request
	// that wanted the load: a store that is slower than a fetch's wait must still deliver.
	Start func(load func(context.Context))
	// Now is the clock.
	Now func() time.Time
	// OnLoaded is called after each attempt to load, without a lock. It is optional.
	OnLoaded func(err error)
}

// Cache holds what the Readers of a broker have loaded, in memory. Each item is loaded once, whoever asks. Any
// goroutine may use it.
type Cache struct {
	opt CacheOptions

	mu struct {
		sync.Mutex

		maxBytes, maxLoads int64
		items              map[itemKey]*item
		loaded             list.List // Of *item, the least recently used first.
		queue              []*item   // Wait for room or for a free load, oldest first.
		bytes, loads       int64     // Of loaded and loading items.
		unreadBytes        int64     // The part of bytes that nobody has read yet.
	}
}

// itemKey names an object or a part of one.
type itemKey struct {
	reader *Reader
	key    string
	part   int64
}

func (k itemKey) isBlock() bool { return strings.HasSuffix(k.key, ".log") }

type item struct {
	key   itemKey
	load  func(context.Context) (value any, sizeBytes int64, err error)
	state itemState
	bytes int64 // An estimate until the item is loaded.
	value any
	err   error // Of the last attempt.

	unread bool      // Nobody has used it.
	began  time.Time // Of the first attempt.
	asked  time.Time // When it was last asked for.
	used   time.Time // The same, or when the last attempt ended.
	retry  time.Time
	place  *list.Element
}

type itemState int8

const (
	idle itemState = iota
	queued
	loading
	loaded
)

// NewCache returns a cache that allocates memory only when it is used. Call SetLimits before that.
func NewCache(o CacheOptions) *Cache {
	c := &Cache{opt: o}
	c.mu.items = map[itemKey]*item{}
	return c
}

// SetLimits sets the size of the cache, and how many loads run at once. One item may always be loaded, whatever
// its size.
func (c *Cache) SetLimits(maxBytes int64, maxLoads int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.maxBytes, c.mu.maxLoads = maxBytes, int64(max(maxLoads, 1))
}

// Usage returns the bytes in the cache, and the number of loads that wait.
func (c *Cache) Usage() (bytes int64, waiting int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.bytes, len(c.mu.queue)
}

// Unreadable counts the objects, or parts of them, for which a reader has lately got an *UnavailableError.
func (c *Cache) Unreadable() (n int) {
	now := c.opt.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, it := range c.mu.items {
		if it.state != loaded && !it.began.IsZero() && it.asked.Sub(it.began) >= Patience && now.Sub(it.asked) < Patience {
			n++
		}
	}
	return n
}

// Tidy drops what nobody has asked for lately, and starts loads that have waited for room or have failed. Call it about
// once a second.
func (c *Cache) Tidy() {
	now := c.opt.Now()
	c.mu.Lock()
	for _, it := range c.mu.items {
		switch {
		case it.state != loading && now.Sub(it.used) >= forgetAfter:
			c.dropLocked(it)
		case it.state == idle && now.Sub(it.asked) < Patience: // The fetch may still wait, and asks only when it is woken.
			it.state, c.mu.queue = queued, append(c.mu.queue, it)
		}
	}
	c.mu.queue = slices.DeleteFunc(c.mu.queue, func(it *item) bool { return c.mu.items[it.key] != it })
	c.startLoadsAndUnlock(now)
}

// get returns an item, or starts to load it. The error is ErrLoading, an *UnavailableError, or a *missingError.
// A block counts as read only after markRead, because the response that wants it may be full.
func get[T any](c *Cache, key itemKey, estimate int64, load func(context.Context) (T, int64, error)) (v T, err error) {
	now := c.opt.Now()
	c.mu.Lock()
	defer c.startLoadsAndUnlock(now)
	it := c.mu.items[key]
	if it == nil {
		it = &item{key: key, bytes: estimate, load: func(ctx context.Context) (any, int64, error) { return load(ctx) }}
		c.mu.items[key] = it
	}
	if it.state == idle && now.Sub(it.used) >= Patience/3 { // An old failure says nothing about the store now.
		it.began = time.Time{}
	}
	if it.state == loaded && key.isBlock() {
		return it.value.(T), nil
	}
	it.asked, it.used = now, now
	if it.state == loaded {
		c.markReadLocked(it)
		c.mu.loaded.MoveToBack(it.place)
		return it.value.(T), nil
	}
	if it.state == idle && !now.Before(it.retry) {
		it.state, c.mu.queue = queued, append(c.mu.queue, it)
	}
	switch err = ErrLoading; {
	case it.began.IsZero() || now.Sub(it.began) < Patience:
	case it.err != nil:
		err = &UnavailableError{it.err}
	default:
		err = &UnavailableError{fmt.Errorf("%s: no answer for %v", key.key, Patience)}
	}
	if errors.Is(it.err, objectstore.ErrNotFound) {
		err = &missingError{err}
	}
	return v, err
}

// missingError adds to an error of get that the last attempt has not found the object.
type missingError struct{ error }

func (e *missingError) Unwrap() error { return e.error }

// prefetch loads an item that a reader will probably want, unless that would delay or evict what readers do want.
// It returns the item if it is loaded.
func prefetch[T any](c *Cache, key itemKey, estimate int64, load func(context.Context) (T, int64, error)) (v T, ok bool) {
	now := c.opt.Now()
	c.mu.Lock()
	defer c.startLoadsAndUnlock(now)
	it := c.mu.items[key]
	if it == nil && len(c.mu.queue) == 0 && c.mu.loads < c.mu.maxLoads && c.mu.unreadBytes+estimate <= c.mu.maxBytes/2 {
		it = &item{key: key, bytes: estimate, used: now, state: queued, load: func(ctx context.Context) (any, int64, error) { return load(ctx) }}
		c.mu.items[key], c.mu.queue = it, append(c.mu.queue, it)
	}
	if it == nil || it.state != loaded {
		return v, false
	}
	return it.value.(T), true
}

// has reports whether an item is loaded or on its way.
func (c *Cache) has(key itemKey) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.items[key] != nil
}

func (c *Cache) startLoadsAndUnlock(now time.Time) {
	var starts []*item
	for len(c.mu.queue) > 0 && c.mu.loads < c.mu.maxLoads && c.makeRoomLocked(now, c.mu.queue[0].bytes) {
		it := c.mu.queue[0]
		c.mu.queue = slices.Delete(c.mu.queue, 0, 1)
		if it.state, it.unread = loading, true; it.began.IsZero() {
			it.began = now
		}
		c.mu.bytes, c.mu.unreadBytes, c.mu.loads = c.mu.bytes+it.bytes, c.mu.unreadBytes+it.bytes, c.mu.loads+1
		starts = append(starts, it)
	}
	c.mu.Unlock()
	for _, it := range starts {
		c.opt.Start(func(ctx context.Context) { c.run(ctx, it) })
	}
}

// makeRoomLocked evicts items until the given bytes fit, and reports whether a load of that size may start.
func (c *Cache) makeRoomLocked(now time.Time, bytes int64) bool {
	isFull := func() bool { return c.mu.bytes+bytes > c.mu.maxBytes }
	// Few blocks are read twice, and the garbage collector needs as much memory again as the cache has. Even the
	// smallest cache must keep an Aux while its block is loaded.
	keepsTooMuch := func() bool { return c.mu.bytes-c.mu.unreadBytes > max(c.mu.maxBytes/2, manifest.BlockBytes) }
	for e := c.mu.loaded.Front(); e != nil && (isFull() || keepsTooMuch()); {
		it := e.Value.(*item)
		// An Aux that is in use stays, because its reader waits for a block, and could not find that block without it.
		isSpent := !it.unread && it.key.isBlock() || now.Sub(it.used) >= keepUnread
		if e = e.Next(); isFull() && isSpent || keepsTooMuch() && !it.unread {
			c.dropLocked(it)
		}
	}
	return !isFull() || c.mu.unreadBytes == 0
}

// markRead says that a reader has taken records from a block. The block's room may then go to a load that waits.
func (c *Cache) markRead(key itemKey) {
	now := c.opt.Now()
	c.mu.Lock()
	defer c.startLoadsAndUnlock(now)
	if it := c.mu.items[key]; it != nil && it.state == loaded {
		c.markReadLocked(it)
		it.used = now
		c.mu.loaded.MoveToBack(it.place)
	}
}

func (c *Cache) markReadLocked(it *item) {
	if it.unread {
		it.unread, c.mu.unreadBytes = false, c.mu.unreadBytes-it.bytes
	}
}

func (c *Cache) dropLocked(it *item) {
	if it.state == loaded {
		c.markReadLocked(it)
		c.mu.bytes -= it.bytes
		c.mu.loaded.Remove(it.place)
	}
	delete(c.mu.items, it.key)
}

func (c *Cache) run(ctx context.Context, it *item) {
	value, bytes, err := it.load(ctx)
	now := c.opt.Now()
	c.mu.Lock()
	c.mu.bytes, c.mu.unreadBytes, c.mu.loads = c.mu.bytes-it.bytes, c.mu.unreadBytes-it.bytes, c.mu.loads-1
	isNews := err == nil || it.err == nil // A reader may know what to do about a first error.
	if it.err, it.used = err, now; err == nil {
		it.state, it.value, it.bytes, it.place = loaded, value, bytes, c.mu.loaded.PushBack(it)
		c.mu.bytes, c.mu.unreadBytes = c.mu.bytes+bytes, c.mu.unreadBytes+bytes
	} else {
		it.state, it.unread, it.retry = idle, false, now.Add(retryAfter)
	}
	wanted := !it.asked.IsZero()
	c.startLoadsAndUnlock(now)
	if c.opt.OnLoaded != nil && ctx.Err() == nil {
		c.opt.OnLoaded(err)
	}
	if wanted && isNews {
		it.key.reader.wake()
	}
}
