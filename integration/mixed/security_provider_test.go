//go:build mixed

package mixed

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"
)

// allowedURLs begins the option of a JVM that lets Kafka's code reach an identity provider.
const allowedURLs = "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls="

var base64URL = base64.RawURLEncoding.EncodeToString

// identityProvider serves its public key and a token for alice. Any goroutine may use it.
type identityProvider struct {
	keysURL, tokenURL string
	key               atomic.Pointer[signingKey]
}

type signingKey struct {
	id         string
	private    *rsa.PrivateKey
	aliceToken string
}

func startIdentityProvider(t *testing.T) *identityProvider {
	p, mux := new(identityProvider), http.NewServeMux()
	p.key.Store(newSigningKey(t, "first"))
	mux.HandleFunc("/keys", func(w http.ResponseWriter, _ *http.Request) {
		key := p.key.Load()
		fmt.Fprintf(w, `{"keys":[{"kty":"RSA","use":"sig","alg":"RS256","e":"AQAB","kid":%q,"n":%q}]}`, key.id, base64URL(key.private.N.Bytes()))
	})
	mux.HandleFunc("/token", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"access_token":%q}`, p.key.Load().aliceToken)
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	p.keysURL, p.tokenURL = server.URL+"/keys", server.URL+"/token"
	return p
}

func (p *identityProvider) settings() string {
	return "sasl.oauthbearer.expected.issuer=provider\nsasl.oauthbearer.expected.audience=kafka\nsasl.oauthbearer.jwks.endpoint.url=" + p.keysURL + "\n"
}

func newSigningKey(t *testing.T, id string) *signingKey {
	private, err := rsa.GenerateKey(rand.Reader, 2048)
	must(t, err)
	key := &signingKey{id: id, private: private}
	key.aliceToken = key.sign(t, nil)
	return key
}

// sign returns a token for alice with some claims changed. A nil value removes a claim.
func (k *signingKey) sign(t *testing.T, changes fields) string {
	now := time.Now().Unix()
	claims := fields{"sub": "alice", "iss": "provider", "aud": "kafka", "iat": now, "exp": now + 7200}.with(changes)
	maps.DeleteFunc(claims, func(_ string, value any) bool { return value == nil })
	payload, err := json.Marshal(claims)
	must(t, err)
	text := base64URL(fmt.Appendf(nil, `{"alg":"RS256","kid":%q}`, k.id)) + "." + base64URL(payload)
	digest := sha256.Sum256([]byte(text))
	signature, err := rsa.SignPKCS1v15(nil, k.private, crypto.SHA256, digest[:])
	must(t, err)
	return text + "." + base64URL(signature)
}
