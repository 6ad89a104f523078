package oauth

import (
	"crypto/rsa"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4"
)

// minRSABits is the smallest RSA key that may sign a token (RFC 7518), as in Kafka.
const minRSABits = 2048

var errNotForSignatures = errors.New("the key is not for signatures")

// signingKey is a public key of the identity provider.
type signingKey struct {
	jose.JSONWebKey
	// thumbprints has x5t and x5t#S256 as the provider writes them. They are only names, so any text is valid.
	thumbprints map[jose.HeaderKey]string
}

// mayHaveSigned reports whether the key fits the header of a token.
func (k signingKey) mayHaveSigned(h jose.Header) bool {
	for name, own := range k.thumbprints {
		if other, ok := h.ExtraHeaders[name]; ok && own != "" && other != own {
			return false
		}
	}
	return k.Algorithm == "" || k.Algorithm == h.Algorithm
}

// publicMembers has the members of a JWK that package jose gets to see.
type publicMembers struct {
	Type      string   `json:"kty"`
	ID        string   `json:"kid,omitempty"`
	Algorithm string   `json:"alg,omitempty"`
	Curve     string   `json:"crv,omitempty"`
	N         string   `json:"n,omitempty"`
	E         string   `json:"e,omitempty"`
	X         string   `json:"x,omitempty"`
	Y         string   `json:"y,omitempty"`
	Chain     []string `json:"x5c,omitempty"`
}

// parseSigningKey reads one key of a key set. Like Kafka's library, it accepts each variant of Base64, and
// numbers with too many or too few leading zeros. The result has its id even after an error.
func parseSigningKey(text []byte) (key signingKey, err error) {
	var raw struct {
		publicMembers
		Use        string   `json:"use"`
		Operations []string `json:"key_ops"`
		SHA1       string   `json:"x5t"`
		SHA256     string   `json:"x5t#S256"`
	}
	err = json.Unmarshal(text, &raw)
	key.KeyID, key.thumbprints = raw.ID, map[jose.HeaderKey]string{"x5t": raw.SHA1, "x5t#S256": raw.SHA256}
	switch {
	case err != nil:
		return key, err
	case raw.Use != "" && raw.Use != "sig", raw.Operations != nil && !slices.Contains(raw.Operations, "verify"):
		return key, errNotForSignatures
	case !slices.Contains([]string{"RSA", "EC", "OKP"}, raw.Type):
		return key, fmt.Errorf("the type %.32q is not RSA, EC or OKP", raw.Type)
	}
	if text, err = raw.strictJSON(); err != nil {
		return key, err
	}
	if err := key.UnmarshalJSON(text); err != nil {
		key.KeyID = raw.ID
		return key, err
	}
	if k, ok := key.Key.(*rsa.PublicKey); ok && k.N.BitLen() < minRSABits {
		return key, fmt.Errorf("the RSA key has %d bits, fewer than %d", k.N.BitLen(), minRSABits)
	}
	return key, nil
}

// strictJSON returns the key in the encoding that RFC 7517 demands.
func (m publicMembers) strictJSON() ([]byte, error) {
	size := map[string]int{"P-256": 32, "P-384": 48, "P-521": 66}[m.Curve]
	for _, member := range []*string{&m.N, &m.E, &m.X, &m.Y} {
		value, err := decodeAnyBase64(*member)
		if err != nil {
			return nil, err
		}
		if n := new(big.Int).SetBytes(value); m.Type == "EC" && len(value) > 0 && n.BitLen() <= 8*size {
			value = n.FillBytes(make([]byte, size))
		}
		*member = base64.RawURLEncoding.EncodeToString(value)
	}
	if len(m.Chain) > 0 { // Package jose checks that the first certificate has the same key.
		first, err := decodeAnyBase64(m.Chain[0])
		if err != nil {
			return nil, err
		}
		m.Chain = []string{base64.StdEncoding.EncodeToString(first)}
	}
	return json.Marshal(m)
}

func decodeAnyBase64(text string) ([]byte, error) {
	return base64.RawURLEncoding.DecodeString(strings.NewReplacer("+", "-", "/", "_", " ", "", "=", "").Replace(text))
}
