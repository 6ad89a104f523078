// Package scram derives the SCRAM credentials that Kafka stores in its metadata log (RFC 5802,
// KIP-84). It also derives the passwords of delegation tokens (KIP-48). Like Kafka, it uses the UTF-8
// bytes of a password directly, without SASLprep normalization.
//
// The SCRAM exchange with a client is in package broker/internal/security/sasl.
package scram

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/sha512"
	"fmt"
	"hash"

	"github.com/moldau-broker/moldau/protocol/metadata"
)

// Mechanism is a SCRAM mechanism. Its value is the mechanism's number in Kafka's requests and records.
type Mechanism int8

// The mechanisms that Kafka supports.
const (
	SHA256 Mechanism = 1
	SHA512 Mechanism = 2
)

// Mechanisms lists all mechanisms.
var Mechanisms = [...]Mechanism{SHA256, SHA512}

// The range of iteration counts that Kafka accepts, including both ends.
const (
	MinIterations = 4096
	MaxIterations = 16384
)

// ParseMechanism finds a mechanism by its SASL name, such as SCRAM-SHA-256.
func ParseMechanism(name string) (Mechanism, bool) {
	for _, m := range Mechanisms {
		if m.String() == name {
			return m, true
		}
	}
	return 0, false
}

// IsValid reports whether m is a supported mechanism. For an invalid mechanism, the only other
// method that may be called is String.
func (m Mechanism) IsValid() bool { return m == SHA256 || m == SHA512 }

func (m Mechanism) String() string {
	switch m {
	case SHA256:
		return "SCRAM-SHA-256"
	case SHA512:
		return "SCRAM-SHA-512"
	}
	return "UNKNOWN"
}

func (m Mechanism) newHash() hash.Hash {
	if m == SHA256 {
		return sha256.New()
	}
	return sha512.New()
}

// Hash is the function H of RFC 5802.
func (m Mechanism) Hash(data []byte) []byte {
	h := m.newHash()
	h.Write(data)
	return h.Sum(nil)
}

// HMAC is the function HMAC of RFC 5802.
func (m Mechanism) HMAC(key []byte, text string) []byte {
	h := hmac.New(m.newHash, key)
	h.Write([]byte(text))
	return h.Sum(nil)
}

// SaltPassword derives the salted password with PBKDF2, which RFC 5802 calls Hi. It is slow by
// design. It fails only if Go runs in FIPS-only mode and the salt has fewer than 16 bytes.
func (m Mechanism) SaltPassword(password string, salt []byte, iterations int32) ([]byte, error) {
	salted, err := pbkdf2.Key(m.newHash, password, salt, int(iterations), m.newHash().Size())
	if err != nil {
		return nil, fmt.Errorf("%v: %w", m, err)
	}
	return salted, nil
}

// CredentialFromPassword returns what a broker stores to verify a user's password.
func (m Mechanism) CredentialFromPassword(user, password string, salt []byte, iterations int32) (*metadata.UserScramCredentialRecord, error) {
	salted, err := m.SaltPassword(password, salt, iterations)
	if err != nil {
		return nil, err
	}
	return m.CredentialFromSaltedPassword(user, salted, salt, iterations), nil
}

// CredentialFromSaltedPassword returns the credential that a broker stores, given a password that is already
// salted (see SaltPassword).
func (m Mechanism) CredentialFromSaltedPassword(user string, salted, salt []byte, iterations int32) *metadata.UserScramCredentialRecord {
	return &metadata.UserScramCredentialRecord{
		Name: user, Mechanism: int8(m), Salt: salt, Iterations: iterations,
		StoredKey: m.Hash(m.HMAC(salted, "Client Key")), ServerKey: m.HMAC(salted, "Server Key"),
	}
}

// DelegationTokenHMAC returns the HMAC of a delegation token. Its base64 form is the token's SCRAM password.
// secret is Kafka's delegation.token.secret.key.
func DelegationTokenHMAC(secret, tokenID string) []byte { return SHA512.HMAC([]byte(secret), tokenID) }
