package server

import (
	"errors"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/protocol"
)

// streamBytes is the size threshold for streaming a Produce request to the handler while it is
// still being received.
const streamBytes = 256 << 10

// headerBytes is the maximum size of a request header. It leaves no room for tagged fields,
// because no client sends them in the header.
const headerBytes = 34 << 10

// readRequest reads the next request into c.call and returns its size. For a large Produce request
// it reads only the header, and the handler reads the rest.
func (c *conn) readRequest() (size int, err error) {
	c.call = rpc.Request{}
	key, err := c.in.NextFrame(c.server.cfg.Limits, c.info.Authenticated)
	if err != nil {
		if _, ok := errors.AsType[*protocol.FrameSizeError](err); ok {
			return 0, &clientCausedError{"size", err}
		}
		return 0, err
	}
	size = c.in.RemainingFrameBytes()
	c.server.cfg.Metrics.RequestBytes.Add(float64(4 + size))
	streams := key == int16(kmsg.Produce) && size >= streamBytes
	first := size
	if streams {
		first = headerBytes
	}
	frame, err := c.in.Peek(first)
	if err != nil {
		return 0, err
	}
	h, body, err := protocol.ReadRequestHeader(frame)
	if err != nil {
		return 0, &clientCausedError{"header", err}
	}
	c.call = rpc.Request{
		Key: h.Key, Version: h.Version, Correlation: h.Correlation, ClientID: c.internClientID(h.ClientID),
		Conn: &c.info, Received: time.Now(), Reserve: c.room, AllowLater: true,
	}
	c.info.ClientID = c.call.ClientIDOrEmpty()
	if streams {
		c.in.DiscardPeekedBytes(len(frame) - len(body))
		c.call.Stream = requestStream{c}
	} else {
		c.in.DiscardPeekedBytes(size)
		c.call.Body = body
	}
	return size, nil
}

// requestStream lets a handler read a request that is still being received (rpc.Request.Stream). When
// the whole request has been read, it notifies the disconnectWatcher, which may then read from the
// connection.
type requestStream struct{ c *conn }

func (a requestStream) Peek(n int) ([]byte, error) { return a.c.in.Peek(n) }
func (a requestStream) RemainingFrameBytes() int   { return a.c.in.RemainingFrameBytes() }
func (a requestStream) DiscardPeekedBytes(n int) {
	if a.c.in.DiscardPeekedBytes(n); a.c.in.RemainingFrameBytes() == 0 {
		a.c.watch.onRequestFullyRead()
	}
}

// internClientID returns the client id as a string. It allocates only if the id has changed.
func (c *conn) internClientID(id []byte) *string {
	if id == nil {
		return nil
	}
	if c.clientID == nil || *c.clientID != string(id) {
		s := string(id)
		c.clientID = &s
	}
	return c.clientID
}

// idleTimeoutReader reads from the connection, and fails if the client sends nothing for IdleTimeout.
// Before a read that may block, it flushes the buffered responses.
type idleTimeoutReader struct{ c *conn }

func (r idleTimeoutReader) Read(p []byte) (int, error) {
	c := r.c
	if err := c.flush(); err != nil {
		return 0, err
	}
	c.chargeReadBuffer(c.in.Buffered() + cap(p))
	if s := c.tlsSocket; s != nil {
		s.expectedIn = c.in.RemainingFrameBytes() - c.in.Buffered()
		defer func() { s.expectedIn = 0 }() // The disconnect watcher must wait without a buffer.
	}
	for began := time.Now(); ; {
		deadline := c.readDeadline(began)
		if err := c.nc.SetReadDeadline(deadline); err != nil {
			return 0, err
		}
		// Check for a shutdown after setting the deadline. Server.Shutdown first marks the server as
		// draining and then interrupts all reads. So either this check sees the shutdown, or the Read
		// below is interrupted.
		if c.server.isDraining() {
			return 0, errShutdown
		}
		n, err := c.nc.Read(p)
		if n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
		if c.holdsReadMemory() && c.server.frames.hasWaiters() {
			return 0, &clientCausedError{"budget", errStalled}
		}
		if idle := c.server.cfg.IdleTimeout; idle > 0 && time.Since(began) >= idle {
			if len(c.pending) == 0 {
				return 0, err
			}
			// The client was waiting for responses from the broker, so the connection was not idle.
			// Restart the idle timeout.
			c.countPendingResponses()
			began = time.Now()
		}
	}
}

// errStalled is the reason for closing a connection whose client stalls in the middle of a
// large request while other requests are waiting for memory.
var errStalled = errors.New("a large request stopped arriving while others wait for memory (queued.max.request.bytes)")

// readDeadline returns the deadline for the current read. The deadline is earlier in the
// middle of a large request, because other requests may need the memory that this request
// holds.
func (c *conn) readDeadline(began time.Time) time.Time {
	var deadline time.Time
	if idle := c.server.cfg.IdleTimeout; idle > 0 {
		deadline = began.Add(idle)
	}
	if nextPoll := time.Now().Add(c.server.cfg.QueuedWait); c.holdsReadMemory() && (deadline.IsZero() || nextPoll.Before(deadline)) {
		deadline = nextPoll
	}
	return deadline
}
