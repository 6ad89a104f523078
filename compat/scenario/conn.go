package scenario

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxFrame is the maximum size of a response in bytes. Kafka's clients have the same limit.
const maxFrame = 100 << 20

// Conn is a low-level broker connection that sends exactly what the caller provides: requests
// of any version, pipelined requests, or raw bytes. It is not safe for concurrent use.
type Conn struct {
	net      net.Conn
	in       *bufio.Reader
	client   string
	next     int32               // The next correlation id.
	answered *apiVersionCoverage // May be nil.
	owner    *T                  // The scenario whose transcript has the requests. May be nil.
	last     *Exchange           // The most recent request in that transcript.
}

// PendingRequest is a request whose response has not been read.
type PendingRequest struct {
	Correlation int32
	Request     kmsg.Request

	exchange *Exchange
}

// ErrClosed says that the broker closed the connection.
var ErrClosed = errors.New("the broker closed the connection")

// DialFunc opens a connection, like the method DialContext of net.Dialer.
type DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

func dial(ctx context.Context, dialer DialFunc, addr, client string) (*Conn, error) {
	c, err := dialer(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	if deadline, ok := ctx.Deadline(); ok {
		if err := c.SetDeadline(deadline); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	return &Conn{net: c, in: bufio.NewReaderSize(c, 64<<10), client: client, next: 1}, nil
}

// Dial connects to a broker with the given client id. The deadline of ctx applies to the whole
// lifetime of the connection.
func Dial(ctx context.Context, addr, clientID string) (*Conn, error) {
	return dial(ctx, new(net.Dialer).DialContext, addr, clientID)
}

// Close closes the connection.
func (c *Conn) Close() error { return c.net.Close() }

// EncodeFrame encodes a request, with its length in front.
func (c *Conn) EncodeFrame(req kmsg.Request, correlation int32) []byte {
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID(c.client)).AppendRequest(nil, req, correlation)
}

// Send writes a request, encoded in the API version that req specifies. It does not read the
// response.
func (c *Conn) Send(req kmsg.Request) (PendingRequest, error) {
	p := PendingRequest{Correlation: c.next, Request: req}
	c.next++
	p.exchange = c.noteRequest(req)
	return p, c.write(c.EncodeFrame(req, p.Correlation))
}

// SendRaw writes b to the connection unchanged.
func (c *Conn) SendRaw(b []byte) error {
	c.noteRequest(b)
	return c.write(b)
}

func (c *Conn) write(b []byte) error {
	_, err := c.net.Write(b)
	return normalizeConnClosedError(err)
}

// ReadFrame reads one response and returns it without the length prefix: the correlation ID,
// the rest of the header, and the body.
func (c *Conn) ReadFrame() ([]byte, error) {
	b, err := c.readFrameOfMinSize(4)
	c.noteResponse(c.last, b, err)
	return b, err
}

func (c *Conn) readFrameOfMinSize(minBytes uint32) ([]byte, error) {
	var size [4]byte
	if _, err := io.ReadFull(c.in, size[:]); err != nil {
		return nil, normalizeConnClosedError(err)
	}
	n := binary.BigEndian.Uint32(size[:])
	if n < minBytes || n > maxFrame {
		return nil, fmt.Errorf("a response of %d bytes", n)
	}
	b := make([]byte, n)
	_, err := io.ReadFull(c.in, b)
	return b, normalizeConnClosedError(err)
}

// Receive reads the next response. It returns an error if the response does not belong to the
// pending request p.
func (c *Conn) Receive(p PendingRequest) (kmsg.Response, error) {
	resp, err := c.readResponse(p)
	c.noteResponse(p.exchange, resp, err)
	return resp, err
}

func (c *Conn) readResponse(p PendingRequest) (kmsg.Response, error) {
	b, err := c.readFrameOfMinSize(4)
	if err != nil {
		return nil, err
	}
	if got := int32(binary.BigEndian.Uint32(b)); got != p.Correlation {
		return nil, fmt.Errorf("the response has correlation id %d, the request %d", got, p.Correlation)
	}
	resp := p.Request.ResponseKind()
	resp.SetVersion(p.Request.GetVersion())
	err = c.decodeResponse(resp, b[4:])
	c.answered.recordResponse(resp.Key(), resp.GetVersion(), err)
	return resp, err
}

// decodeResponse decodes the part of a response that follows the correlation ID.
func (c *Conn) decodeResponse(resp kmsg.Response, body []byte) error {
	// The response header of ApiVersions never has tagged fields, because a client reads it
	// before it knows which versions the broker supports.
	if resp.IsFlexible() && resp.Key() != kmsg.ApiVersions.Int16() {
		if len(body) == 0 || body[0] != 0 {
			return fmt.Errorf("the response header has no empty tag section: % x", body[:min(len(body), 16)])
		}
		body = body[1:]
	}
	if err := resp.ReadFrom(body); err != nil {
		return fmt.Errorf("the response cannot be decoded as version %d: %w", resp.GetVersion(), err)
	}
	return checkNoTrailingBytes(resp, body)
}

// checkNoTrailingBytes returns an error if the response has bytes after its last field. The decoder ignores such
// bytes, so this function tries whether the last byte is needed. It cannot compare the length with that of the
// re-encoded response, because a broker may send tagged fields that have their default values.
func checkNoTrailingBytes(resp kmsg.Response, body []byte) error {
	shorter := resp.RequestKind().ResponseKind()
	shorter.SetVersion(resp.GetVersion())
	if len(body) > 0 && shorter.ReadFrom(body[:len(body)-1]) == nil {
		return fmt.Errorf("the response has bytes after the last field of version %d", resp.GetVersion())
	}
	return nil
}

// RoundTrip sends a request and reads its response.
func (c *Conn) RoundTrip(req kmsg.Request) (kmsg.Response, error) {
	p, err := c.Send(req)
	if err != nil {
		return nil, err
	}
	return c.Receive(p)
}

// WaitForClose waits until the broker closes the connection. It returns an error if the broker sends
// a response instead.
func (c *Conn) WaitForClose() error {
	b, err := c.ReadFrame()
	switch {
	case errors.Is(err, ErrClosed):
		return nil
	case err != nil:
		return err
	}
	return fmt.Errorf("the broker responded with %d bytes instead of closing the connection", len(b))
}

// normalizeConnClosedError returns ErrClosed for every error that means that the peer closed the
// connection.
func normalizeConnClosedError(err error) error {
	var timeout net.Error
	switch {
	case err == nil:
		return nil
	case errors.As(err, &timeout) && timeout.Timeout():
		return err
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.As(err, new(*net.OpError)):
		return ErrClosed
	}
	return err
}
