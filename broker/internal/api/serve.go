package api

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/observe/recorder"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/protocol"
)

// UnsupportedAPIError means that the broker does not serve the API or the version of a request. Like
// Kafka, the broker then closes the connection.
type UnsupportedAPIError struct {
	Key, Version int16
	Min, Max     int16 // The versions that are served. Max is -1 if the API is not served at all.
}

func (e *UnsupportedAPIError) Error() string {
	if e.Max < 0 {
		return fmt.Sprintf("%s (API key %d) is not served on this listener", kmsg.NameForKey(e.Key), e.Key)
	}
	return fmt.Sprintf("%s version %d is not served, only %d to %d", kmsg.NameForKey(e.Key), e.Version, e.Min, e.Max)
}

// decodeError means that the body of a request is malformed.
type decodeError struct {
	Key, Version int16
	Reason       string
}

func (e *decodeError) Error() string {
	return fmt.Sprintf("malformed %s request, version %d: %s", kmsg.NameForKey(e.Key), e.Version, e.Reason)
}

// notAuthenticatedError means that a client on a SASL listener sent a request before it had
// authenticated. Most often the client is configured for PLAINTEXT.
type notAuthenticatedError struct {
	Key      int16
	Listener string
	Protocol string
}

func (e *notAuthenticatedError) Error() string {
	return fmt.Sprintf("%s before authentication: listener %s is %s; is the client's security.protocol PLAINTEXT?",
		kmsg.NameForKey(e.Key), e.Listener, e.Protocol)
}

// Serve handles one request. It looks up the API in the route table (table.go), checks the version and that
// the client has authenticated, and then either forwards the request to the active controller or calls the
// API's handler. The handlers check the ACLs themselves.
//
// The caller must call rpc.Response.Release after it has written or dropped the response. If Serve returns an
// error, there is no response and the caller must close the connection.
//
// ctx is canceled when the client disconnects. Serve recovers only from panics during decoding,
// because any other panic is a bug in the broker.
func (e *HandlerEnv) Serve(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
	r, ok := e.routesForListener(call.Conn)[call.Key]
	if !ok {
		return rpc.Response{}, &UnsupportedAPIError{Key: call.Key, Version: call.Version, Min: -1, Max: -1}
	}
	if c := call.Conn; call.Key == int16(kmsg.ApiVersions) && c.HasAPIVersions && !c.Authenticated && !c.SASL.ExpectsAuthMessage() {
		return rpc.Response{}, errors.New("the client sent a second ApiVersions request before SaslHandshake")
	}
	if call.Version < r.min || call.Version > r.max {
		if call.Key == int16(kmsg.ApiVersions) {
			return e.serializeResponse(call, 0, newUnsupportedVersionResponse(call, r))
		}
		return rpc.Response{}, &UnsupportedAPIError{Key: call.Key, Version: call.Version, Min: r.min, Max: r.max}
	}
	if call.Conn.SASL.ExpectsAuthMessage() && call.Key != int16(kmsg.SASLAuthenticate) {
		return e.rejectRequestDuringLogin(ctx, call)
	}
	if !r.early {
		if err := checkAuthenticated(call); err != nil {
			return rpc.Response{}, err
		}
	}
	if !r.early && !call.Conn.Controller {
		// While a full disk keeps this node's metadata from advancing, clients must use another broker. Close
		// the connection, because no error code makes every client do that.
		if err := e.Controller.CheckNotFrozen(); err != nil {
			return rpc.Response{}, err
		}
	}
	if call.Key != int16(kmsg.Produce) {
		call.Conn.Unsynced.Wait(ctx)
	}
	if e.Quotas.HasQuotas() {
		ctx = e.startQuotaMeter(ctx, call, r)
	}
	if r.forwarded && !r.checksFirst && e.mustForwardToController(call) {
		if answer, ok := e.forwardToController(ctx, call); ok {
			return e.applyQuotasToForwardedResponse(call, answer)
		}
	}
	return r.serve(ctx, e, call)
}

