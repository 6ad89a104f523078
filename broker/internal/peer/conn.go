package peer

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol"
)

// conn is one open connection. It is not safe for concurrent use, and must be discarded after
// an error.
type conn struct {
	stream      net.Conn
	clientID    []byte
	maxResponse int
	correlation int32
	traffic     *TrafficCounters
	versions    supportedAPIVersions
	reuse       bool                                       // Options.ReuseMemory.
	kept        []byte                                     // The last response's buffer, kept if reuse is true.
	buffer      func(context.Context, int) ([]byte, error) // Options.Buffer.
	// replaceAt is the time to replace this connection with a newly authenticated one, shortly before
	// its SASL session expires. Zero means never.
	replaceAt time.Time
}

// roundTrip sends a request with the given API version and reads the response. It also reports
// whether the whole request was written.
func (c *conn) roundTrip(ctx context.Context, req kmsg.Request, version int16) (resp kmsg.Response, sent bool, err error) {
	lift := interruptConnOnCancel(ctx, c.stream)
	defer func() {
		if ended := lift(); ended && err == nil {
			err = context.Cause(ctx) // Cancellation set an expired deadline, so the connection is unusable.
		} else if ended {
			err = fmt.Errorf("%w (%w)", context.Cause(ctx), err)
		}
	}()
	c.correlation++
	frame, err := c.encodeRequestFrame(req, version)
	if err != nil {
		return nil, false, err
	}
	written, err := c.stream.Write(frame)
	if err != nil {
		return nil, false, err
	}
	c.traffic.Requests.Add(1)
	c.traffic.RequestBytes.Add(int64(written))
	in, err := c.readResponseFrame(ctx)
	if err != nil {
		return nil, true, err
	}
	c.traffic.Responses.Add(1)
	c.traffic.ResponseBytes.Add(int64(4 + len(in)))
	correlation, body, err := protocol.ReadResponseHeader(in, req.Key(), version)
	if err != nil {
		return nil, true, err
	}
	if correlation != c.correlation {
		return nil, true, fmt.Errorf("the response has the correlation id %d, the request had %d", correlation, c.correlation)
	}
	resp, err = decodeResponse(req, version, body)
	return resp, true, err
}

// encodeRequestFrame encodes a request with its size prefix and header.
func (c *conn) encodeRequestFrame(req kmsg.Request, version int16) ([]byte, error) {
	asked := req.GetVersion()
	defer req.SetVersion(asked)
	req.SetVersion(version)
	out := protocol.AppendRequestHeader(make([]byte, 4, 512), protocol.RequestHeader{
		Key: req.Key(), Version: version, Correlation: c.correlation, ClientID: c.clientID,
	})
	if out = req.AppendTo(out); out == nil {
		return nil, fmt.Errorf("the %s request has a string that is too long to encode", kmsg.NameForKey(req.Key()))
	}
	binary.BigEndian.PutUint32(out, uint32(len(out)-4))
	return out, nil
}

// readResponseFrame reads one response frame. It allocates memory as the bytes arrive, instead of trusting
// the size that the node announces.
func (c *conn) readResponseFrame(ctx context.Context) ([]byte, error) {
	var head [4]byte
	if _, err := io.ReadFull(c.stream, head[:]); err != nil {
		return nil, err
	}
	size := int64(int32(binary.BigEndian.Uint32(head[:])))
	if size < 4 || size > int64(c.maxResponse) {
		return nil, fmt.Errorf("a response of %d bytes, which is not between 4 and %d: does this port speak Kafka's protocol?", size, c.maxResponse)
	}
	const first = 64 << 10
	in := c.kept[:0]
	if c.buffer != nil {
		provided, err := c.buffer(ctx, int(size))
		if err != nil {
			return nil, err
		}
		in = provided[:0]
	}
	for left := int(size); left > 0; left = int(size) - len(in) {
		in = slices.Grow(in, min(left, max(first, len(in))))
		n, err := io.ReadFull(c.stream, in[len(in):min(cap(in), int(size))])
		if in = in[:len(in)+n]; err != nil {
			return nil, fmt.Errorf("after %d of %d bytes: %w", len(in), size, err)
		}
	}
	if c.reuse {
		c.kept = in
	}
	return in, nil
}

// decodeResponse decodes a response body. The returned response may share memory with body.
func decodeResponse(req kmsg.Request, version int16, body []byte) (resp kmsg.Response, err error) {
	key := req.Key()
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("malformed %s response, version %d: %v", kmsg.NameForKey(key), version, r)
		}
	}()
	unsupported := binary.BigEndian.AppendUint16(nil, uint16(kerr.UnsupportedVersion.Code))
	if key == int16(kmsg.ApiVersions) && bytes.HasPrefix(body, unsupported) {
		version = 0 // An UNSUPPORTED_VERSION response always uses version 0 (KIP-511).
	}
	resp = req.ResponseKind()
	resp.SetVersion(version)
	if err := resp.ReadFrom(body); err != nil {
		return nil, fmt.Errorf("malformed %s response, version %d: %w", kmsg.NameForKey(key), version, err)
	}
	return resp, nil
}
