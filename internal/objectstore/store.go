// Package objectstore stores whole objects under keys: in a directory ([Dir]), or in memory with faults ([Mem]).
// [Open] chooses a store by a URL, such as the setting moldau.remote.url. S3 buckets and encryption need large
// libraries, so they are in plugin/s3 and in the subpackage encrypted, which the broker does not import.
//
// Callers may rely on two things: an object appears whole or not at all, and a finished Put shows in
// the next List and Get. There are no conditional writes, because some servers ignore them in silence.
//
// A call is one attempt. The caller repeats it.
package objectstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/moldau-broker/moldau/internal/objectstore/corruption"
	"github.com/moldau-broker/moldau/internal/retry"
)

// Store is a set of objects. Any goroutine may call it.
//
// A key is a path of parts that "/" separates. A part has only letters, digits and "-_.=+", and does
// not begin with a dot. No key may be a folder of another key.
type Store interface {
	// Put stores the first size bytes of body, at most 5 GiB, and replaces an object with the same key.
	// It may read body more than once. After an error the object may exist, or may still appear later.
	Put(ctx context.Context, key string, body io.ReaderAt, size int64) error

	// Get returns length bytes from offset on, or all bytes from offset on if length is [ToEnd]. It
	// returns exactly these bytes or an error: [ErrNotFound], or [ErrRange] if the object is shorter.
	// For ToEnd, more than [MaxToEndBytes] are a *[TooLargeError].
	// It cannot tell if the bytes are wrong, so each format has its own checksum.
	Get(ctx context.Context, key string, offset, length int64) ([]byte, error)

	// List returns the objects whose keys begin with prefix and are greater than after, ordered by the
	// bytes of their keys. It returns the first limit objects, or all if limit is 0. Use after and
	// limit only for keys of one folder, because some servers walk through folders in another order.
	List(ctx context.Context, prefix, after string, limit int) ([]Object, error)

	// Delete removes an object. A missing object is no error.
	Delete(ctx context.Context, key string) error
}

// Object is an entry of a listing.
type Object struct {
	Key      string
	Size     int64     // In bytes.
	Modified time.Time // By the store's clock.
}

// StallTimeout is how long a call to a remote store may send and receive nothing before it fails. The whole call
// has no limit, because a large object on a slow link needs minutes.
const StallTimeout = 30 * time.Second

// ErrStalled means that a call has made no progress for [StallTimeout].
var ErrStalled = fmt.Errorf("no progress for %v", StallTimeout)

// MaxKeyBytes is the length of the longest key. It is the limit of S3.
const MaxKeyBytes = 1024

// ToEnd is the length with which [Store.Get] reads the rest of an object.
const ToEnd = -1

// These errors are answers of the store that a repeated call does not change. Test with [errors.Is].
var (
	// ErrNotFound means that the store works and has no such object. A missing bucket or directory is
	// another error, because it is an outage.
	ErrNotFound = errors.New("no such object")
	// ErrRange means that the object ends before the requested range does.
	ErrRange = errors.New("the object is shorter than expected")
)

// ErrDenied means that the store refuses the credentials or that they lack a right.
var ErrDenied = errors.New("access denied")

// ErrCorrupt means that an object does not have the bytes that were stored, or that they have changed on their way.
var ErrCorrupt = corruption.Err

// IsFinal reports whether another try of a call cannot help.
func IsFinal(err error) bool {
	return slices.ContainsFunc([]error{ErrNotFound, ErrRange, ErrDenied, ErrForeign, ErrReadOnly, ErrUndone, ErrKey}, func(final error) bool { return errors.Is(err, final) })
}

// Retries returns the policy that makes a call to a store at most tries times.
func Retries(tries int) retry.Policy {
	return retry.Policy{Pause: retry.Doubling(100*time.Millisecond, 10*time.Second), Tries: tries, IsFinal: IsFinal}
}

// PutBytes stores data under key.
func PutBytes(ctx context.Context, s Store, key string, data []byte) error {
	return s.Put(ctx, key, bytes.NewReader(data), int64(len(data)))
}

// backendOf returns the store that has the bytes of s. A store that only transforms them has a method Unwrap.
func backendOf(s Store) Store {
	if wrapper, ok := s.(interface{ Unwrap() Store }); ok {
		return wrapper.Unwrap()
	}
	return s
}

// CloseIdle closes the idle connections of a store, if it has any. The store stays usable.
func CloseIdle(s Store) {
	if remote, ok := backendOf(s).(interface{ CloseIdleConnections() }); ok {
		remote.CloseIdleConnections()
	}
}

// Printable replaces the characters of a store's text that could end a line of the log or control a terminal.
func Printable(text string) string {
	return strings.Map(func(c rune) rune {
		if !unicode.IsPrint(c) {
			return ' '
		}
		return c
	}, text)
}
