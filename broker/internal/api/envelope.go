package api

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/observe/instrument"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/tagged/auditlog"
	"github.com/moldau-broker/moldau/internal/tagged/login"
	"github.com/moldau-broker/moldau/protocol"
)

// forwardToController sends a client's request to the active controller. It wraps the request in an
// Envelope request, which carries the client's principal and address (KIP-590). ok is false if
// forwarding has failed, for example because the controller is unreachable. This node must then
// answer the request itself.
//
// A change is answered when this broker has applied it, so that the client's next request finds it here.
func (e *HandlerEnv) forwardToController(ctx context.Context, call *rpc.Request) (answer rpc.Response, ok bool) {
	req := kmsg.NewPtrEnvelopeRequest()
	req.RequestData = protocol.AppendRequestHeader(nil, protocol.RequestHeader{
		Key: call.Key, Version: call.Version, Correlation: call.Correlation, ClientID: clientIDBytes(call),
	})
	req.RequestData = append(req.RequestData, call.Body...)
	req.RequestPrincipal = protocol.AppendPrincipal(nil, call.Conn.Principal, call.Conn.ByToken)
	req.ClientHostAddress = clientIPBytes(call.Conn)
	if call.Conn.Login != nil {
		login.Field.Put(&req.UnknownTags, call.Conn.Login)
	}
	before := e.Image()
	resp, err := e.Controller.Forward(ctx, req)
	if err != nil || resp.ErrorCode != 0 {
		return rpc.Response{}, false
	}
	if !controllerRoutes[call.Key].isQuery {
		e.Controller.AwaitForwarded(ctx)
	}
	frame := append(make([]byte, 4, 4+len(resp.ResponseData)), resp.ResponseData...)
	endResponseFrame(frame, 0)
	answer = rpc.Response{Parts: []rpc.Part{{Bytes: frame}}}
	e.auditForwarded(ctx, call, before, resp, answer)
	return answer, true
}

// mustForwardToController reports whether the request came to a broker that is not the active controller,
// and so must be forwarded.
func (e *HandlerEnv) mustForwardToController(call *rpc.Request) bool {
	return !call.Conn.Controller && !e.Controller.IsActive()
}

// callController passes the request of the client that sent call to the controller in this process.
func (e *HandlerEnv) callController(ctx context.Context, call *rpc.Request, req controller.ClientRequest) (kmsg.Response, error) {
	req.Login = call.Conn.Login
	var audit *auditedRequest
	if e.Audit != nil && e.Controller.IsActive() { // Otherwise the request fails without an effect.
		audit = e.beginAudit(ctx, call, req.Body)
	}
	resp, err := e.Controller.CallAndApply(ctx, req)
	audit.finish(resp, err)
	return resp, err
}

// sendToControllerOnBehalfOfClient sends req to the active controller on behalf of the client that sent call.
// The controller applies that client's permissions and controller_mutation_rate quota to req.
func (e *HandlerEnv) sendToControllerOnBehalfOfClient(ctx context.Context, call *rpc.Request, req kmsg.Request) (kmsg.Response, error) {
	if e.mustForwardToController(call) {
		changed := *call
		changed.Key, changed.Version, changed.Body = req.Key(), req.GetVersion(), req.AppendTo(nil)
		if answer, ok := e.forwardToController(ctx, &changed); ok {
			return decodeForwardedResponse(&changed, answer)
		}
	}
	return e.callController(ctx, call, controller.ClientRequest{Body: req, Principal: call.Conn.Principal, AllowMutations: call.Meter.AllowAutoCreate})
}

func decodeForwardedResponse(call *rpc.Request, answer rpc.Response) (kmsg.Response, error) {
	_, body, err := protocol.ReadResponseHeader(answer.Parts[0].Bytes[4:], call.Key, call.Version)
	if err != nil {
		return nil, err
	}
	resp := kmsg.ResponseForKey(call.Key)
	resp.SetVersion(call.Version)
	return resp, resp.ReadFrom(body)
}

// applyQuotasToForwardedResponse applies the client's quotas to the response of a forwarded request. This
// broker must do the throttling, because the client is not connected to the controller.
func (e *HandlerEnv) applyQuotasToForwardedResponse(call *rpc.Request, answer rpc.Response) (rpc.Response, error) {
	resp, err := decodeForwardedResponse(call, answer)
	if call.Meter == nil {
		if err == nil {
			answer.Outcome = call.Notes().OutcomeOf(resp)
		}
		return answer, nil
	}
	if err != nil {
		return rpc.Response{}, err
	}
	return e.serializeResponse(call, call.Version, resp)
}