// decodeRequest decodes the body of a request. The result shares no memory with the connection's
// buffer, so a handler may keep any part of the result. Like Kafka, decodeRequest ignores bytes after
// the last field.
func decodeRequest(call *rpc.Request) (req kmsg.Request, err error) {
	defer func() {
		if r := recover(); r != nil {
			err = &decodeError{Key: call.Key, Version: call.Version, Reason: fmt.Sprint(r)}
		}
	}()
	req = kmsg.RequestForKey(call.Key)
	req.SetVersion(call.Version)
	if err := req.ReadFrom(bytes.Clone(call.Body)); err != nil {
		return nil, &decodeError{Key: call.Key, Version: call.Version, Reason: err.Error()}
	}
	if len(call.Body) > maxElements && countArrayElements(reflect.ValueOf(req)) > maxElements {
		return nil, &decodeError{Key: call.Key, Version: call.Version, Reason: errTooMany.Error()}
	}
	if len(call.Body) > maxStringBytes && containsOverlongString(reflect.ValueOf(req)) {
		return nil, &decodeError{Key: call.Key, Version: call.Version, Reason: fmt.Sprintf("a string has more than %d bytes", maxStringBytes)}
	}
	if hasForbiddenNull(req, call.Body) {
		return nil, &decodeError{Key: call.Key, Version: call.Version, Reason: "a field that is not nullable is null"}
	}
	if call.Retain != nil {
		call.Retain(totalMemoryBytes(req))
	}
	call.Notes().AddRequest(req)
	return req, nil
}

// serializeResponse encodes a response in the given version. It shortens error messages that exceed
// maxStringBytes, and fails if any other string does.
func (e *HandlerEnv) serializeResponse(call *rpc.Request, version int16, resp kmsg.Response) (rpc.Response, error) {
	resp.SetVersion(version)
	throttle := call.Meter.Throttle(resp)
	var outcome recorder.Outcome
	if e.Requests.CountResponseErrors(resp) || call.Notes().IsTraced() {
		outcome = call.Notes().OutcomeOf(resp)
	}
	buf := e.Buffers.Get(protocol.SmallBuffer)
	header := beginResponseFrame(buf.B[:0], call, version)
	out := resp.AppendTo(header)
	if out == nil { // That is how kmsg reports a string that is too long.
		shortenErrorMessages(reflect.ValueOf(resp))
		out = resp.AppendTo(header)
	}
	if out == nil {
		e.Buffers.Put(buf)
		return rpc.Response{}, fmt.Errorf("the response to %s has a string of more than %d bytes", kmsg.NameForKey(call.Key), maxStringBytes)
	}
	endResponseFrame(out, 0)
	return rpc.Response{Parts: []rpc.Part{{Bytes: out}}, Release: e.bufferReleaseFunc(buf), Throttle: throttle, Outcome: outcome}, nil
}

// bufferReleaseFunc returns a function for rpc.Response.Release that returns a buffer to the pool.
func (e *HandlerEnv) bufferReleaseFunc(buf *protocol.PooledBuffer) func() {
	return func() { e.Buffers.Put(buf) }
}

// beginResponseFrame appends a placeholder for the size prefix, followed by the response header.
func beginResponseFrame(dst []byte, call *rpc.Request, version int16) []byte {
	dst = append(dst, 0, 0, 0, 0)
	return protocol.AppendResponseHeader(dst, call.Key, version, call.Correlation)
}

// endResponseFrame fills in the size prefix at the start of a response frame. The second argument
// is the number of additional response bytes that are sent separately, such as records from log
// files.
func endResponseFrame(frame []byte, elsewhere int) {
	size := len(frame) - 4 + elsewhere
	if size > math.MaxInt32 {
		panic(fmt.Sprintf("BUG: api: a response of %d bytes", size))
	}
	binary.BigEndian.PutUint32(frame, uint32(size))
}
