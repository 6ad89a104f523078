package bench

import (
	"context"
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/sha512"
	"crypto/subtle"
	"encoding/base64"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl"
)

// The credential that the security benchmark creates on its own brokers.
const (
	loginUser       = "bench"
	loginPassword   = "bench"
	loginSalt       = "salt-of-moldau-bench"
	loginIterations = 4096
)

func deriveSaltedPassword() ([]byte, error) {
	return pbkdf2.Key(sha512.New, loginPassword, []byte(loginSalt), loginIterations, sha512.Size)
}

// precomputedSCRAMMechanism logs in as loginUser with SCRAM-SHA-512, using a salted password that was
// computed in advance. franz-go's own mechanism computes the salted password for every login. That is
// so slow that the logins would not reach the broker at the same time.
//
// Use this type only in benchmarks: its nonce is fixed, and it does not verify the broker.
type precomputedSCRAMMechanism struct{ saltedPassword []byte }

const scramClientFirst = "n=" + loginUser + ",r=nonce"

func (precomputedSCRAMMechanism) Name() string { return "SCRAM-SHA-512" }

func (s precomputedSCRAMMechanism) Authenticate(context.Context, string) (sasl.Session, []byte, error) {
	return s, []byte("n,," + scramClientFirst), nil
}

func (s precomputedSCRAMMechanism) Challenge(message []byte) (done bool, reply []byte, err error) {
	if strings.HasPrefix(string(message), "v=") {
		return true, nil, nil
	}
	nonce, _, _ := strings.Cut(string(message), ",")
	final, clientKey := "c=biws,"+nonce, hmacSHA512(s.saltedPassword, "Client Key")
	storedKey := sha512.Sum512(clientKey)
	proof := hmacSHA512(storedKey[:], scramClientFirst+","+string(message)+","+final)
	subtle.XORBytes(proof, proof, clientKey)
	return false, []byte(final + ",p=" + base64.StdEncoding.EncodeToString(proof)), nil
}

func hmacSHA512(key []byte, text string) []byte {
	mac := hmac.New(sha512.New, key)
	mac.Write([]byte(text))
	return mac.Sum(nil)
}
