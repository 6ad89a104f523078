package security

import (
	"crypto/rand"
	"fmt"
	"strings"

	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/metadata"
	"github.com/moldau-broker/moldau/protocol/scram"
)

// User is a user name with its password.
type User struct{ Name, Password string }

// ParseUsers parses the setting moldau.users: NAME:PASSWORD, separated by commas or line breaks.
// It skips blank lines and comments.
func ParseUsers(text string) ([]User, error) {
	var users []User
	var items []string
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); !strings.HasPrefix(line, "#") {
			items = append(items, config.SplitList(line)...)
		}
	}
	for i, item := range items {
		name, password, _ := strings.Cut(item, ":")
		if name == "" || password == "" {
			return nil, fmt.Errorf("setting %s: entry %d is not NAME:PASSWORD; a password cannot contain a comma", config.FirstUsers, i+1)
		}
		if name[0] == '"' || name[0] == '\'' {
			return nil, fmt.Errorf("setting %s: entry %d begins with a quote, which would be part of the name; remove the quotes", config.FirstUsers, i+1)
		}
		if strings.HasPrefix(item, "${") || strings.HasPrefix(password, "${") {
			return nil, fmt.Errorf("setting %s: entry %d has a reference ${...} that was not replaced; check config.providers", config.FirstUsers, i+1)
		}
		users = append(users, User{name, password})
	}
	return users, nil
}

// NewSCRAMCredentials returns the credentials of the users for all SCRAM mechanisms, with random salts.
func NewSCRAMCredentials(users ...User) ([]*metadata.UserScramCredentialRecord, error) {
	var out []*metadata.UserScramCredentialRecord
	for _, u := range users {
		for _, m := range scram.Mechanisms {
			salt := make([]byte, 32)
			rand.Read(salt)
			c, err := m.CredentialFromPassword(u.Name, u.Password, salt, scram.MinIterations)
			if err != nil {
				return nil, err
			}
			out = append(out, c)
		}
	}
	return out, nil
}
