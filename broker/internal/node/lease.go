package node

import (
	"context"
	"fmt"
	"net/http"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/control"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/broker/internal/security"
	"github.com/moldau-broker/moldau/broker/internal/server"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/httpserver"
)

// This file keeps a broker from authenticating and authorizing by outdated metadata.

// leasedHandler serves the client listeners. Without the lease, it closes each connection that depends on a stored user or
// on the ACLs. Unlike an authentication error, that makes every client try another broker.
type leasedHandler struct {
	next       server.Handler
	lease      *control.MetadataLease
	authorizer *security.Authorizer // Nil without ACLs.
}

// Serve implements server.Handler.
func (h leasedHandler) Serve(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
	if h.lease.Holds(call.Received) {
		return h.next.Serve(ctx, call)
	}
	conn := call.Conn
	switch kmsg.Key(call.Key) {
	case kmsg.ApiVersions:
	case kmsg.SASLHandshake:
		_ = h.lease.Await(ctx) // The user may be new. A login that needs no metadata goes on in any case.
	case kmsg.SASLAuthenticate:
		return h.authenticate(ctx, call)
	default:
		if conn.SASL.Credential() != nil || h.authorizer != nil && !h.authorizer.IsSuperUser(conn.Principal) {
			if err := h.lease.Await(ctx); err != nil {
				return rpc.Response{}, fmt.Errorf("%w: %w", rpc.ErrUnavailable, err)
			}
		}
	}
	return h.next.Serve(ctx, call)
}

// authenticate holds back the response that completes a login. Only then is it known whether the user is a stored one.
func (h leasedHandler) authenticate(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
	resp, err := h.next.Serve(ctx, call)
	if err != nil || !call.Conn.Authenticated || call.Conn.SASL.Credential() == nil {
		return resp, err
	}
	if err = h.lease.Await(ctx); err == nil && call.Conn.SASL.IsRevoked(call.Received) {
		err = controller.ErrLoginRevoked
	}
	if err == nil {
		return resp, nil
	}
	if resp.Release != nil {
		resp.Release()
	}
	return rpc.Response{}, fmt.Errorf("%w: %w", rpc.ErrUnavailable, err)
}

// withLease makes the login of a plug-in's HTTP listener need the lease, if the listener has passwords or ACLs.
func withLease(n *Node, listener string, authenticate func(*http.Request) (string, error)) func(*http.Request) (string, error) {
	return func(r *http.Request) (string, error) {
		if n.security.Authorizer != nil || n.security.SASLConfig(listener) != nil {
			if err := n.broker.lease.Await(r.Context()); err != nil {
				return "", uncheckedLoginError{err}
			}
		}
		return authenticate(r)
	}
}

// uncheckedLoginError means that credentials were not checked. It matches httpserver.ErrTooManyLogins, for which the
// plug-ins tell the client to try again.
type uncheckedLoginError struct{ error }

func (uncheckedLoginError) Is(target error) bool { return target == httpserver.ErrTooManyLogins }
