package server

import (
	"context"
	"errors"
	"os"
	"sync"
	"time"
)

// disconnectWatch notices that a client disconnects while its handler waits, as net/http does. It
// reads one byte ahead. If the read fails, it ends the context of the connection, and
// with it the wait.
//
// Most handlers do not wait, and a goroutine for each request would double the cost of a
// small one. So the watch starts only when the handler asks the context for its Done
// channel.
type disconnectWatch struct {
	c *conn

	mu struct {
		sync.Mutex

		serving  bool          // A handler runs.
		arriving bool          // The handler still reads its request, and would see the disconnect itself.
		wanted   bool          // The handler has asked for Done.
		done     chan struct{} // Closed when the goroutine ends; nil if there is none.
	}

	// These belong to the goroutine while it runs, and otherwise to the connection.
	ahead    byte
	gotAhead bool
	err      error
}

// callContext is the context that handlers get. It lasts as long as the connection, not
// only for one request.
type callContext struct {
	context.Context
	watch *disconnectWatch
}

// Done starts the watch and returns a channel that is closed when the client disconnects
// or the broker stops.
func (x callContext) Done() <-chan struct{} {
	x.watch.begin()
	return x.Context.Done()
}

// arm allows the watch to start, but not before a request that is still arriving is
// complete. The connection calls it before it calls a handler.
func (w *disconnectWatch) arm(arriving bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.serving, w.mu.arriving, w.mu.wanted = true, arriving, false
}

// begin is called when the handler asks for Done.
func (w *disconnectWatch) begin() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.wanted = true
	w.startLocked()
}

// onRequestComplete is called when the whole request has arrived.
func (w *disconnectWatch) onRequestComplete() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.arriving = false
	w.startLocked()
}

func (w *disconnectWatch) startLocked() {
	if !w.mu.serving || w.mu.arriving || !w.mu.wanted || w.mu.done != nil {
		return
	}
	done := make(chan struct{})
	w.mu.done = done
	go func() {
		defer close(done)
		w.flushAndWatch()
	}()
}

// flushAndWatch writes the responses that were held back, because this one may take long. Then it
// waits for a byte or for the end of the connection. It does not read if further requests
// are buffered already.
func (w *disconnectWatch) flushAndWatch() {
	if err := w.c.flush(); err != nil {
		w.cancelConn(err)
		return
	}
	if w.c.in.Buffered() > 0 || !w.clearDeadline() {
		return
	}
	var b [1]byte
	n, err := w.c.nc.Read(b[:])
	if n == 1 {
		w.ahead, w.gotAhead = b[0], true
		return
	}
	// disarm and Shutdown set a deadline to end this read. It does not mean that the
	// client left.
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		w.cancelConn(err)
	}
}

// clearDeadline removes the read deadline, because a handler may wait as long as it likes. It
// returns false if the handler has ended.
func (w *disconnectWatch) clearDeadline() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.serving {
		w.c.nc.SetReadDeadline(time.Time{}) //nolint:errcheck // A closed connection fails in the read itself.
	}
	return w.mu.serving
}

// cancelConn ends the connection's context.
func (w *disconnectWatch) cancelConn(err error) {
	w.err = err
	w.c.cancel(err)
}

// disarm stops the watch after the handler has returned. It returns the error that the
// watch found on the connection.
func (w *disconnectWatch) disarm() error {
	w.mu.Lock()
	w.mu.serving = false
	done := w.mu.done
	w.mu.done = nil
	if done != nil {
		// The next read of a request sets a new deadline.
		w.c.nc.SetReadDeadline(time.Unix(1, 0)) //nolint:errcheck // A closed connection has no read to end.
	}
	w.mu.Unlock()
	if done == nil {
		return nil
	}
	<-done
	return w.err
}
