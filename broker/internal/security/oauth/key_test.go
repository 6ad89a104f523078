package oauth

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"log/slog"
	"maps"
	"strings"
	"testing"

	"github.com/go-jose/go-jose/v4"
)

// TestKeysOfProviders checks which spellings of a key sign a valid token, and that a skipped key is logged once.
func TestKeysOfProviders(t *testing.T) {
	rsaKey, ecKey := must(rsa.GenerateKey(rand.Reader, 2048)), firstKey.Key.(*ecdsa.PrivateKey)
	point := must(ecKey.PublicKey.Bytes())
	certificate := func(key, signer any) []string {
		c := new(x509.Certificate)
		return []string{base64.URLEncoding.EncodeToString(must(x509.CreateCertificate(rand.Reader, c, c, key, signer)))}
	}
	for name, tc := range map[string]struct {
		key           any
		changes       claimSet
		thumbprint    string // In the token.
		want, wantLog string
	}{
		"padded Base64":                {key: rsaKey, changes: claimSet{"n": base64.URLEncoding.EncodeToString(rsaKey.N.Bytes())}, want: "user alice"},
		"plain Base64, a leading zero": {key: rsaKey, changes: claimSet{"n": append([]byte{0}, rsaKey.N.Bytes()...)}, want: "user alice"},
		"a coordinate with a sign":     {key: ecKey, changes: claimSet{"x": append([]byte{0}, point[1:33]...)}, want: "user alice"},
		"an odd thumbprint":            {key: ecKey, changes: claimSet{"x5t": "0A:1B=", "x5t#S256": "?"}, thumbprint: "0A:1B=", want: "user alice"},
		"another thumbprint":           {key: ecKey, changes: claimSet{"x5t": "a"}, thumbprint: "b", want: "signature is invalid"},
		"its certificate":              {key: ecKey, changes: claimSet{"x5c": certificate(ecKey.Public(), ecKey)}, want: "user alice"},
		"another certificate":          {key: ecKey, changes: claimSet{"x5c": certificate(rsaKey.Public(), ecKey)}, want: "no key", wantLog: "do not match"},
		"a short key":                  {key: must(rsa.GenerateKey(rand.Reader, 1024)), want: "no key", wantLog: "1024 bits"},
		"no Base64":                    {key: ecKey, changes: claimSet{"x": "!"}, want: "no key", wantLog: "base64"},
		"a key for encryption":         {key: ecKey, changes: claimSet{"use": "enc"}, want: "no key", wantLog: "not for signatures"},
		"other operations":             {key: ecKey, changes: claimSet{"key_ops": []string{"wrapKey"}}, want: "no key", wantLog: "not for signatures"},
	} {
		private, published, algorithm := jose.JSONWebKey{KeyID: "k", Key: tc.key}, claimSet{}, jose.RS256
		if tc.key == any(ecKey) {
			algorithm = jose.ES256
		}
		json.Unmarshal(must(json.Marshal(private.Public())), &published)
		maps.Copy(published, tc.changes)
		options := new(jose.SignerOptions)
		if tc.thumbprint != "" {
			options.WithHeader("x5t", tc.thumbprint)
		}
		signer := must(jose.NewSigner(jose.SigningKey{Algorithm: algorithm, Key: private}, options))
		claims := must(json.Marshal(claimSet{"sub": "alice", "iss": "issuer", "aud": "kafka", "iat": nowSeconds, "exp": nowSeconds + 60}))

		var log strings.Builder
		v := newFakeIdentityProvider(published).newValidator()
		v.Keys.log = slog.New(slog.NewTextHandler(&log, nil))
		checkValidation(t, v, name, must(must(signer.Sign(claims)).CompactSerialize()), tc.want)
		v.Keys.refresh(t.Context())
		if strings.Count(log.String(), "key_id=k") != min(1, len(tc.wantLog)) || !strings.Contains(log.String(), tc.wantLog) {
			t.Errorf("%s: the log is %q, want one line with %q", name, log.String(), tc.wantLog)
		}
	}
}
