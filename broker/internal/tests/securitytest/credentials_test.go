package securitytest

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	scramclient "github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/moldau-broker/moldau/broker/internal/security/certs"
)

func passwordOf(user string) string { return "password-of-" + user }

// formatUsers returns a value for the setting moldau.users, with a password for each user.
func formatUsers(users ...string) string {
	var entries []string
	for _, user := range users {
		entries = append(entries, user+":"+passwordOf(user))
	}
	return strings.Join(entries, ",")
}

// passwordLogins returns a login for each mechanism that uses passwords.
func passwordLogins(user, password string) []sasl.Mechanism {
	auth := scramclient.Auth{User: user, Pass: password}
	return []sasl.Mechanism{plain.Auth{User: user, Pass: password}.AsMechanism(), auth.AsSha256Mechanism(), auth.AsSha512Mechanism()}
}

func userLogin(user string) sasl.Mechanism {
	return scramclient.Auth{User: user, Pass: passwordOf(user)}.AsSha256Mechanism()
}

func tokenLogin(token *kmsg.CreateDelegationTokenResponse) sasl.Mechanism {
	return scramclient.Auth{User: token.TokenID, Pass: base64.StdEncoding.EncodeToString(token.HMAC), IsToken: true}.AsSha256Mechanism()
}

// providerKey is the signing key of the identity provider.
var providerKey = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))

// oauthSettings returns broker settings that enable all SASL mechanisms. With them, OAUTHBEARER
// accepts the tokens from signBearerToken.
func (bed *testbed) oauthSettings() settings {
	public := base64.RawURLEncoding.EncodeToString(providerKey.Public().(ed25519.PublicKey))
	path := bed.writeFile("jwks.json", fmt.Appendf(nil, `{"keys":[{"kty":"OKP","crv":"Ed25519","kid":"1","x":%q}]}`, public))
	return settings{
		"sasl.enabled.mechanisms":            "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
		"sasl.oauthbearer.jwks.endpoint.url": "file:" + filepath.ToSlash(path),
		"moldau.oauthbearer.allowed.urls":    "file:" + filepath.ToSlash(path),
		"sasl.oauthbearer.expected.issuer":   "provider",
		"sasl.oauthbearer.expected.audience": "kafka",
	}
}

// signBearerToken returns a JWT for alice.
func signBearerToken(lifetime time.Duration) string {
	encode := base64.RawURLEncoding.EncodeToString
	claims := fmt.Appendf(nil, `{"iss":"provider","aud":"kafka","sub":"alice","iat":1,"exp":%d}`, time.Now().Add(lifetime).Unix())
	signed := encode([]byte(`{"alg":"EdDSA","kid":"1"}`)) + "." + encode(claims)
	return signed + "." + encode(ed25519.Sign(providerKey, []byte(signed)))
}

// bearerLogin returns an OAUTHBEARER mechanism that signs a new token for each login.
func bearerLogin(lifetime time.Duration) sasl.Mechanism {
	return oauth.Oauth(func(context.Context) (oauth.Auth, error) { return oauth.Auth{Token: signBearerToken(lifetime)}, nil })
}

func newAuthority(t testing.TB) *certs.Authority {
	ca, err := certs.NewAuthority(time.Now())
	requireNoError(t, err)
	return ca
}

func (bed *testbed) issueCertificate(host string) *tls.Certificate {
	cert, err := bed.ca.IssueCertificate(time.Now(), host, []string{host})
	requireNoError(bed.t, err)
	return cert
}

func (bed *testbed) writeKeystore(name string, cert *tls.Certificate) string {
	text, err := certs.EncodePEM(cert)
	requireNoError(bed.t, err)
	return bed.writeFile(name, text)
}

// tlsConfigWithCA returns the configuration of a client that trusts one authority.
func tlsConfigWithCA(authorityPEM []byte) *tls.Config {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authorityPEM)
	return &tls.Config{RootCAs: roots}
}

func (bed *testbed) clientTLS() *tls.Config { return tlsConfigWithCA(bed.ca.CertificatePEM()) }
