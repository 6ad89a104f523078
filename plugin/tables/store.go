package tables

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/plugin/tables/keeper"
	"github.com/moldau-broker/moldau/protocol/config"
)

const (
	// storeSilence is how long the object store may leave all requests unanswered before the status reports that. It is below
	// commandTimeout, so that a command which times out can name the store as the cause.
	storeSilence = 5 * time.Second
	// largeUpload is a size in bytes. From this size on, an upload's progress shows that the store is alive, because its response comes late.
	largeUpload = 1 << 20
)

// watchedStore wraps the object store, to notice when it accepts requests but does not answer them. A job gets an error
// only after minutes of timeouts and retries, and until then the table would look healthy. It is safe for concurrent use.
type watchedStore struct {
	store objectstore.Store
	place string

	mu struct {
		sync.Mutex

		pending int
		// silentSince is when the current wait for a response began: at the store's last response, or at the first request after
		// an idle time. A response resets it to zero if no other request is pending.
		silentSince time.Time
	}
}

// stall returns an error if requests are pending and the object store has answered none for storeSilence. since is when the silence began.
func (w *watchedStore) stall() (since time.Time, _ error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	since = w.mu.silentSince
	if w.mu.pending == 0 || time.Since(since) < storeSilence {
		return since, nil
	}
	return since, keeper.Blame(keeper.CauseStore, fmt.Errorf("the store %s has not responded for %v; check the bucket or directory of %s, and the network to it",
		w.place, time.Since(since).Round(time.Second), config.TablesURL))
}

func (w *watchedStore) watch(call func() error) error {
	w.mu.Lock()
	if w.mu.pending++; w.mu.silentSince.IsZero() {
		w.mu.silentSince = time.Now()
	}
	w.mu.Unlock()

	began := time.Now()
	err := call()

	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.pending--
	switch isTimeout := err != nil && time.Since(began) >= storeSilence || errors.Is(err, context.DeadlineExceeded); {
	case isTimeout: // A timeout is no response, so the store still counts as silent.
	case w.mu.pending == 0:
		w.mu.silentSince = time.Time{}
	case !errors.Is(err, context.Canceled):
		w.mu.silentSince = time.Now()
	}
	return err
}

// Put implements objectstore.Store.
func (w *watchedStore) Put(ctx context.Context, key string, body io.ReaderAt, size int64) error {
	if size >= largeUpload {
		body = watchedBody{body, w}
	}
	return w.watch(func() error { return w.store.Put(ctx, key, body, size) })
}

// Get implements objectstore.Store.
func (w *watchedStore) Get(ctx context.Context, key string, offset, length int64) (data []byte, err error) {
	err = w.watch(func() error {
		data, err = w.store.Get(ctx, key, offset, length)
		return err
	})
	return data, err
}

// List implements objectstore.Store.
func (w *watchedStore) List(ctx context.Context, prefix, after string, limit int) (objects []objectstore.Object, err error) {
	err = w.watch(func() error {
		objects, err = w.store.List(ctx, prefix, after, limit)
		return err
	})
	return objects, err
}

// Delete implements objectstore.Store.
func (w *watchedStore) Delete(ctx context.Context, key string) error {
	return w.watch(func() error { return w.store.Delete(ctx, key) })
}

type watchedBody struct {
	body  io.ReaderAt
	store *watchedStore
}

func (b watchedBody) ReadAt(p []byte, offset int64) (int, error) {
	b.store.mu.Lock()
	// Count this only while a call is pending, because an HTTP client may go on reading the body after its call has failed.
	if b.store.mu.pending > 0 {
		b.store.mu.silentSince = time.Now()
	}
	b.store.mu.Unlock()
	return b.body.ReadAt(p, offset)
}
