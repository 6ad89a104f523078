package sasl

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/internal/pattern"
	"github.com/moldau-broker/moldau/protocol/scram"
)

// These patterns parse the messages of a SCRAM client (RFC 5802). Like Kafka, the broker does not
// support channel binding. The broker has its own parser, because no SCRAM library for Go exposes
// Kafka's tokenauth extension.
var (
	scramClientFirst = pattern.CompileOnUse(`^(n,(?:a=(` + saslName + `))?,)(n=(` + saslName + `),r=([!-+\--~]+)((?:,[a-zA-Z]+=[^,]*)*))$`)
	scramClientFinal = pattern.CompileOnUse(`^(c=([^,]*),r=([^,]*)(?:,[a-zA-Z]+=[^,]*)*),p=([^,]*)$`)
	saslNameEscapes  = strings.NewReplacer("=2C", ",", "=3D", "=")
)

const saslName = `(?:[^=,\x00\x01]|=2C|=3D)+`

var errMalformedSCRAM = errors.New("the SCRAM message is malformed")

// scramExchange holds the broker's state during one SCRAM authentication.
type scramExchange struct {
	mechanism          scram.Mechanism
	account            scramAccount
	header             string // The GS2 header of the first message.
	clientNonce, nonce string // nonce is the client's nonce followed by the broker's.
	transcript         string // The signed parts of the messages so far.
}

// NewSCRAMExchange starts a SCRAM authentication. An unknown user gets a fake salt and fails only in
// the last step, so the failure looks like a wrong password.
func NewSCRAMExchange(m scram.Mechanism, users *UserAuthenticator) AuthExchange {
	x := &scramExchange{mechanism: m}
	return func(ctx context.Context, now time.Time, message string) (string, *Identity, error) {
		if x.transcript != "" {
			return x.verifyClientFinalMessage(message)
		}
		reply, err := x.handleClientFirstMessage(ctx, now, users, message)
		return reply, nil, err
	}
}

func (x *scramExchange) handleClientFirstMessage(ctx context.Context, now time.Time, users *UserAuthenticator, message string) (string, error) {
	m := scramClientFirst().FindStringSubmatch(message)
	if m == nil {
		return "", errMalformedSCRAM
	}
	header, authorizationID, signed, name, clientNonce, extensions := m[1], m[2], m[3], m[4], m[5], m[6]
	if authorizationID != "" && authorizationID != name {
		return "", errOtherAuthorizationID
	}
	name = saslNameEscapes.Replace(name)
	if slices.Contains(strings.Split(strings.ToLower(extensions), ","), "tokenauth=true") {
		x.account = users.delegationTokenAccount(ctx, now, x.mechanism, name)
	} else {
		x.account = users.userAccount(x.mechanism, name)
	}
	x.header, x.clientNonce, x.nonce = header, clientNonce, clientNonce+rand.Text()
	reply := fmt.Sprintf("r=%s,s=%s,i=%d", x.nonce, base64.StdEncoding.EncodeToString(x.account.Salt), x.account.Iterations)
	x.transcript = signed + "," + reply
	return reply, nil
}

func (x *scramExchange) verifyClientFinalMessage(message string) (string, *Identity, error) {
	m := scramClientFinal().FindStringSubmatch(message)
	if m == nil {
		return "", nil, errMalformedSCRAM
	}
	transcript, header, nonce := x.transcript+","+m[1], m[2], m[3]
	signature := x.mechanism.HMAC(x.account.StoredKey, transcript)
	proof, err := base64.StdEncoding.DecodeString(m[4])
	switch {
	case err != nil || len(proof) != len(signature):
		return "", nil, errMalformedSCRAM
	case header != "biws" && header != base64.StdEncoding.EncodeToString([]byte(x.header)):
		// The client must repeat the GS2 header of its first message (RFC 5802). The broker also
		// accepts "biws", which is base64 for the default header "n,,". Some clients send that value
		// even if their first header had an authorization id.
		return "", nil, errMalformedSCRAM
	case nonce != x.nonce && nonce != x.clientNonce+x.nonce: // librdkafka before 2.6.1 repeats its own nonce.
		return "", nil, errors.New("the client did not repeat the nonce")
	}
	clientKey := make([]byte, len(proof))
	subtle.XORBytes(clientKey, proof, signature)
	if err := x.account.verifyStoredKey(x.mechanism.Hash(clientKey)); err != nil {
		return "", nil, err
	}
	return "v=" + base64.StdEncoding.EncodeToString(x.mechanism.HMAC(x.account.ServerKey, transcript)), new(x.account.identity), nil
}
