package server

import (
	"cmp"
	"context"
	"errors"
	"io"
	"runtime"
	"time"
)

// maxHandshakeWait is how long a new TLS handshake may wait for permission to use the CPU. After
// this time, Kafka's clients have given up (socket.connection.setup.timeout.max.ms).
const maxHandshakeWait = 30 * time.Second

var (
	errHandshakeTimeout  = errors.New("the client did not finish its TLS handshake in time")
	errHandshakeOverload = errors.New("the TLS handshake waited too long for the CPU, because too many clients connect at once; max.connection.creation.rate can slow them down")
)

// tlsHandshakeLimiter limits how many TLS handshakes use the CPU at the same time. Handshakes compute
// expensive signatures, and Go's scheduler has no priorities. Without a limit, a burst of new
// connections would delay the requests of connected clients. Any goroutine may use the limiter.
type tlsHandshakeLimiter struct {
	// slots is a semaphore that keeps half of the CPU cores free for other work.
	slots chan struct{}
	// entry is a semaphore that lets only one new handshake at a time wait for a CPU slot. This
	// favours handshakes in progress, which need a slot again after every read and write. Without
	// entry, they would queue behind all new handshakes, and under overload all clients would time
	// out.
	entry chan struct{}
}

func newTLSHandshakeLimiter() tlsHandshakeLimiter {
	return tlsHandshakeLimiter{slots: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2)), entry: make(chan struct{}, 1)}
}

// tlsHandshakePermit tracks whether one TLS handshake holds a CPU slot of the tlsHandshakeLimiter.
// The handshake releases its slot during every read and write, so a slow or silent client cannot
// block other handshakes. Only the connection's goroutine may use the permit.
type tlsHandshakePermit struct {
	limiter  tlsHandshakeLimiter
	ctx      context.Context
	charge   func(bytes int) // Accounts for the memory of the handshake.
	timer    *time.Timer     // Cancels ctx. It runs only during reads and writes.
	timeLeft time.Duration   // How much longer the server waits for the client.
	held     bool
	entered  bool // The handshake has passed limiter.entry.
}

// doIOWithoutPermit runs a network read or write. It releases the handshake semaphore first, so that
// another handshake can use the CPU, and acquires it again if the call succeeds.
func (h *tlsHandshakePermit) doIOWithoutPermit(transfer func([]byte) (int, error), p []byte) (int, error) {
	h.release()
	began := time.Now()
	h.timer.Reset(h.timeLeft)
	n, err := transfer(p)
	h.timer.Stop()
	h.timeLeft -= time.Since(began)
	h.charge(2 * n) // Package tls keeps a message both as records and decoded.
	if err != nil {
		return n, err
	}
	if err := h.acquire(); err != nil {
		return 0, err
	}
	return n, nil
}

func (h *tlsHandshakePermit) acquire() error {
	if !h.entered {
		h.entered = true
		ctx, cancel := context.WithTimeoutCause(h.ctx, maxHandshakeWait, errHandshakeOverload)
		defer cancel()
		if err := acquireSemaphore(ctx, h.limiter.entry); err != nil {
			return err
		}
		defer func() { <-h.limiter.entry }()
	}
	err := acquireSemaphore(h.ctx, h.limiter.slots)
	h.held = err == nil
	return err
}

func acquireSemaphore(ctx context.Context, semaphore chan<- struct{}) error {
	select {
	case semaphore <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (h *tlsHandshakePermit) release() {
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
	slot := &tlsHandshakePermit{limiter: c.server.handshakes, ctx: ctx, charge: c.chargePreAuth, timer: timer, timeLeft: timeout}
	slot.entered = c.listener.InterBroker // Other brokers must not wait behind the handshakes of clients.
	defer slot.release()
	c.tlsSocket = &bufferedTLSTransport{Conn: c.raw, server: c.server, handshake: slot}
	nc, principal, err := c.listener.Upgrade(ctx, c.tlsSocket)
	c.tlsSocket.handshake = nil
	switch {
	case err != nil && c.server.isDraining():
		return errShutdown
	case errors.Is(err, io.EOF) && !c.tlsSocket.greeted:
		return err // The controller, or a load balancer, has only checked that the port is open.
	case err != nil:
		return &clientCausedError{"handshake", cmp.Or(context.Cause(ctx), err)}
	}
	c.setNetConn(nc)
	if !c.listener.usesSASL() {
		c.info.Principal = principal
	}
	return nil
}
