package api

import (
	"context"
	"net"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/protocol"
)

// ServeOwnRequest handles a request of the node itself, without a connection, ACLs, quotas or request metrics.
// The request must have its version, must get a response, and must not be one that only the controller serves.
func (e *HandlerEnv) ServeOwnRequest(ctx context.Context, listener string, req kmsg.Request) (kmsg.Response, error) {
	trusted := *e
	trusted.isOwn = true
	trusted.Authorizer, trusted.Quotas, trusted.Requests = nil, nil, nil
	loopback := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}
	call := &rpc.Request{Key: req.Key(), Version: req.GetVersion(), Body: req.AppendTo(nil), Conn: &rpc.Conn{
		Listener: listener, Protocol: "PLAINTEXT", Authenticated: true, Principal: protocol.AnonymousPrincipal, Peer: loopback, Local: loopback,
	}}
	answer, err := trusted.Serve(ctx, call)
	if err != nil {
		return nil, err
	}
	if answer.Release != nil {
		defer answer.Release()
	}
	var frame []byte
	for _, p := range answer.Parts {
		if frame = append(frame, p.Bytes...); p.Span != nil {
			frame = append(frame, make([]byte, p.Len())...)
			if _, err := p.Span.ReadAt(frame[len(frame)-p.Len():], 0); err != nil {
				return nil, err
			}
		}
	}
	resp := req.ResponseKind()
	return resp, resp.ReadFrom(frame[len(beginResponseFrame(nil, call, call.Version)):])
}
