package oauth

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

type claimSet = map[string]any

const nowSeconds = 1_000_000

var (
	testNow             = time.Unix(nowSeconds, 0)
	firstKey, secondKey = generateKey("first"), generateKey("second")
)

func generateKey(id string) jose.JSONWebKey {
	return jose.JSONWebKey{KeyID: id, Key: must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))}
}

// signToken returns a signed token for the user alice. The entries of changes override the valid
// default claims, and a nil value removes a claim.
func signToken(key jose.JSONWebKey, changes claimSet) string {
	claims := claimSet{"sub": "alice", "iss": "issuer", "aud": "kafka", "iat": nowSeconds, "exp": nowSeconds + 60}
	maps.Copy(claims, changes)
	maps.DeleteFunc(claims, func(_ string, v any) bool { return v == nil })
	algorithm := jose.ES256
	if _, symmetric := key.Key.([]byte); symmetric {
		algorithm = jose.HS256
	}
	signer := must(jose.NewSigner(jose.SigningKey{Algorithm: algorithm, Key: key}, nil))
	return must(must(signer.Sign(must(json.Marshal(claims)))).CompactSerialize())
}

func removeSignature(token string) string {
	return base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`)) + "." + strings.Split(token, ".")[1] + "."
}

// checkValidation validates token and checks the result. want is "user NAME" for a valid token, or else a
// part of the error message.
func checkValidation(t *testing.T, v *TokenValidator, name, token, want string) {
	t.Helper()
	user, _, err := v.Validate(t.Context(), testNow, token)
	got := "user " + user
	if err != nil {
		got = err.Error()
	}
	if !strings.Contains(got, want) || strings.Contains(got, "eyJ") { // Each JWT begins with eyJ.
		t.Errorf("%s: got %q, want %q without the token", name, got, want)
	}
}

func TestClaims(t *testing.T) {
	v := newFakeIdentityProvider(firstKey.Public()).newValidator()
	for name, tc := range map[string]struct {
		changes claimSet
		want    string
	}{
		"one of several audiences":    {claimSet{"aud": []string{"web", "kafka"}}, "user alice"},
		"another audience":            {claimSet{"aud": "kafka2"}, "audience"},
		"no audience":                 {claimSet{"aud": nil}, "audience"},
		"another issuer":              {claimSet{"iss": "issuer/"}, "issuer"},
		"a claim's name in capitals":  {claimSet{"iss": nil, "ISS": "issuer"}, "issuer"},
		"no expiry":                   {claimSet{"exp": nil}, "no expiry"},
		"an expiry that is no number": {claimSet{"exp": "never"}, "malformed"},
		"expired within the skew":     {claimSet{"exp": nowSeconds - 29}, "user alice"},
		"expired by the skew":         {claimSet{"exp": nowSeconds - 30}, "expired"},
		"early within the skew":       {claimSet{"nbf": nowSeconds + 30}, "user alice"},
		"too early":                   {claimSet{"nbf": nowSeconds + 31}, "not valid yet"},
		"no issue time":               {claimSet{"iat": nil}, "no issue time"},
		"issued in the future":        {claimSet{"iat": nowSeconds + 3600}, "user alice"},
		"a blank user":                {claimSet{"sub": " "}, "no user name"},
		"a very long token":           {claimSet{"x": strings.Repeat("x", maxTokenBytes)}, "longer than"},
	} {
		checkValidation(t, v, name, signToken(firstKey, tc.changes), tc.want)
	}
	v.UserClaim = "email"
	checkValidation(t, v, "sub does not replace another claim", signToken(firstKey, nil), "no user name")
	user, expires, err := v.Validate(t.Context(), testNow, signToken(firstKey, claimSet{"email": "a@b"}))
	if user != "a@b" || expires.Sub(testNow) != time.Minute || err != nil {
		t.Errorf("got %q for %v, error %v; want a@b for a minute", user, expires.Sub(testNow), err)
	}
}

// TestSignatures checks signature verification, including attacks that RFC 8725 describes.
func TestSignatures(t *testing.T) {
	valid, forged := signToken(firstKey, nil), signToken(firstKey, claimSet{"sub": "admin"})
	shared := jose.JSONWebKey{KeyID: "shared", Key: make([]byte, 32)}
	forEncryption, forES384 := generateKey("encryption"), generateKey("es384")
	forEncryption.Use, forES384.Algorithm = "enc", "ES384"
	synctest.Test(t, func(t *testing.T) {
		v := newFakeIdentityProvider(claimSet{"kty": "future"}, shared, forEncryption.Public(), forES384.Public(), firstKey.Public()).newValidator()
		for name, tc := range map[string]struct{ token, want string }{
			"unusable keys are skipped":   {valid, "user alice"},
			"no key id":                   {signToken(jose.JSONWebKey{Key: firstKey.Key}, nil), "user alice"},
			"another key without an id":   {signToken(generateKey(""), nil), "signature is invalid"},
			"another key with a known id": {signToken(generateKey("first"), nil), "signature is invalid"},
			"changed claims":              {forged[:strings.LastIndex(forged, ".")] + valid[strings.LastIndex(valid, "."):], "signature is invalid"},
			"the algorithm none":          {removeSignature(valid), "not a JWT that is signed"},
			"HMAC with a published key":   {signToken(shared, nil), "not a JWT that is signed"},
			"a key for encryption":        {signToken(forEncryption, nil), "no key"},
			"a key for another algorithm": {signToken(forES384, nil), "signature is invalid"},
		} {
			checkValidation(t, v, name, tc.token, tc.want)
		}
	})
}

func TestUnsignedTokens(t *testing.T) {
	v := &TokenValidator{AcceptUnsigned: true, UserClaim: "sub"}
	checkValidation(t, v, "an expiry with a fraction", removeSignature(signToken(firstKey, claimSet{"exp": nowSeconds + 1.5})), "user alice")
	checkValidation(t, v, "an expired token", removeSignature(signToken(firstKey, claimSet{"exp": 1})), "expired")
	checkValidation(t, v, "a signed token", signToken(firstKey, nil), "not an unsigned JWT")
}
