package objectstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
)

// Encrypted is a [Store] whose objects are files of age in another store. That store sees their keys and sizes. It cannot
// read an object, change it, or give it another key without [ErrDamaged]. See docs/internals/adr/0027-untrusted-bucket.md.
type Encrypted struct {
	store Store
	keys  Keys

	mu struct {
		sync.Mutex
		// The heads of objects, by key, so that a range costs one request. When recent is full, it replaces older.
		recent, older map[string]*ageFile
	}
}

// keptHeads bounds the heads in memory to about 4 MB.
const keptHeads = 4096

// NewEncrypted returns a store that encrypts with the first key. It makes no request.
func NewEncrypted(s Store, keys Keys) *Encrypted { return &Encrypted{store: s, keys: keys} }

// Keys returns the keys of the store.
func (e *Encrypted) Keys() Keys { return e.keys }

// remember keeps the head of an object. With nil, it forgets it.
func (e *Encrypted) remember(key string, f *ageFile) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.mu.recent == nil || len(e.mu.recent) == keptHeads {
		e.mu.recent, e.mu.older = map[string]*ageFile{}, e.mu.recent
	}
	delete(e.mu.older, key)
	e.mu.recent[key] = f
}

func (e *Encrypted) recall(key string) *ageFile {
	e.mu.Lock()
	defer e.mu.Unlock()
	if f := e.mu.recent[key]; f != nil {
		return f
	}
	return e.mu.older[key]
}

// Put implements [Store].
func (e *Encrypted) Put(ctx context.Context, key string, body io.ReaderAt, size int64) error {
	f, head, err := newAgeFile(e.keys[0], key, size)
	if err != nil {
		return fmt.Errorf("put %s: %w", key, err)
	}
	e.remember(key, nil) // A caller that reads the object back must see the head that the store has.
	return e.store.Put(ctx, key, &sealedBody{ageFile: f, head: head, content: body}, sealedSize(size))
}

// Get implements [Store].
func (e *Encrypted) Get(ctx context.Context, key string, offset, length int64) ([]byte, error) {
	if offset == 0 && length == ToEnd {
		data, err := e.getWhole(ctx, key)
		if _, large := errors.AsType[*TooLargeError](err); !large {
			return data, err
		}
	}
	if f := e.recall(key); f != nil && length != ToEnd {
		data, err := e.getRange(ctx, f, offset, length)
		if !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrRange) { // Otherwise the object may have been replaced.
			return data, err
		}
	}
	head, err := e.store.Get(ctx, key, 0, headBytes)
	if errors.Is(err, ErrRange) { // The object is plain or damaged, and its bytes tell which.
		head, err = e.store.Get(ctx, key, 0, ToEnd)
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

func (e *Encrypted) getWhole(ctx context.Context, key string) ([]byte, error) {
	data, err := e.store.Get(ctx, key, 0, ToEnd)
	if err != nil {
		return nil, err
	}
	f, err := openAgeFile(e.keys, key, data)
	if err != nil {
		return nil, err
	}
	if int64(len(data)) != sealedSize(f.size) {
		return nil, fmt.Errorf("%s: %w: it has %d bytes instead of %d", key, ErrDamaged, len(data), sealedSize(f.size))
	}
	return f.open(0, data[headBytes:])
}

func (e *Encrypted) getRange(ctx context.Context, f *ageFile, offset, length int64) ([]byte, error) {
	length, err := checkRange(f.name, offset, length, f.size)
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

// List implements [Store]. The sizes are those of the contents.
func (e *Encrypted) List(ctx context.Context, prefix, after string, limit int) ([]Object, error) {
	found, err := e.store.List(ctx, prefix, after, limit)
	for i := range found {
		found[i].Size = contentSize(found[i].Size)
	}
	return found, err
}

// Delete implements [Store].
func (e *Encrypted) Delete(ctx context.Context, key string) error { return e.store.Delete(ctx, key) }

// backendOf returns the store that has the bytes of s.
func backendOf(s Store) Store {
	if e, ok := s.(*Encrypted); ok {
		return e.store
	}
	return s
}

// CloseIdle closes the idle connections of a store from [Open]. The store stays usable.
func CloseIdle(s Store) {
	if s3, ok := backendOf(s).(*S3); ok {
		s3.client.CloseIdleConnections()
	}
}
