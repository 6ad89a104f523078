package sasl

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"strings"
	"time"
)

// PasswordVerifier returns an error unless the user has this password. It should take the same time for
// known and unknown users.
type PasswordVerifier func(ctx context.Context, user, password string) error

// errUnknownUser does not include the user name, because people sometimes enter their password as
// the user name by mistake.
var errUnknownUser = errors.New("the user does not exist")

func newWrongPasswordError(user string) error { return fmt.Errorf("the password of %q is wrong", user) }

// NewStaticPasswordVerifier returns a PasswordVerifier that uses a fixed map of user names to passwords.
func NewStaticPasswordVerifier(passwords map[string]string) PasswordVerifier {
	hashes := map[string][sha256.Size]byte{} // Comparing hashes hides the length of a password.
	for user, password := range passwords {
		hashes[user] = sha256.Sum256([]byte(password))
	}
	return func(_ context.Context, user, password string) error {
		want, exists := hashes[user]
		got := sha256.Sum256([]byte(password))
		switch equal := subtle.ConstantTimeCompare(got[:], want[:]) == 1; {
		case !exists:
			return errUnknownUser
		case !equal:
			return newWrongPasswordError(user)
		}
		return nil
	}
}

// NewPlainExchange returns an exchange of the mechanism PLAIN (RFC 4616).
func NewPlainExchange(check PasswordVerifier) AuthExchange {
	return func(ctx context.Context, _ time.Time, message string) (string, *Identity, error) {
		fields := strings.SplitN(message, "\x00", 4)
		if len(fields) != 3 {
			return "", nil, &AuthenticationError{Message: fmt.Sprintf("Invalid SASL/PLAIN response: expected 3 tokens, got %d", len(fields))}
		}
		authorizationID, user, password := fields[0], fields[1], fields[2]
		switch {
		case user == "":
			return "", nil, &AuthenticationError{Message: "Authentication failed: username not specified"}
		case password == "":
			return "", nil, &AuthenticationError{Message: "Authentication failed: password not specified"}
		}
		if err := check(ctx, user, password); err != nil {
			return "", nil, &AuthenticationError{"Authentication failed: Invalid username or password", err}
		}
		if authorizationID != "" && authorizationID != user {
			return "", nil, errOtherAuthorizationID
		}
		return "", &Identity{User: strings.Clone(user)}, nil // The copy lets the password be freed.
	}
}
