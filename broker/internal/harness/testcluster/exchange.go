package testcluster

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/broker/internal/server"
	"github.com/moldau-broker/moldau/protocol"
)

// requestInterceptor passes requests through the hooks of a cluster to the broker's handler.
type requestInterceptor struct {
	next  server.Handler
	hooks *hookRegistry
	node  int
}

// Serve implements server.Handler. It fails the test on a panic, because the server recovers
// from panics and the test might otherwise pass.
func (h *requestInterceptor) Serve(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
	defer func() {
		if r := recover(); r != nil {
			h.hooks.defect("panic under a %s request: %v\n%s", kmsg.NameForKey(call.Key), r, debug.Stack())
			panic(r)
		}
	}()
	if call.Key == int16(kmsg.Fetch) {
		h.hooks.consumers.add(call)
	}
	list := h.hooks.forAPIKey(call.Key)
	if len(list) == 0 {
		return h.next.Serve(ctx, call)
	}
	call.AllowLater = false // No deferred response: hooks must see it.
	call, err := readRequestBody(call)
	if err != nil {
		return rpc.Response{}, err
	}
	body, err := decodeRequest(call)
	if err != nil { // The broker answers malformed requests itself.
		return h.next.Serve(ctx, call)
	}
	x := &interceptedCall{next: h.next, call: call, list: list}
	x.req = Request{Body: body, ClientID: call.ClientIDOrEmpty(), Peer: call.Conn.Peer, Node: h.node, x: x}
	if refusal := x.disableFetchSession(); refusal != nil {
		return x.buildEncodedResponse(refusal), nil
	}
	return x.runHooksAndRecord(ctx)
}

// contextUntilShutdown returns a context that is also canceled when the broker starts shutting down,
// so that shutdown does not wait for hooks.
func contextUntilShutdown(ctx context.Context, draining <-chan struct{}) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		select {
		case <-draining:
			cancel()
		case <-done:
		}
	}()
	return ctx, func() { close(done); cancel() }
}

// interceptedCall holds the state of one client request while test hooks process it. Only the
// goroutine that serves the client's connection uses it.
type interceptedCall struct {
	next server.Handler
	call *rpc.Request
	list []*Hook
	req  Request
	// passed is the result of Request.Serve, if the Handler has called it.
	passed *responseOrError
}

// responseOrError is a response or an error.
type responseOrError struct {
	answer rpc.Response
	err    error
}

func (x *interceptedCall) newHookRequest(rest int) *Request {
	x.req.rest = rest
	return &x.req
}

// runNextHookOrBroker passes the request to the first remaining hook that matches it, or to the broker.
func (x *interceptedCall) runNextHookOrBroker(ctx context.Context, from int) (rpc.Response, error) {
	for i, h := range x.list[from:] {
		if h.matches(ctx, &x.req) {
			return h.act(ctx, x, from+i+1)
		}
	}
	return x.next.Serve(ctx, x.call)
}

// runHook passes the request to a Handler that a test installed to intercept requests. It
// returns the encoded response.
func (x *interceptedCall) runHook(ctx context.Context, h Handler, rest int) (rpc.Response, error) {
	hctx, cancel := contextUntilShutdown(ctx, x.call.Conn.Draining)
	defer cancel()
	r := *x.newHookRequest(rest)
	r.handled = true
	outer := x.passed
	x.passed = nil
	resp, err := h(hctx, &r)
	passed := x.passed
	x.passed = outer
	x.req.Body = r.Body
	switch {
	case err != nil:
		return rpc.Response{}, fmt.Errorf("a test's hook closed the connection: %w", err)
	case resp != nil:
		a := x.buildEncodedResponse(resp)
		if passed != nil { // Keep what later hooks and the broker decided about the connection.
			a.Close = a.Close || passed.answer.Close && !passed.answer.None
			a.LoginError = passed.answer.LoginError
		}
		return a, nil
	case passed != nil:
		return passed.answer, passed.err
	}
	x.reencodeRequest()
	return x.runNextHookOrBroker(ctx, rest)
}

// reencodeRequest encodes the request again, so that the broker sees the changes that a hook
// made.
func (x *interceptedCall) reencodeRequest() {
	if x.req.Body.GetVersion() != x.call.Version {
		panic(fmt.Sprintf("a hook changed the version of a %s request from %d to %d: a client cannot read the answer",
			kmsg.NameForKey(x.call.Key), x.call.Version, x.req.Body.GetVersion()))
	}
	if body := x.req.Body.AppendTo(nil); !bytes.Equal(body, x.call.Body) {
		call := *x.call
		call.Body = body
		x.call = &call
	}
}

