// Package oauth validates the JSON Web Tokens that clients send with SASL/OAUTHBEARER (KIP-768).
// Begin with TokenValidator.Validate. Errors say which check failed, and never contain the token.
package oauth

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
)

// TokenValidator validates tokens. It is safe for concurrent use.
type TokenValidator struct {
	// Keys has the keys of the identity provider. It is not used if AcceptUnsigned is set.
	Keys *KeySet
	// AcceptUnsigned makes the validator accept only unsigned tokens, and ignore their issuer and
	// audience. Any client can then log in as any user, so use it only in tests.
	AcceptUnsigned bool
	// AnyIssuer turns off the issuer check, and AnyAudience turns off the audience check. They are
	// Kafka's sasl.oauthbearer.allow.unverified.issuer and
	// sasl.oauthbearer.allow.unverified.audience.
	AnyIssuer, AnyAudience bool

	Issuer    string        // Kafka's sasl.oauthbearer.expected.issuer.
	Audiences []string      // A token must name one of them. Kafka's sasl.oauthbearer.expected.audience.
	UserClaim string        // Kafka's sasl.oauthbearer.sub.claim.name.
	ClockSkew time.Duration // Kafka's sasl.oauthbearer.clock.skew.seconds.
}

// maxTokenBytes limits the token size, so that an unauthenticated client cannot cause much work.
const maxTokenBytes = 64 << 10

// algorithms lists the accepted signature algorithms. HMAC is excluded, because an attacker could
// sign a token by using the provider's public key as the HMAC secret.
var algorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
}

// Validate checks a token, and returns its user and the time when it expires.
func (v *TokenValidator) Validate(ctx context.Context, now time.Time, token string) (user string, expires time.Time, err error) {
	var standard jwt.Claims
	var all map[string]any
	if err := v.verifyAndDecodeClaims(ctx, token, &standard, &all); err != nil {
		return "", expires, err
	}
	if err := v.checkClaims(now, standard); err != nil {
		return "", expires, err
	}
	user, _ = all[v.UserClaim].(string)
	if user = strings.TrimSpace(user); user == "" {
		return "", expires, fmt.Errorf("the token has no user name in the claim %q (sasl.oauthbearer.sub.claim.name)", v.UserClaim)
	}
	return user, standard.Expiry.Time(), nil
}

// verifyAndDecodeClaims checks the signature of a token, and decodes the token's claims into each of the
// given destinations.
func (v *TokenValidator) verifyAndDecodeClaims(ctx context.Context, token string, claims ...any) error {
	if len(token) > maxTokenBytes {
		return fmt.Errorf("the token is longer than %d bytes", maxTokenBytes)
	}
	if v.AcceptUnsigned {
		parsed, err := jwt.ParseSigned(token, []jose.SignatureAlgorithm{"none"})
		if err != nil || parsed.UnsafeClaimsWithoutVerification(claims...) != nil {
			return errors.New("the token is not an unsigned JWT")
		}
		return nil
	}
	parsed, err := jwt.ParseSigned(token, algorithms)
	if err != nil {
		return errors.New("the token is not a JWT that is signed with RSA, ECDSA or EdDSA")
	}
	header := parsed.Headers[0]
	keys := v.Keys.keysForID(ctx, header.KeyID)
	if len(keys) == 0 {
		return errors.New("the broker has no key with the token's key id (sasl.oauthbearer.jwks.endpoint.url)")
	}
	for _, key := range keys {
		if !key.mayHaveSigned(header) || parsed.Claims(key.Key) != nil {
			continue
		}
		if parsed.UnsafeClaimsWithoutVerification(claims...) != nil { // parsed.Claims has checked the signature.
			return errors.New("the token's claims are malformed")
		}
		return nil
	}
	return errors.New("the token's signature is invalid")
}

func (v *TokenValidator) checkClaims(now time.Time, c jwt.Claims) error {
	switch latest := now.Add(v.ClockSkew); {
	case c.Expiry == nil:
		return errors.New("the token has no expiry time (exp)")
	case !c.Expiry.Time().After(now.Add(-v.ClockSkew)):
		return fmt.Errorf("the token expired at %s", c.Expiry.Time().UTC().Format(time.RFC3339))
	case c.NotBefore.Time().After(latest), v.AcceptUnsigned && c.IssuedAt.Time().After(latest):
		return errors.New("the token is not valid yet (nbf, iat); compare the clocks of the broker and the identity provider")
	case v.AcceptUnsigned:
	case c.IssuedAt == nil: // Kafka requires the claim in a signed token, but accepts any time in it.
		return errors.New("the token has no issue time (iat)")
	case !v.AnyIssuer && c.Issuer != v.Issuer:
		return fmt.Errorf("the token's issuer %q is not sasl.oauthbearer.expected.issuer", c.Issuer)
	case !v.AnyAudience && !slices.ContainsFunc(v.Audiences, c.Audience.Contains):
		return fmt.Errorf("the token's audience %q is not in sasl.oauthbearer.expected.audience", c.Audience)
	}
	return nil
}
