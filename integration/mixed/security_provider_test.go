//go:build mixed

package mixed

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/oauth2-proxy/mockoidc"
)

// allowedURLs is the prefix of the JVM option that lists the identity provider URLs that Kafka's Java
// code may call.
const allowedURLs = "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls="

// oauthClientID is the id with which clients ask for tokens. mockoidc also uses it as the audience.
const oauthClientID = "kafka"

var base64URL = base64.RawURLEncoding.EncodeToString

// identityProvider is a mockoidc server that issues tokens for alice. It adds two features that mockoidc
// lacks: the client credentials grant, and publishing several keys. Any goroutine may use it.
type identityProvider struct {
	issuer, keysURL, tokenURL string

	key          atomic.Pointer[signingKey] // Signs new tokens.
	keySet       atomic.Pointer[jsonKeySet] // The published keys.
	javaRequests atomic.Int64               // The number of tokens that Java clients have requested.
}

type jsonKeySet struct {
	Keys []json.RawMessage `json:"keys"`
}

func startIdentityProvider(t *testing.T) *identityProvider {
	server, err := mockoidc.NewServer(nil)
	must(t, err)
	server.ClientID, server.ClientSecret = oauthClientID, password
	// Backdate the tokens, so that a new token is already past half of its lifetime. A Java client
	// can then be configured to renew it every second, and yet no token expires on a slow machine.
	server.AccessTTL = 5 * time.Hour
	server.FastForward(-3 * time.Hour)

	p := new(identityProvider)
	must(t, server.AddMiddleware(p.middleware(server)))
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	must(t, server.Start(listener, nil))
	t.Cleanup(func() { must(t, server.Server.Close()) })
	p.issuer, p.keysURL, p.tokenURL = server.Issuer(), server.JWKSEndpoint(), server.TokenEndpoint()
	p.key.Store(p.newKey(t))
	p.publishKeys(t, p.key.Load())
	return p
}

func (p *identityProvider) middleware(server *mockoidc.MockOIDC) func(http.Handler) http.Handler {
	var mu sync.Mutex // mockoidc is not safe for concurrent use.
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == mockoidc.JWKSEndpoint {
				_ = json.NewEncoder(w).Encode(p.keySet.Load()) // The node may have stopped.
				return
			}
			mu.Lock()
			defer mu.Unlock()
			if strings.HasPrefix(r.UserAgent(), "Java") {
				p.javaRequests.Add(1)
			}
			if r.FormValue("grant_type") == "client_credentials" { // Rewrite it as an authorization code grant.
				server.SessionStore.Store["alice"] = &mockoidc.Session{User: &mockoidc.MockUser{Subject: "alice"}}
				id, secret, _ := r.BasicAuth()
				r.Form = map[string][]string{"grant_type": {"authorization_code"}, "code": {"alice"}, "client_id": {id}, "client_secret": {secret}}
			}
			server.Keypair = p.key.Load().pair
			next.ServeHTTP(w, r)
		})
	}
}

func (p *identityProvider) brokerSettings() string {
	return fmt.Sprintf(`
sasl.oauthbearer.expected.issuer=%s
sasl.oauthbearer.expected.audience=%s
sasl.oauthbearer.jwks.endpoint.url=%s
moldau.oauthbearer.allowed.urls=%[3]s
`, p.issuer, oauthClientID, p.keysURL)
}

// publishKeys replaces the key set that the provider serves at its JWKS endpoint.
func (p *identityProvider) publishKeys(t *testing.T, keys ...*signingKey) {
	var all jsonKeySet
	for _, key := range keys {
		text, err := key.pair.JWKS()
		must(t, err)
		var one jsonKeySet
		must(t, json.Unmarshal(text, &one))
		all.Keys = append(all.Keys, one.Keys...)
	}
	p.keySet.Store(&all)
}

// fetchToken requests a token over HTTP, as an application does.
func (p *identityProvider) fetchToken(ctx context.Context) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, p.tokenURL, strings.NewReader("grant_type=client_credentials"))
	if err != nil {
		return "", err
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	req.SetBasicAuth(oauthClientID, password)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s answered %s", p.tokenURL, resp.Status)
	}
	var body struct {
		Token string `json:"access_token"`
	}
	err = json.NewDecoder(resp.Body).Decode(&body)
	return body.Token, err
}

// signingKey is a key of the provider. Tests use it to sign tokens that the provider would not issue.
type signingKey struct {
	pair               *mockoidc.Keypair
	issuer, aliceToken string
}

func (p *identityProvider) newKey(t *testing.T) *signingKey {
	pair, err := mockoidc.RandomKeypair(2048)
	must(t, err)
	key := &signingKey{pair: pair, issuer: p.issuer}
	key.aliceToken = key.signToken(t, nil)
	return key
}

// signToken returns a token for alice with some claims changed. A nil value removes a claim.
func (k *signingKey) signToken(t *testing.T, changes fields) string {
	now := time.Now().Unix()
	claims := fields{"sub": "alice", "iss": k.issuer, "aud": oauthClientID, "iat": now, "exp": now + 7200}.with(changes)
	maps.DeleteFunc(claims, func(_ string, value any) bool { return value == nil })
	token, err := k.pair.SignJWT(jwt.MapClaims(claims))
	must(t, err)
	return token
}
