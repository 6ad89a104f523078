package server

import (
	"context"
	"errors"
	"os"
	"sync"
	"time"
)

// disconnectWatcher detects that a client disconnects while its handler is waiting. Like
// net/http, it reads one byte ahead. If the read fails, it cancels the connection's context,
// which ends the handler's wait.
//
// Most handlers do not wait, and starting a goroutine for each request would double the cost
// of a small request. So the watcher goroutine starts only when the handler calls ctx.Done, and
// at most once in watchInterval.
type disconnectWatcher struct {
	c *conn

	mu struct {
		sync.Mutex

		serving  bool          // True while a handler is running.
		arriving bool          // The handler is still reading the request and would notice a disconnect itself.
		wanted   bool          // The handler has called ctx.Done.
		done     chan struct{} // Closed when the watcher goroutine exits; nil if none was started.
		owes     bool          // Responses were buffered when the handler began. The watcher must send them at once.
		started  time.Time     // When the last watcher goroutine started.
		delayed  bool          // A timer will call startAfterDelay.
	}

	// While the watcher goroutine runs, only it may access the following fields. At other times, only
	// the connection's goroutine may access them.
	ahead    byte
	gotAhead bool
	err      error
}

// watchInterval is the longest time for which a disconnect stays unnoticed. A busy follower or consumer waits a
// thousand times a second, and a watcher for each wait would cost it a goroutine, a read and two wake-ups.
const watchInterval = 100 * time.Millisecond

// handlerContext is the context that handlers get. It lasts as long as the connection, not
// only for one request.
type handlerContext struct {
	context.Context
	watch *disconnectWatcher
}

// Done starts the disconnect watcher and returns a channel that is closed when the client
// disconnects or the broker shuts down.
func (x handlerContext) Done() <-chan struct{} {
	x.watch.startAfterRequestIsRead()
	return x.Context.Done()
}

// enable allows the disconnect watcher to start, and is called before each handler call. If
// arriving is true, the request is still being received, and the watcher does not start until
// the request is complete.
func (w *disconnectWatcher) enable(arriving bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.serving, w.mu.arriving, w.mu.wanted = true, arriving, false
	w.mu.owes = w.c.out.n > 0
}

// startAfterRequestIsRead starts the disconnect watcher, but not before the whole request has arrived. It
// runs when the handler calls ctx.Done.
func (w *disconnectWatcher) startAfterRequestIsRead() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.wanted = true
	w.startLocked()
}

// onRequestFullyRead is called when the whole request has arrived.
func (w *disconnectWatcher) onRequestFullyRead() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.arriving = false
	w.startLocked()
}

func (w *disconnectWatcher) startAfterDelay() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.delayed = false
	w.startLocked()
}

func (w *disconnectWatcher) startLocked() {
	if !w.mu.serving || w.mu.arriving || !w.mu.wanted || w.mu.done != nil {
		return
	}
	if w.mu.delayed && !w.mu.owes {
		return
	}
	if wait := watchInterval - time.Since(w.mu.started); wait > 0 && !w.mu.owes {
		w.mu.delayed = true
		time.AfterFunc(wait, w.startAfterDelay)
		return
	}
	done := make(chan struct{})
	w.mu.done, w.mu.started = done, time.Now()
	go func() {
		defer close(done)
		w.flushAndWatchSocket()
	}()
}

// flushAndWatchSocket sends the buffered responses, so that a slow request does not delay them. It then
// reads from the socket to detect a disconnect, unless the client has already sent more data.
func (w *disconnectWatcher) flushAndWatchSocket() {
	if err := w.c.flush(); err != nil {
		w.cancelConnContext(err)
		return
	}
	if !w.prepareRead() {
		return
	}
	var b [1]byte
	n, err := w.c.nc.Read(b[:])
	if n == 1 {
		w.ahead, w.gotAhead = b[0], true
		return
	}
	// A deadline error does not mean that the client disconnected. Both w.disable and Server.Shutdown
	// set a deadline to interrupt this read.
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		w.cancelConnContext(err)
	}
}

// prepareRead removes the connection's read deadline, because the watcher must keep reading for as long as the request
// handler runs. It returns false if the handler has already returned, or if the client has sent more data.
func (w *disconnectWatcher) prepareRead() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.mu.serving || w.c.in.Buffered() > 0 {
		return false
	}
	_ = w.c.nc.SetReadDeadline(time.Time{}) // A closed connection fails in the read itself.
	return true
}

// cancelConnContext ends the connection's context.
func (w *disconnectWatcher) cancelConnContext(err error) {
	w.err = err
	w.c.cancel(err)
}

// disable stops the disconnect watcher after the handler has returned. It returns the
// connection error that the watcher saw, if any.
func (w *disconnectWatcher) disable() error {
	w.mu.Lock()
	w.mu.serving = false
	done := w.mu.done
	w.mu.done = nil
	if done != nil {
		// Interrupt the watcher's read with a deadline in the past. Reading the next request
		// sets a new deadline.
		w.c.nc.SetReadDeadline(time.Unix(1, 0)) //nolint:errcheck // A closed connection has no read to end.
	}
	w.mu.Unlock()
	if done == nil {
		return nil
	}
	<-done
	return w.err
}
