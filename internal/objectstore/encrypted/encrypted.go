// Package encrypted encrypts the objects of a store with age (https://age-encryption.org).
// See docs/internals/adr/0027-untrusted-bucket.md.
package encrypted

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/moldau-broker/moldau/internal/objectstore"
)

// Store keeps its objects as age files in another store, which sees their keys and sizes. That store cannot read an
// object. If it changes an object or gives it another key, a read fails with [objectstore.ErrCorrupt].
type Store struct {
	store objectstore.Store
	keys  Keys

	mu struct {
		sync.Mutex
		// The heads of objects, by key, so that a range costs one request. When recent is full, it replaces older.
		recent, older map[string]*ageFile
	}
}

// keptHeads bounds the heads in memory to about 4 MB.
const keptHeads = 4096

// New returns a store that encrypts with the first key. It makes no request.
func New(s objectstore.Store, keys Keys) *Store { return &Store{store: s, keys: keys} }

// Keys returns the keys of the store.
func (e *Store) Keys() Keys { return e.keys }

// Unwrap returns the store that has the encrypted objects.
func (e *Store) Unwrap() objectstore.Store { return e.store }

// remember keeps the head of an object. With nil, it forgets it.
func (e *Store) remember(key string, f *ageFile) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.mu.recent == nil || len(e.mu.recent) == keptHeads {
		e.mu.recent, e.mu.older = map[string]*ageFile{}, e.mu.recent
	}
	delete(e.mu.older, key)
	e.mu.recent[key] = f
}

func (e *Store) recall(key string) *ageFile {
	e.mu.Lock()
	defer e.mu.Unlock()
	if f := e.mu.recent[key]; f != nil {
		return f
	}
	return e.mu.older[key]
}

// Put implements [objectstore.Store].
func (e *Store) Put(ctx context.Context, key string, body io.ReaderAt, size int64) error {
	f, head, err := newAgeFile(e.keys[0], key, size)
	if err != nil {
		return fmt.Errorf("put %s: %w", key, err)
	}
	e.remember(key, nil) // A caller that reads the object back must see the head that the store has.
	return e.store.Put(ctx, key, &sealedBody{ageFile: f, head: head, content: body}, sealedSize(size))
}

// Get implements [objectstore.Store].
func (e *Store) Get(ctx context.Context, key string, offset, length int64) ([]byte, error) {
	if offset == 0 && length == objectstore.ToEnd {
		data, err := e.getWhole(ctx, key)
		if _, large := errors.AsType[*objectstore.TooLargeError](err); !large {
			return data, err
		}
	}
	if f := e.recall(key); f != nil && length != objectstore.ToEnd {
		data, err := e.getRange(ctx, f, offset, length)
		if !errors.Is(err, objectstore.ErrCorrupt) && !errors.Is(err, objectstore.ErrRange) { // Otherwise the object may have been replaced.
			return data, err
		}
	}
	head, err := e.store.Get(ctx, key, 0, headBytes)
	if errors.Is(err, objectstore.ErrRange) { // The object is plain or corrupt, and its bytes tell which.
		head, err = e.store.Get(ctx, key, 0, objectstore.ToEnd)
	}
	if err != nil {
		return nil, err
	}
	f, err := openAgeFile(e.keys, key, head)
	if e.remember(key, f); err != nil {
		return nil, err
	}
	return e.getRange(ctx, f, offset, length)
}

func (e *Store) getWhole(ctx context.Context, key string) ([]byte, error) {
	data, err := e.store.Get(ctx, key, 0, objectstore.ToEnd)
	if err != nil {
		return nil, err
	}
	f, err := openAgeFile(e.keys, key, data)
	if err != nil {
		return nil, err
	}
	if int64(len(data)) != sealedSize(f.size) {
		return nil, fmt.Errorf("%s: %w: it has %d bytes instead of %d", key, objectstore.ErrCorrupt, len(data), sealedSize(f.size))
	}
	return f.open(0, data[headBytes:])
}

func (e *Store) getRange(ctx context.Context, f *ageFile, offset, length int64) ([]byte, error) {
	length, err := objectstore.CheckRange(f.name, offset, length, f.size)
	if err != nil {
		return nil, err
	}
	// An empty range reads a chunk, too, because the object may be gone.
	first := min(offset/chunkBytes, chunkCount(f.size)-1)
	from, to := headBytes+first*sealedChunkBytes, headBytes+max(chunkCount(offset+length), first+1)*sealedChunkBytes
	sealed, err := e.store.Get(ctx, f.name, from, min(to, sealedSize(f.size))-from)
	if err != nil {
		return nil, err
	}
	content, err := f.open(first, sealed)
	if err != nil {
		return nil, err
	}
	return content[offset-first*chunkBytes:][:length:length], nil
}

// List implements [objectstore.Store]. The sizes are those of the contents.
func (e *Store) List(ctx context.Context, prefix, after string, limit int) ([]objectstore.Object, error) {
	found, err := e.store.List(ctx, prefix, after, limit)
	for i := range found {
		found[i].Size = contentSize(found[i].Size)
	}
	return found, err
}

// Delete implements [objectstore.Store].
func (e *Store) Delete(ctx context.Context, key string) error { return e.store.Delete(ctx, key) }
