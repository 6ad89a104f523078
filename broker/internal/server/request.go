package server

import (
	"errors"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/protocol"
)

// streamBytes is the size from which a Produce request is handled while it arrives.
const streamBytes = 256 << 10

// headerBytes is the maximum size of a request header without tagged fields, which no
// client sends there.
const headerBytes = 34 << 10

// receive reads the next request into c.call. Of a large Produce it reads only the
// header, and the handler reads the rest. It returns the size of the request.
func (c *conn) receive() (size int, err error) {
	c.call = api.Call{}
	key, err := c.in.Begin(c.server.cfg.Limits, c.info.Authenticated)
	if err != nil {
		if _, ok := errors.AsType[*protocol.SizeError](err); ok {
			return 0, &peerError{"size", err}
		}
		return 0, err
	}
	size = c.in.Left()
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
		return 0, &peerError{"header", err}
	}
	c.call = api.Call{
		Key: h.Key, Version: h.Version, Correlation: h.Correlation, ClientID: c.intern(h.ClientID),
		Conn: &c.info, Received: time.Now(), Reserve: c.room, AllowLater: true,
	}
	if streams {
		c.in.Skip(len(frame) - len(body))
		c.call.Stream = requestStream{c}
	} else {
		c.in.Skip(size)
		c.call.Body = body
	}
	return size, nil
}

// requestStream is the api.Call.Stream of a request that still arrives. It tells the watch
// when the request is complete.
type requestStream struct{ c *conn }

func (a requestStream) Peek(n int) ([]byte, error) { return a.c.in.Peek(n) }
func (a requestStream) Left() int                  { return a.c.in.Left() }
func (a requestStream) Skip(n int) {
	if a.c.in.Skip(n); a.c.in.Left() == 0 {
		a.c.watch.onRequestComplete()
	}
}

// intern returns the client id as a string. It allocates only if the id has changed.
func (c *conn) intern(id []byte) *string {
	if id == nil {
		return nil
	}
	if c.clientID == nil || *c.clientID != string(id) {
		s := string(id)
		c.clientID = &s
	}
	return c.clientID
}

// idleReader reads from the connection. Before a read that may block, it writes the
// responses that were held back. It fails if the client sends nothing for IdleTimeout.
type idleReader struct{ c *conn }

func (r idleReader) Read(p []byte) (int, error) {
	c := r.c
	if err := c.flush(); err != nil {
		return 0, err
	}
	for began := time.Now(); ; {
		deadline := c.readDeadline(began)
		if err := c.nc.SetReadDeadline(deadline); err != nil {
			return 0, err
		}
		// Shutdown closes draining before it sets a deadline in the past, so this read
		// sees one of the two.
		if c.server.isDraining() {
			return 0, errShutdown
		}
		n, err := c.nc.Read(p)
		if n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
		if c.reserved > 0 && c.server.frames.contended() {
			return 0, &peerError{"budget", errStalled}
		}
		if idle := c.server.cfg.IdleTimeout; idle > 0 && time.Since(began) >= idle {
			if len(c.pending) == 0 {
				return 0, err
			}
			// The client has spent some of this time waiting for the broker.
			c.countPending()
			began = time.Now()
		}
	}
}

// errStalled ends a connection whose large request has stopped arriving while other
// requests wait for its memory.
var errStalled = errors.New("a large request stopped arriving while others wait for memory (queued.max.request.bytes)")

// readDeadline returns when the current read ends. It is earlier within a large request,
// because others may need the memory that it holds.
func (c *conn) readDeadline(began time.Time) time.Time {
	var deadline time.Time
	if idle := c.server.cfg.IdleTimeout; idle > 0 {
		deadline = began.Add(idle)
	}
	if look := time.Now().Add(c.server.cfg.QueuedWait); c.reserved > 0 && (deadline.IsZero() || look.Before(deadline)) {
		deadline = look
	}
	return deadline
}

// freeDecodeBytes is the size of a request up to which its decoded form does not count,
// because a connection itself takes as much memory.
const freeDecodeBytes = 64 << 10 / protocol.DecodeFactor

// smallDecodeBytes is how much memory one request may take from the budget for small
// requests. It is enough for requests of up to 11 KiB, which nearly all requests except
// Produce are.
const smallDecodeBytes = 1 << 20

// reservedMemory is the memory that a request has taken from a budget.
type reservedMemory struct {
	of    *budget
	bytes int64
}

// giveBack returns the memory after the request.
func (h *reservedMemory) giveBack() {
	if h.bytes > 0 {
		h.of.releaseGarbage(h.bytes)
		h.bytes = 0
	}
}

// decodingFor picks the budget for n more bytes of the request.
func (c *conn) decodingFor(n int64) *reservedMemory {
	if c.made.bytes == 0 && c.small.bytes+n <= smallDecodeBytes {
		c.small.of = c.server.small
		return &c.small
	}
	c.made.of = c.server.decoding
	return &c.made
}

// reserveDecoding takes the memory that decoding a request of this size may need. The
// handler returns what it did not need by Call.Retain.
func (c *conn) reserveDecoding(size int) error {
	h := c.decodingFor(int64(size) * protocol.DecodeFactor)
	n, err := h.of.acquire(c.ctx, int64(size)*protocol.DecodeFactor)
	if err != nil {
		return c.noBudget(err)
	}
	h.bytes += n
	c.call.Retain = func(used int64) {
		if used < n {
			h.of.release(n - used)
			h.bytes -= n - used
			n = used
		}
	}
	return nil
}

// reserve is called before the reader takes a large buffer (n > 0) and after it has given
// one back (n < 0). It grants n bytes or nothing, so that the reader gives back as much
// as it took.
func (c *conn) reserve(n int) error {
	if n < 0 {
		c.reserved += n
		c.server.frames.releaseGarbage(int64(-n))
		return nil
	}
	if int64(c.reserved+n) > c.server.frames.total {
		return c.noBudget(errNoBudget) // The request would wait for memory that it holds itself.
	}
	if _, err := c.server.frames.acquire(c.ctx, int64(n)); err != nil {
		return c.noBudget(err)
	}
	c.reserved += n
	return nil
}

// makeRoom is api.Call.Reserve: it takes memory for a large response.
func (c *conn) makeRoom(bytes int64) error {
	h := c.decodingFor(bytes)
	if h.bytes+bytes > h.of.total {
		return c.noBudget(errNoBudget) // The request would wait for memory that it holds itself.
	}
	n, err := h.of.acquire(c.ctx, bytes)
	if err != nil {
		return c.noBudget(err)
	}
	h.bytes += n
	return nil
}

// noBudget turns errNoBudget into an error that ends the connection with a warning.
func (c *conn) noBudget(err error) error {
	if errors.Is(err, errNoBudget) {
		return &peerError{"budget", err}
	}
	return err
}
