package sasl

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/moldau-broker/moldau/internal/pattern"
)

// TokenVerifier validates a bearer token, and returns the token's user and expiry time. A returned error
// is for the broker's log.
type TokenVerifier func(ctx context.Context, now time.Time, token string) (user string, expires time.Time, err error)

// These patterns match the first message of an OAUTHBEARER client, and the token in that message
// (RFC 7628). Extensions (KIP-342) are ignored.
var (
	oauthClientFirst = pattern.CompileOnUse(`^n,(?:a=(` + saslName + `))?,(\x01(?:[A-Za-z]+=[^\x01]*\x01)*)\x01$`)
	oauthToken       = pattern.CompileOnUse(`\x01auth=(?i:Bearer) +([^\x01]+)\x01`)
)

const invalidTokenReply = `{"status":"invalid_token"}`

// NewOAuthBearerExchange starts an OAUTHBEARER authentication (KIP-255). As RFC 7628 requires, the
// broker first answers an invalid token with an error message. The authentication fails only when
// the client sends its next message.
func NewOAuthBearerExchange(check TokenVerifier) AuthExchange {
	var rejection error
	return func(ctx context.Context, now time.Time, message string) (string, *Identity, error) {
		if rejection != nil {
			return "", nil, &AuthenticationError{Message: invalidTokenReply, Cause: rejection}
		}
		m := oauthClientFirst().FindStringSubmatch(message)
		if m == nil {
			return "", nil, errors.New("the OAUTHBEARER message is malformed")
		}
		token := oauthToken().FindStringSubmatch(m[2])
		if token == nil {
			return "", nil, errors.New("the OAUTHBEARER message has no bearer token")
		}
		var id Identity
		if id.User, id.Expires, rejection = check(ctx, now, token[1]); rejection != nil {
			return invalidTokenReply, nil, nil
		}
		if m[1] != "" && saslNameEscapes.Replace(m[1]) != id.User {
			return "", nil, &AuthenticationError{Message: fmt.Sprintf(
				"Authentication failed: Client requested an authorization id (%.256s) that is different from the token's principal name (%s)", m[1], id.User)}
		}
		return "", &id, nil
	}
}
