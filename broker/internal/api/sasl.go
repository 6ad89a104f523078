package api

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/broker/internal/security/sasl"
	"github.com/moldau-broker/moldau/coordinator/controller"
)

// checkAuthenticated returns an error if the client has not authenticated, or if its session has ended.
func checkAuthenticated(c *rpc.Request) error {
	if !c.Conn.Authenticated {
		return &notAuthenticatedError{Key: c.Key, Listener: c.Conn.Listener, Protocol: c.Conn.Protocol}
	}
	if expires := c.Conn.SASL.ExpiryTime(); !expires.IsZero() && c.Received.After(expires) {
		return rpc.ErrSessionExpired
	}
	if c.Conn.SASL.IsRevoked(c.Received) {
		return controller.ErrLoginRevoked
	}
	return nil
}

// maxAnsweredBytesDuringLogin limits the requests that rejectRequestDuringLogin decodes. A decoded request can take 90
// times its size, and the sender has not authenticated.
const maxAnsweredBytesDuringLogin = 1 << 10

// rejectRequestDuringLogin ends a connection that has sent another request where SaslAuthenticate was due. Clients do
// that if they take the rejection of a bearer token for a success.
func (e *HandlerEnv) rejectRequestDuringLogin(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
	answer := rpc.Response{None: true}
	if call.Stream == nil && len(call.Body) <= maxAnsweredBytesDuringLogin {
		if req, err := decodeRequest(call); err == nil {
			if answer, err = e.serializeResponse(call, call.Version, newErrorResponse(req, kerr.IllegalSaslState.Code)); err != nil {
				return rpc.Response{}, err
			}
		}
	}
	return call.Conn.FailLogin(ctx, answer, fmt.Errorf("the client sent %s before the end of its SASL authentication", kmsg.NameForKey(call.Key))), nil
}

// serveSaslHandshake serves SaslHandshake (17), versions 0 and 1. It selects the SASL mechanism. A
// client that uses version 0 then sends raw SASL messages, without Kafka request headers. A client
// that uses version 1 then sends SaslAuthenticate requests.
func serveSaslHandshake(ctx context.Context, env *HandlerEnv, call *rpc.Request) (rpc.Response, error) {
	decoded, err := decodeRequest(call)
	if err != nil {
		return rpc.Response{}, err
	}
	mechanism, conn := decoded.(*kmsg.SASLHandshakeRequest).Mechanism, call.Conn
	resp := kmsg.NewPtrSASLHandshakeResponse()
	refusal := conn.SASL.Handshake(time.Now(), mechanism, call.Version == 0)
	if refusal != kerr.IllegalSaslState {
		conn.Authenticated, resp.SupportedMechanisms = false, conn.SASL.MechanismNames()
	}
	if refusal != nil {
		resp.ErrorCode = refusal.Code
	}
	if refusal == nil || conn.Authenticated {
		return env.serializeResponse(call, call.Version, resp)
	}
	answer := rpc.Response{None: true}
	if earlier, _ := conn.SASL.Identity(); earlier == nil { // Kafka does not answer a re-authentication with a wrong mechanism.
		if answer, err = env.serializeResponse(call, call.Version, resp); err != nil {
			return rpc.Response{}, err
		}
	}
	return conn.FailLogin(ctx, answer, fmt.Errorf("SASL handshake for %.32q: %w", mechanism, refusal)), nil
}

// serveSaslAuthenticate serves SaslAuthenticate (36), versions 0 to 2. Each request carries one SASL
// message. From version 1 on, the last response contains the session lifetime (KIP-368).
func serveSaslAuthenticate(ctx context.Context, env *HandlerEnv, call *rpc.Request) (rpc.Response, error) {
	decoded, err := decodeRequest(call)
	if err != nil {
		return rpc.Response{}, err
	}
	resp, conn := kmsg.NewPtrSASLAuthenticateResponse(), call.Conn
	switch {
	case conn.Authenticated:
		resp.ErrorCode, resp.ErrorMessage = kerr.IllegalSaslState.Code, new("SaslAuthenticate request received after successful authentication")
		return env.serializeResponse(call, call.Version, resp)
	case !conn.SASL.ExpectsAuthMessage():
		return rpc.Response{}, errors.New("the client sent SaslAuthenticate before SaslHandshake")
	}
	var failure *sasl.AuthenticationError
	if resp.SASLAuthBytes, failure = conn.Authenticate(ctx, decoded.(*kmsg.SASLAuthenticateRequest).SASLAuthBytes); failure != nil {
		if failure.Message == "" {
			return conn.FailLogin(ctx, rpc.Response{None: true}, failure), nil
		}
		resp.ErrorCode, resp.ErrorMessage = kerr.SaslAuthenticationFailed.Code, &failure.Message
		answer, err := env.serializeResponse(call, call.Version, resp)
		if err != nil {
			return rpc.Response{}, err
		}
		return conn.FailLogin(ctx, answer, failure), nil
	}
	if expires := conn.SASL.ExpiryTime(); conn.Authenticated && !expires.IsZero() {
		resp.SessionLifetimeMillis = max(1, time.Until(expires).Round(time.Millisecond).Milliseconds()) // 0 would mean no limit.
	}
	return env.serializeResponse(call, call.Version, resp)
}
