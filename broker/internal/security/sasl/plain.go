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

// PasswordVerifier returns the identity of the user, or an error unless the user has this password. It
// should take the same time for known and unknown users.
type PasswordVerifier func(ctx context.Context, user, password string) (*Identity, error)

// errUnknownUser does not include the user name, because people sometimes enter their password as
// the user name by mistake.
var errUnknownUser = errors.New("the user does not exist")

// wrongPasswordError has the name of a user that exists.
type wrongPasswordError string

func (user wrongPasswordError) Error() string {
	return fmt.Sprintf("the password of %q is wrong", string(user))
}

// UserOfFailure returns the user for which a client has sent a wrong password. It returns "" for all other errors.
func UserOfFailure(err error) string {
	if failure, ok := errors.AsType[*AuthenticationError](err); ok {
		err = failure.Cause
	}
	user, _ := errors.AsType[wrongPasswordError](err)
	return string(user)
}

// NewStaticPasswordVerifier returns a PasswordVerifier that uses a fixed map of user names to passwords.
// If others is not nil, it verifies the users that are not in the map.
func NewStaticPasswordVerifier(passwords map[string]string, others PasswordVerifier) PasswordVerifier {
	hashes := map[string][sha256.Size]byte{} // Comparing hashes hides the length of a password.
	for user, password := range passwords {
		hashes[user] = sha256.Sum256([]byte(password))
	}
	return func(ctx context.Context, user, password string) (*Identity, error) {
		want, exists := hashes[user]
		got := sha256.Sum256([]byte(password))
		switch equal := subtle.ConstantTimeCompare(got[:], want[:]) == 1; {
		case !exists && others != nil:
			return others(ctx, user, password)
		case !exists:
			return nil, errUnknownUser
		case !equal:
			return nil, wrongPasswordError(user)
		}
		return &Identity{User: strings.Clone(user)}, nil // The copy lets the password be freed.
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
		id, err := check(ctx, user, password)
		if err != nil {
			return "", nil, &AuthenticationError{"Authentication failed: Invalid username or password", err}
		}
		if authorizationID != "" && authorizationID != user {
			return "", nil, errOtherAuthorizationID
		}
		return "", id, nil
	}
}
