package scenario

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// The SASL mechanisms that a Login can use.
const (
	Plain    = "PLAIN"
	SCRAM256 = "SCRAM-SHA-256"
	SCRAM512 = "SCRAM-SHA-512"
)

// Login holds the credentials for SASL.
type Login struct {
	Mechanism, User, Password string
	AuthorizationID           string // The user that the client asks to act as. Usually empty.
	IsToken                   bool   // User and Password are the id and the HMAC of a delegation token.
}

// StartSASLExchange returns the client's side of a new SASL exchange, and its first message.
func (l Login) StartSASLExchange(ctx context.Context) (sasl.Session, []byte, error) {
	auth := scram.Auth{Zid: l.AuthorizationID, User: l.User, Pass: l.Password, IsToken: l.IsToken}
	switch l.Mechanism {
	case Plain:
		return plain.Auth{Zid: l.AuthorizationID, User: l.User, Pass: l.Password}.AsMechanism().Authenticate(ctx, "")
	case SCRAM256:
		return auth.AsSha256Mechanism().Authenticate(ctx, "")
	case SCRAM512:
		return auth.AsSha512Mechanism().Authenticate(ctx, "")
	}
	return nil, nil, fmt.Errorf("unknown mechanism %q: use %s, %s or %s", l.Mechanism, Plain, SCRAM256, SCRAM512)
}

// LogIn authenticates with the given version of SaslAuthenticate, and returns the last response.
// If the broker answers with an error code, the error is a *kerr.Error.
func (c *Conn) LogIn(ctx context.Context, l Login, version int16) (last *kmsg.SASLAuthenticateResponse, err error) {
	err = c.exchangeSASL(ctx, l, 1, func(message []byte) ([]byte, error) {
		resp, err := c.RoundTrip(&kmsg.SASLAuthenticateRequest{Version: version, SASLAuthBytes: message})
		if err != nil {
			return nil, err
		}
		last = resp.(*kmsg.SASLAuthenticateResponse)
		return last.SASLAuthBytes, kerr.ErrorForCode(last.ErrorCode)
	})
	return last, err
}

// LogInWithHandshakeV0 authenticates with version 0 of SaslHandshake. After this handshake, each SASL
// message is sent with a length prefix but without a Kafka request header.
func (c *Conn) LogInWithHandshakeV0(ctx context.Context, l Login) error {
	return c.exchangeSASL(ctx, l, 0, func(message []byte) ([]byte, error) {
		// SendRaw would put the password into the transcript.
		if err := c.write(append(binary.BigEndian.AppendUint32(nil, uint32(len(message))), message...)); err != nil {
			return nil, err
		}
		return c.readFrameOfMinSize(0)
	})
}

func (c *Conn) exchangeSASL(ctx context.Context, l Login, handshakeVersion int16, roundTrip func([]byte) ([]byte, error)) error {
	session, message, err := l.StartSASLExchange(ctx)
	if err != nil {
		return err
	}
	resp, err := c.RoundTrip(&kmsg.SASLHandshakeRequest{Version: handshakeVersion, Mechanism: l.Mechanism})
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(resp.(*kmsg.SASLHandshakeResponse).ErrorCode); err != nil {
		return err
	}
	for done := false; !done; {
		challenge, err := roundTrip(message)
		if err != nil {
			return err
		}
		if done, message, err = session.Challenge(challenge); err != nil {
			return err
		}
	}
	return nil
}
