package sasl

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"iter"
	"runtime"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/internal/tagged/login"
	"github.com/moldau-broker/moldau/protocol/metadata"
	"github.com/moldau-broker/moldau/protocol/scram"
)

// CredentialStore looks up the cluster's SCRAM credentials and delegation tokens. controller.Image,
// a snapshot of the cluster metadata, implements it.
type CredentialStore interface {
	SCRAMCredential(mechanism int8, user string) (*metadata.UserScramCredentialRecord, bool)
	SCRAMCredentials() iter.Seq[*metadata.UserScramCredentialRecord]
	DelegationToken(id string) (*metadata.DelegationTokenRecord, bool)
}

// UserAuthenticator verifies clients against a CredentialStore. It is safe for concurrent use.
type UserAuthenticator struct {
	store       func() CredentialStore
	tokenSecret string
	// saltKey is a random key from which the fake salts of unknown users are derived. It must not
	// come from a password or another configured secret, because any client could then use a fake
	// salt to guess that secret offline.
	saltKey []byte
	// hashing is a semaphore that limits how many passwords are hashed at the same time. It keeps
	// half of the CPU cores free for other work.
	hashing chan struct{}
}

// NewUserAuthenticator returns an authenticator that calls store to get the newest credentials.
// tokenSecret is Kafka's delegation.token.secret.key. If tokenSecret is empty, no delegation token is
// valid.
func NewUserAuthenticator(store func() CredentialStore, tokenSecret string) *UserAuthenticator {
	return &UserAuthenticator{
		store: store, tokenSecret: tokenSecret, saltKey: []byte(rand.Text()),
		hashing: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2)),
	}
}

// scramAccount holds a SCRAM credential, and the identity that a client gets after it logs in with that
// credential.
type scramAccount struct {
	*metadata.UserScramCredentialRecord
	identity Identity
	missing  error // Set only for a decoy account. It says why there is no real credential.
}

// verifyStoredKey compares the key derived from the client's password with the account's StoredKey,
// and returns an error if they differ. It always fails for a decoy account, which stands in for an
// unknown user or an invalid token.
func (a scramAccount) verifyStoredKey(key []byte) error {
	switch equal := hmac.Equal(key, a.StoredKey); {
	case a.missing != nil:
		return a.missing
	case !equal:
		return wrongPasswordError(a.identity.User)
	}
	return nil
}

func (u *UserAuthenticator) userAccount(m scram.Mechanism, name string) scramAccount {
	invented := u.newDecoyAccount(m, name, errUnknownUser) // Always built, so that known and unknown users take the same time.
	if c, ok := u.store().SCRAMCredential(int8(m), name); ok && c.Iterations >= scram.MinIterations {
		revoked := func(time.Time) bool {
			current, ok := u.store().SCRAMCredential(int8(m), c.Name)
			return !ok || !bytes.Equal(current.StoredKey, c.StoredKey)
		}
		credential := &login.Credential{User: c.Name, Mechanism: int8(m), StoredKey: c.StoredKey}
		return scramAccount{UserScramCredentialRecord: c, identity: Identity{User: c.Name, revoked: revoked, credential: credential}}
	}
	return invented
}

// newDecoyAccount returns a fake account that no password matches, so that a client cannot tell
// whether a user exists. The fake salt looks like a real user's salt, and stays the same while this
// process runs.
func (u *UserAuthenticator) newDecoyAccount(m scram.Mechanism, name string, reason error) scramAccount {
	model := &metadata.UserScramCredentialRecord{Salt: make([]byte, 32), Iterations: scram.MinIterations}
	for c := range u.store().SCRAMCredentials() {
		model = c
		break
	}
	salt := scram.SHA512.HMAC(u.saltKey, "salt "+m.String()+name)
	salt = salt[:min(len(salt), len(model.Salt))]
	// Make the fake salt look like a real salt. Kafka's tools generate salts that contain only 0-9
	// and a-z. If the real salt is of that kind, use the same characters.
	if digits := "0123456789abcdefghijklmnopqrstuvwxyz"; strings.Trim(string(model.Salt), digits) == "" {
		for i, b := range salt {
			salt[i] = digits[int(b)%len(digits)]
		}
	}
	return scramAccount{
		UserScramCredentialRecord: &metadata.UserScramCredentialRecord{Salt: salt, Iterations: model.Iterations, StoredKey: m.Hash(nil)},
		missing:                   reason,
	}
}

func (u *UserAuthenticator) delegationTokenAccount(ctx context.Context, now time.Time, m scram.Mechanism, id string) scramAccount {
	t, ok := u.store().DelegationToken(id)
	if !ok || u.tokenSecret == "" || t.ExpirationTimestamp < now.UnixMilli() {
		// Use a fake account for the invalid token. The fake salt is derived from the account name.
		// The "\x00" prefix ensures that a token and an unknown user with the same name get different
		// salts.
		return u.newDecoyAccount(m, "\x00"+id, errors.New("the delegation token does not exist or has expired"))
	}
	password := base64.StdEncoding.EncodeToString(scram.DelegationTokenHMAC(u.tokenSecret, id))
	c, err := u.hashPassword(ctx, m, password, []byte(rand.Text()), scram.MinIterations)
	if err != nil {
		return u.newDecoyAccount(m, id, err)
	}
	_, owner, _ := strings.Cut(t.Owner, ":")
	revoked := func(now time.Time) bool {
		current, ok := u.store().DelegationToken(t.TokenID)
		return !ok || current.ExpirationTimestamp < now.UnixMilli()
	}
	return scramAccount{UserScramCredentialRecord: c, identity: Identity{
		User: owner, Expires: time.UnixMilli(t.ExpirationTimestamp), ByToken: true, revoked: revoked, credential: &login.Credential{TokenID: t.TokenID},
	}}
}

// CheckPassword verifies a plain password against the user's SCRAM credential. It uses the
// SCRAM-SHA-512 credential if the user has credentials for both mechanisms.
func (u *UserAuthenticator) CheckPassword(ctx context.Context, user, password string) (*Identity, error) {
	m := scram.SHA512
	a, other := u.userAccount(m, user), u.userAccount(scram.SHA256, user)
	if a.missing != nil && other.missing == nil {
		m, a = scram.SHA256, other
	}
	return u.checkPasswordOf(ctx, m, a, password)
}

// PasswordVerifier returns a verifier that accepts the same passwords as an exchange of the mechanism.
func (u *UserAuthenticator) PasswordVerifier(m scram.Mechanism) PasswordVerifier {
	return func(ctx context.Context, user, password string) (*Identity, error) {
		return u.checkPasswordOf(ctx, m, u.userAccount(m, user), password)
	}
}

func (u *UserAuthenticator) checkPasswordOf(ctx context.Context, m scram.Mechanism, a scramAccount, password string) (*Identity, error) {
	c, err := u.hashPassword(ctx, m, password, a.Salt, a.Iterations)
	if err == nil {
		err = a.verifyStoredKey(c.StoredKey)
	}
	if err != nil {
		return nil, err
	}
	return new(a.identity), nil
}

func (u *UserAuthenticator) hashPassword(ctx context.Context, m scram.Mechanism, password string, salt []byte, iterations int32) (*metadata.UserScramCredentialRecord, error) {
	select {
	case u.hashing <- struct{}{}:
		defer func() { <-u.hashing }()
		return m.CredentialFromPassword("", password, salt, iterations)
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}