func clientIDBytes(call *rpc.Request) []byte {
	if call.ClientID == nil {
		return nil
	}
	return []byte(*call.ClientID)
}

// clientIPBytes returns the client's IP address as 4 bytes (IPv4) or 16 bytes (IPv6).
func clientIPBytes(c *rpc.Conn) []byte {
	return cmp.Or(c.IP(), netip.IPv4Unspecified()).AsSlice()
}

// serveEnvelope serves Envelope (58), version 0, with which a broker forwards a client's request.
// The inner request is served with the client's permissions, and its response is wrapped in
// the Envelope response.
//
// If the Envelope request itself fails, the error code is set in the Envelope response. The
// forwarding broker then retries, or closes the client's connection.
func serveEnvelope(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.EnvelopeRequest) (*kmsg.EnvelopeResponse, error) {
	resp := kmsg.NewPtrEnvelopeResponse()
	refuse := func(err *kerr.Error) (*kmsg.EnvelopeResponse, error) {
		resp.ErrorCode = err.Code
		return resp, nil
	}
	if !env.mayAccessCluster(call.Conn, kmsg.ACLOperationClusterAction) {
		return refuse(kerr.ClusterAuthorizationFailed)
	}
	principal, byToken, err := protocol.ReadPrincipal(req.RequestPrincipal)
	if err != nil {
		return refuse(kerr.PrincipalDeserializationFailure)
	}
	if n := len(req.ClientHostAddress); n != net.IPv4len && n != net.IPv6len {
		return refuse(kerr.InvalidRequest)
	}
	header, body, err := protocol.ReadRequestHeader(req.RequestData)
	if err != nil {
		return refuse(kerr.UnsupportedVersion)
	}
	if r, known := controllerRoutes[header.Key]; !known || !r.forwarded {
		return refuse(kerr.InvalidRequest)
	}
	if !env.Controller.IsActive() || env.Image() == nil { // Every handler needs the image, which follows the election.
		return refuse(kerr.NotController)
	}
	conn := *call.Conn
	conn.Principal, conn.ByToken, conn.Peer = principal, byToken, &net.TCPAddr{IP: req.ClientHostAddress}
	conn.Login, _ = login.Field.Get(&req.UnknownTags)
	inner := &rpc.Request{
		Key: header.Key, Version: header.Version, Correlation: header.Correlation, Body: body,
		Conn: &conn, Received: call.Received, Reserve: call.Reserve, Forwarded: true,
	}
	if header.ClientID != nil {
		id := string(header.ClientID)
		inner.ClientID = &id
	}
	conn.ClientID = inner.ClientIDOrEmpty()
	answer, err := env.Serve(ctx, inner)
	if err != nil {
		return refuse(kerr.UnsupportedVersion) // Usually the inner request has an unsupported version or is malformed.
	}
	var frame []byte
	for _, part := range answer.Parts {
		frame = append(frame, part.Bytes...) // Admin responses never contain log file ranges.
	}
	if answer.Release != nil {
		answer.Release()
	}
	if isNotControllerResponse(inner, frame) {
		return refuse(kerr.NotController) // The broker then tries the next controller, so the client sees no error.
	}
	if env.Audit != nil {
		auditlog.Recorded.Put(&resp.UnknownTags, true)
	}
	resp.ResponseData = slices.Clip(frame[4:])
	return resp, nil
}

// isNotControllerResponse reports whether an encoded response has an error code that means that this
// node is no longer the active controller. Kafka checks the same codes in its method
// Request.shouldReturnNotController.
func isNotControllerResponse(call *rpc.Request, frame []byte) bool {
	code := kerr.NotController.Code
	if call.Key == int16(kmsg.DescribeQuorum) {
		code = kerr.NotLeaderForPartition.Code
	}
	resp, err := decodeForwardedResponse(call, rpc.Response{Parts: []rpc.Part{{Bytes: frame}}})
	return err == nil && slices.Contains(slices.Collect(instrument.ErrorCodes(resp)), code)
}
