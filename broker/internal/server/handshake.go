package server

import (
	"cmp"
	"context"
	"errors"
	"net"
	"runtime"
	"time"
)

var errHandshakeTimeout = errors.New("the TLS handshake timed out, because the client is slow or too many clients connect at once")

// handshakeLimiter limits how many TLS handshakes use the CPU at the same time. Go's scheduler has
// no priorities, so a request would otherwise wait behind the signatures for all new connections.
// Any goroutine may use it.
type handshakeLimiter struct {
	// slots is a semaphore that keeps half of the CPU cores free for other work.
	slots chan struct{}
	// entry lets only one unanswered handshake at a time wait for a slot. So a handshake that the
	// server has already answered finishes soon. With a single queue, it would wait behind all new
	// handshakes again, and under overload all of them would time out.
	entry chan struct{}
}

func newHandshakeLimiter() handshakeLimiter {
	return handshakeLimiter{slots: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2)), entry: make(chan struct{}, 1)}
}

// handshakeSlot is one handshake's use of the limiter. The handshake releases its slot during every
// read and write, so a slow or silent client never holds one. Only the connection's goroutine may
// use it.
type handshakeSlot struct {
	limiter  handshakeLimiter
	ctx      context.Context // Ends when the handshake times out.
	onAnswer func()          // Called before the first write.
	held     bool
	answered bool // The server has written to the client.
}

func (h *handshakeSlot) read(socket net.Conn, p []byte) (int, error) {
	return h.callWithoutSlot(socket.Read, p)
}

func (h *handshakeSlot) write(socket net.Conn, p []byte) (int, error) {
	if !h.answered {
		h.answered = true
		h.onAnswer()
	}
	return h.callWithoutSlot(socket.Write, p)
}

// callWithoutSlot releases the slot, reads or writes p, and then waits for a slot.
func (h *handshakeSlot) callWithoutSlot(transfer func([]byte) (int, error), p []byte) (int, error) {
	h.release()
	n, err := transfer(p)
	if err != nil {
		return n, err
	}
	return n, h.acquire()
}

func (h *handshakeSlot) acquire() error {
	if !h.answered {
		if err := h.await(h.limiter.entry); err != nil {
			return err
		}
		defer func() { <-h.limiter.entry }()
	}
	err := h.await(h.limiter.slots)
	h.held = err == nil
	return err
}

func (h *handshakeSlot) await(semaphore chan<- struct{}) error {
	select {
	case semaphore <- struct{}{}:
		return nil
	case <-h.ctx.Done():
		return context.Cause(h.ctx)
	}
}

func (h *handshakeSlot) release() {
	if h.held {
		h.held = false
		<-h.limiter.slots
	}
}

// upgradeToTLS runs the TLS handshake of the listener, if it has one.
func (c *conn) upgradeToTLS(ctx context.Context) error {
	if c.listener.Upgrade == nil {
		return nil
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timeout := c.server.cfg.UpgradeTimeout
	timer := time.AfterFunc(timeout, func() { cancel(errHandshakeTimeout) })
	defer timer.Stop()
	// The first answer restarts the timer, because the wait for a slot may have used most of the time.
	slot := &handshakeSlot{limiter: c.server.handshakes, ctx: ctx, onAnswer: func() { timer.Reset(timeout) }}
	defer slot.release()
	c.tlsSocket = &tlsSocket{Conn: c.raw, server: c.server, handshake: slot}
	nc, principal, err := c.listener.Upgrade(ctx, c.tlsSocket)
	c.tlsSocket.handshake = nil
	switch {
	case err != nil && c.server.isDraining():
		return errShutdown
	case err != nil:
		return &clientCausedError{"handshake", cmp.Or(context.Cause(ctx), err)}
	}
	c.setNetConn(nc)
	if !c.listener.usesSASL() {
		c.info.Principal = principal
	}
	return nil
}
