package client

import (
	"context"
	"encoding/binary"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// DisconnectingDialer makes connections and can break them at the worst moment for a producer: after the
// broker has appended the records, and before the client gets the response.
type DisconnectingDialer struct {
	dial func(ctx context.Context, network, addr string) (net.Conn, error)
	ctx  context.Context //nolint:containedctx // The scenario's context, for clients that dial without one.
	Left atomic.Int32    // How many connections to break.
	Cuts atomic.Int32    // How many connections have been broken.
}

// NewDisconnectingDialer returns a dialer that breaks no connections at first. Set its field Left
// to the number of connections to break.
func NewDisconnectingDialer(t *scenario.T) *DisconnectingDialer {
	return &DisconnectingDialer{dial: t.DialContext, ctx: t.Context()}
}

// DialContext makes a connection.
func (c *DisconnectingDialer) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := c.dial(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return &disconnectingConn{Conn: conn, cutter: c}, nil
}

// Dial opens a connection. It implements the Dialer interface of golang.org/x/net/proxy, which
// sarama uses.
func (c *DisconnectingDialer) Dial(network, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(c.ctx, 10*time.Second)
	defer cancel()
	return c.DialContext(ctx, network, addr)
}

// disconnectingConn is a connection that simulates a lost Produce response. While
// DisconnectingDialer.Left is positive, it closes itself when the response to a Produce request
// arrives.
type disconnectingConn struct {
	net.Conn
	cutter *DisconnectingDialer

	mu      sync.Mutex
	doomed  bool
	request []byte // The first 6 bytes of the current request, up to its API key.
	rest    int    // The number of bytes of the current request that are not written yet.
}

// Write forwards b to the connection. If b belongs to a Produce request, Write marks the connection
// so that Read can break it. Write recognizes the request even if it is split across several writes.
func (c *disconnectingConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	for in := b; len(in) > 0; {
		if c.rest == 0 && len(c.request) == 6 {
			c.request = c.request[:0]
		}
		if missing := 6 - len(c.request); missing > 0 {
			n := min(missing, len(in))
			c.request = append(c.request, in[:n]...)
			in = in[n:]
			if len(c.request) < 6 {
				break
			}
			c.rest = int(binary.BigEndian.Uint32(c.request)) - 2
			c.doomed = c.doomed || int16(binary.BigEndian.Uint16(c.request[4:])) == kmsg.Produce.Int16()
		}
		n := min(c.rest, len(in))
		c.rest -= n
		in = in[n:]
	}
	c.mu.Unlock()
	return c.Conn.Write(b)
}

// Read reads from the connection. If a Produce request was sent and DisconnectingDialer.Left is
// positive, Read discards the response and closes the connection. It closes the connection only after
// the response arrives, to be sure that the broker has appended the records.
func (c *disconnectingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.mu.Lock()
	defer c.mu.Unlock()
	if n == 0 || !c.doomed || c.cutter.Left.Add(-1) < 0 {
		return n, err
	}
	c.doomed = false
	c.cutter.Cuts.Add(1)
	_ = c.Close()
	return 0, net.ErrClosed
}