// forwardAndDecodeResponse passes the request to the next hook or the broker and decodes the
// response. It implements Request.Serve.
func (x *interceptedCall) forwardAndDecodeResponse(ctx context.Context, r *Request) (kmsg.Response, error) {
	switch {
	case !r.handled:
		panic("Request.Serve was called outside of a Handler")
	case x.passed != nil:
		panic("Request.Serve was called twice for one request")
	}
	x.req.Body = r.Body
	x.reencodeRequest()
	a, err := x.runNextHookOrBroker(ctx, r.rest)
	x.passed = &responseOrError{err: err}
	if err != nil {
		return nil, err
	}
	resp, frame, err := decodeResponse(x.call, a)
	a.Release = nil
	if !a.None {
		a.Parts = []rpc.Part{{Bytes: frame}}
	}
	x.passed = &responseOrError{a, err}
	return resp, err
}

// buildEncodedResponse encodes a response. A Produce with acks=0 gets no response; if it failed, the
// connection is closed, as in Kafka.
func (x *interceptedCall) buildEncodedResponse(resp kmsg.Response) rpc.Response {
	if p, ok := x.req.Body.(*kmsg.ProduceRequest); ok && p.Acks == 0 {
		return rpc.Response{None: true, Close: firstErrorCode(resp) != 0}
	}
	return encodeResponse(x.call, resp)
}

// readRequestBody reads the whole body of a streamed request into memory, because hooks need the
// complete request.
func readRequestBody(call *rpc.Request) (*rpc.Request, error) {
	if call.Stream == nil {
		return call, nil
	}
	whole := *call
	whole.Stream, whole.Body = nil, make([]byte, 0, call.Stream.RemainingFrameBytes())
	for call.Stream.RemainingFrameBytes() > 0 {
		piece, err := call.Stream.Peek(min(call.Stream.RemainingFrameBytes(), pieceBytes))
		if err != nil {
			return nil, err
		}
		whole.Body = append(whole.Body, piece...)
		call.Stream.DiscardPeekedBytes(len(piece))
	}
	return &whole, nil
}

// pieceBytes is the size of the pieces in which a large request is read.
const pieceBytes = 64 << 10

// decodeRequest decodes the body of a call.
func decodeRequest(call *rpc.Request) (req kmsg.Request, err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("%s request: %v", kmsg.NameForKey(call.Key), r)
		}
	}()
	if req = kmsg.RequestForKey(call.Key); req == nil || call.Version > req.MaxVersion() {
		return nil, fmt.Errorf("API key %d version %d is not known", call.Key, call.Version)
	}
	req.SetVersion(call.Version)
	return req, req.ReadFrom(bytes.Clone(call.Body))
}

// decodeResponse decodes an encoded response and then releases it. It returns the decoded response
// and the encoded bytes. The response is nil if the request gets no response.
func decodeResponse(call *rpc.Request, a rpc.Response) (kmsg.Response, []byte, error) {
	if a.Release != nil {
		defer a.Release()
	}
	if a.None {
		return nil, nil, nil
	}
	var frame []byte
	for _, p := range a.Parts {
		if p.Span == nil {
			frame = append(frame, p.Bytes...)
			continue
		}
		at := len(frame)
		frame = append(frame, make([]byte, p.Span.Len())...)
		if _, err := p.Span.ReadAt(frame[at:], 0); err != nil {
			return nil, nil, err
		}
	}
	resp := kmsg.ResponseForKey(call.Key)
	version := call.Version
	header := len(protocol.AppendResponseHeader(make([]byte, 4), call.Key, version, call.Correlation))
	if call.Key == int16(kmsg.ApiVersions) && isUnsupportedVersionResponse(frame[header:]) {
		version = 0 // The response to an unknown version of ApiVersions has version 0.
	}
	resp.SetVersion(version)
	if err := resp.ReadFrom(frame[header:]); err != nil {
		return nil, nil, fmt.Errorf("the broker's answer to %s version %d cannot be read: %w", kmsg.NameForKey(call.Key), call.Version, err)
	}
	return resp, frame, nil
}

// isUnsupportedVersionResponse reports whether an ApiVersions response says that the version is unknown.
func isUnsupportedVersionResponse(body []byte) bool {
	return len(body) >= 2 && binary.BigEndian.Uint16(body) == 35
}

// encodeResponse encodes a response to a call.
func encodeResponse(call *rpc.Request, resp kmsg.Response) rpc.Response {
	version := call.Version
	if v, ok := resp.(*kmsg.ApiVersionsResponse); ok && v.ErrorCode == 35 {
		version = 0
	}
	resp.SetVersion(version)
	frame := protocol.AppendResponseHeader(make([]byte, 4), call.Key, version, call.Correlation)
	frame = resp.AppendTo(frame)
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
	a := rpc.Response{Parts: []rpc.Part{{Bytes: frame}}}
	if t, ok := resp.(kmsg.ThrottleResponse); ok {
		if ms, after := t.Throttle(); after {
			a.Throttle = time.Duration(ms) * time.Millisecond
		}
	}
	return a
}
