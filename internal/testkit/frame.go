package testkit

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file does not use package protocol, so that the broker's framing is checked against an independent one.

// EncodeRequest returns a request with its size and header, in the version that req has. The client id is null unless
// an option sets it.
func EncodeRequest(req kmsg.Request, correlation int32, opts ...kmsg.RequestFormatterOpt) []byte {
	return kmsg.NewRequestFormatter(opts...).AppendRequest(nil, req, correlation)
}

// ReadFrame reads one message and returns it without its size prefix.
func ReadFrame(r io.Reader) ([]byte, error) {
	var size uint32
	if err := binary.Read(r, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	frame, err := io.ReadAll(io.LimitReader(r, int64(size)))
	if err == nil && len(frame) < int(size) {
		err = io.ErrUnexpectedEOF
	}
	return frame, err
}

// ReadResponse reads the response with the given correlation id into resp, which must have the version of the request.
// It returns the encoded response without its header, also if that cannot be decoded.
func ReadResponse(r io.Reader, correlation int32, resp kmsg.Response) (body []byte, err error) {
	frame, err := ReadFrame(r)
	if err != nil {
		return nil, fmt.Errorf("no response to %s: %w", kmsg.NameForKey(resp.Key()), err)
	}
	header := binary.BigEndian.AppendUint32(nil, uint32(correlation))
	if resp.IsFlexible() && resp.Key() != kmsg.ApiVersions.Int16() {
		header = append(header, 0) // No tagged fields.
	}
	body, ok := bytes.CutPrefix(frame, header)
	if !ok {
		return body, fmt.Errorf("the response %x does not begin with the header %x", frame, header)
	}
	return body, resp.ReadFrom(body)
}

// RoundTrip sends a request as EncodeRequest encodes it, and reads the response as ReadResponse does. Unlike a client,
// it never negotiates a version, retries or obeys a throttle time. body is nil if the broker has sent no response.
func RoundTrip(
	conn io.ReadWriter, req kmsg.Request, opts ...kmsg.RequestFormatterOpt,
) (resp kmsg.Response, body []byte, err error) {
	const correlation = 7
	resp = req.ResponseKind()
	if _, err = conn.Write(EncodeRequest(req, correlation, opts...)); err == nil {
		body, err = ReadResponse(conn, correlation, resp)
	}
	return resp, body, err
}
