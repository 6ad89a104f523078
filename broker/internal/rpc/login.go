package rpc

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/moldau-broker/moldau/broker/internal/security/sasl"
	"github.com/moldau-broker/moldau/internal/retry"
)

// ErrSessionExpired closes a connection that sends a request after the end of its SASL session (KIP-368).
var ErrSessionExpired = errors.New("the SASL session expired, and the client did not re-authenticate (connections.max.reauth.ms, or the token's lifetime)")

// ServeRawSASLMessage answers a SASL message that has no Kafka request header. Clients send such
// messages after a SaslHandshake request of version 0. The reply format has no error code, so the
// broker reports a failure by closing the connection.
func (c *Conn) ServeRawSASLMessage(ctx context.Context, message []byte) Response {
	reply, failure := c.Authenticate(ctx, message)
	if failure != nil {
		return c.FailLogin(ctx, Response{None: true}, failure)
	}
	if c.SASL.OmitsRawReply() {
		return Response{None: true}
	}
	return Response{Parts: []Part{{Bytes: kbin.AppendBytes(nil, reply)}}}
}

// Authenticate passes a message to the SASL session. If that completes the login, it sets the principal.
func (c *Conn) Authenticate(ctx context.Context, message []byte) ([]byte, *sasl.AuthenticationError) {
	reply, failure := c.SASL.Authenticate(ctx, time.Now(), message)
	if id, ok := c.SASL.Identity(); ok {
		c.Authenticated, c.Principal, c.ByToken, c.Login = true, "User:"+id.User, id.ByToken, c.SASL.Credential()
	}
	return reply, failure
}

// FailLogin marks a response so that the connection closes after the response is sent. It also waits
// before it returns, to slow down password guessing (KIP-306).
func (c *Conn) FailLogin(ctx context.Context, answer Response, reason error) Response {
	_ = retry.Sleep(ctx, c.SASL.FailureDelay)
	answer.Close, answer.LoginError = true, reason
	return answer
}
