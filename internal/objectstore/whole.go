package objectstore

import (
	"context"
	"errors"
	"fmt"
	"io"
)

// MaxToEndBytes is the most that a [Store.Get] with [ToEnd] returns, because the store chooses that size and not the caller.
const MaxToEndBytes = 16 << 20

// TooLargeError means that an object has more than [MaxToEndBytes] to read. It is an [ErrCorrupt].
type TooLargeError struct {
	Key  string
	Size int64 // Of the whole object.
}

func (e *TooLargeError) Error() string {
	return fmt.Sprintf("%s: %v: it has %d bytes, which is too large", e.Key, ErrCorrupt, e.Size)
}

func (e *TooLargeError) Unwrap() error { return ErrCorrupt }

// GetAll returns a whole object of at most [MaxToEndBytes].
func GetAll(ctx context.Context, s Store, key string) ([]byte, error) {
	data, err := s.Get(ctx, key, 0, ToEnd)
	if err == nil {
		err = refuseEncrypted(key, data)
	}
	return data, err
}

// GetLarge returns a whole object of any size. One above [MaxToEndBytes] must first pass check, which reads it piece by piece.
// So a wrong object takes no memory.
func GetLarge(ctx context.Context, s Store, key string, check func(r io.Reader, size int64) error) ([]byte, error) {
	data, err := GetAll(ctx, s, key)
	large, ok := errors.AsType[*TooLargeError](err)
	if !ok {
		return data, err
	}
	pieces := &objectReader{ctx: ctx, store: s, key: key, size: large.Size}
	if err := check(io.NewSectionReader(pieces, 0, large.Size), large.Size); err != nil {
		if pieces.err != nil { // The store has failed, and the object may be sound.
			return nil, pieces.err
		}
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	return s.Get(ctx, key, 0, large.Size)
}

// CopyObject stores an object of any size under another key, too.
func CopyObject(ctx context.Context, s Store, from, to string) error {
	data, err := s.Get(ctx, from, 0, ToEnd)
	if large, ok := errors.AsType[*TooLargeError](err); ok {
		return s.Put(ctx, to, &objectReader{ctx: ctx, store: s, key: from, size: large.Size}, large.Size)
	}
	if err != nil {
		return err
	}
	return PutBytes(ctx, s, to, data)
}

// objectReader reads an object in pieces, and keeps the last one. One goroutine at a time may call it.
type objectReader struct {
	ctx   context.Context
	store Store
	key   string
	size  int64

	at    int64
	piece []byte
	err   error // Of the last request.
}

// pieceBytes is large enough that the time of a request matters little.
const pieceBytes = 8 << 20

// ReadAt implements io.ReaderAt.
func (r *objectReader) ReadAt(p []byte, at int64) (n int, err error) {
	for n < len(p) {
		next := at + int64(n)
		if next >= r.size {
			return n, io.EOF
		}
		if next < r.at || next >= r.at+int64(len(r.piece)) {
			r.at = next
			if r.piece, r.err = r.store.Get(r.ctx, r.key, next, min(pieceBytes, r.size-next)); r.err == nil && next == 0 {
				r.err = refuseEncrypted(r.key, r.piece)
			}
			if r.err != nil {
				r.piece = nil
				return n, r.err
			}
		}
		n += copy(p[n:], r.piece[next-r.at:])
	}
	return n, nil
}
