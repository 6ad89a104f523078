package encrypted

import (
	"bytes"
	"crypto/hkdf"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"

	"filippo.io/age"
)

// Keys are the secret keys of an [Store] store. The first encrypts, and all decrypt.
type Keys []secretKey

type secretKey struct {
	identity *age.X25519Identity
	// id is the beginning of the public key. Each object names it, so that an error can say which key is missing.
	id  string
	mac []byte // The key of the HMAC in a header.
}

const keyIDBytes = 12

// NewKeyFile returns the text of a file with one new key, as age-keygen writes it.
func NewKeyFile() ([]byte, error) {
	identity, err := age.GenerateX25519Identity() //nolint:staticcheck // The store never sees the public key, which a quantum computer would need.
	if err != nil {
		return nil, err
	}
	return fmt.Appendf(nil, "# public key: %v\n%v\n", identity.Recipient(), identity), nil
}

// ParseKeys parses a file of age with one key a line. No error repeats its text.
func ParseKeys(text []byte) (keys Keys, err error) {
	for i, line := range strings.Split(string(bytes.TrimSpace(text)), "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		identity, err := age.ParseX25519Identity(line)
		if err != nil {
			return nil, fmt.Errorf("line %d is no key of the form AGE-SECRET-KEY-1...; moldau remote new-key writes one", i+1)
		}
		mac, err := hkdf.Key(sha256.New, []byte(identity.String()), nil, "moldau object name", sha256.Size)
		if err != nil {
			return nil, err
		}
		keys = append(keys, secretKey{identity, identity.Recipient().String()[:keyIDBytes], mac})
	}
	if len(keys) == 0 {
		return nil, errors.New("it has no key; moldau remote new-key writes one")
	}
	return keys, nil
}

// String names the keys by the beginnings of their public keys.
func (keys Keys) String() string {
	var ids []string
	for _, k := range keys {
		ids = append(ids, k.id+"...")
	}
	return strings.Join(ids, ", ")
}
