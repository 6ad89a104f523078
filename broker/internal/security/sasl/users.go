package sasl

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"iter"
	"runtime"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/protocol/metadata"
	"github.com/moldau-broker/moldau/protocol/scram"
)

// CredentialStore has the users and delegation tokens of the cluster. A metadata image implements it.
type CredentialStore interface {
	SCRAMCredential(mechanism int8, user string) (*metadata.UserScramCredentialRecord, bool)
	SCRAMCredentials() iter.Seq[*metadata.UserScramCredentialRecord]
	DelegationToken(id string) (*metadata.DelegationTokenRecord, bool)
}

// Users verifies clients against a CredentialStore. Any goroutine may use it.
type Users struct {
	store       func() CredentialStore
	tokenSecret string
	// saltKey is the random key for invented salts. A key derived from a password or another chosen
	// secret would let every client test guesses of that secret offline.
	saltKey []byte
	// hashing has a slot for each password that is being hashed. It keeps half of the cores free
	// for other clients.
	hashing chan struct{}
}

// NewUsers returns Users. store returns the newest credentials. tokenSecret is Kafka's
// delegation.token.secret.key; if it is empty, no delegation token is valid.
func NewUsers(store func() CredentialStore, tokenSecret string) *Users {
	return &Users{
		store: store, tokenSecret: tokenSecret, saltKey: []byte(rand.Text()),
		hashing: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2)),
	}
}

// account is a credential and the identity that it proves.
type account struct {
	*metadata.UserScramCredentialRecord
	identity Identity
	missing  error // If not nil, the credential is invented, and this is the reason.
}

// verifyStoredKey compares the key that a client's password yields with the stored one.
func (a account) verifyStoredKey(key []byte) error {
	switch equal := hmac.Equal(key, a.StoredKey); {
	case a.missing != nil:
		return a.missing
	case !equal:
		return wrongPasswordError(a.identity.User)
	}
	return nil
}

func (u *Users) userAccount(m scram.Mechanism, name string) account {
	invented := u.inventAccount(m, name, errUnknownUser) // For known users too, so that both take the same time.
	if c, ok := u.store().SCRAMCredential(int8(m), name); ok && c.Iterations >= scram.MinIterations {
		return account{UserScramCredentialRecord: c, identity: Identity{User: c.Name}}
	}
	return invented
}

// inventAccount returns an account that no password matches. Its salt looks like that of a real
// user, and stays the same while this process runs.
func (u *Users) inventAccount(m scram.Mechanism, name string, reason error) account {
	model := &metadata.UserScramCredentialRecord{Salt: make([]byte, 32), Iterations: scram.MinIterations}
	for c := range u.store().SCRAMCredentials() {
		model = c
		break
	}
	salt := scram.SHA512.HMAC(u.saltKey, "salt "+m.String()+name)
	salt = salt[:min(len(salt), len(model.Salt))]
	// Kafka's own tools write salts in base 36.
	if digits := "0123456789abcdefghijklmnopqrstuvwxyz"; strings.Trim(string(model.Salt), digits) == "" {
		for i, b := range salt {
			salt[i] = digits[int(b)%len(digits)]
		}
	}
	return account{
		UserScramCredentialRecord: &metadata.UserScramCredentialRecord{Salt: salt, Iterations: model.Iterations, StoredKey: m.Hash(nil)},
		missing:                   reason,
	}
}

func (u *Users) tokenAccount(ctx context.Context, now time.Time, m scram.Mechanism, id string) account {
	t, ok := u.store().DelegationToken(id)
	if !ok || u.tokenSecret == "" || t.ExpirationTimestamp < now.UnixMilli() {
		// The prefix keeps this salt different from that of an unknown user with the same name.
		return u.inventAccount(m, "\x00"+id, errors.New("the delegation token does not exist or has expired"))
	}
	password := base64.StdEncoding.EncodeToString(scram.TokenHMAC(u.tokenSecret, id))
	c, err := u.hashPassword(ctx, m, password, []byte(rand.Text()), scram.MinIterations)
	if err != nil {
		return u.inventAccount(m, id, err)
	}
	_, owner, _ := strings.Cut(t.Owner, ":")
	return account{UserScramCredentialRecord: c, identity: Identity{User: owner, Expires: time.UnixMilli(t.ExpirationTimestamp), ByToken: true}}
}

// CheckPassword is a PasswordCheck against a user's SCRAM credential. It prefers SCRAM-SHA-512.
func (u *Users) CheckPassword(ctx context.Context, user, password string) error {
	m := scram.SHA512
	a, other := u.userAccount(m, user), u.userAccount(scram.SHA256, user)
	if a.missing != nil && other.missing == nil {
		m, a = scram.SHA256, other
	}
	c, err := u.hashPassword(ctx, m, password, a.Salt, a.Iterations)
	if err != nil {
		return err
	}
	return a.verifyStoredKey(c.StoredKey)
}

func (u *Users) hashPassword(ctx context.Context, m scram.Mechanism, password string, salt []byte, iterations int32) (*metadata.UserScramCredentialRecord, error) {
	select {
	case u.hashing <- struct{}{}:
		defer func() { <-u.hashing }()
		return m.Credential("", password, salt, iterations)
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}
