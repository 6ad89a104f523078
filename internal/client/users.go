package client

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/moldau-broker/moldau/protocol/scram"
)

// AlterSCRAMCredentials deletes and sets SCRAM credentials, and returns the first error. Each user
// may appear only once in a call, because brokers accept only one change per user in a request.
func (cl *Client) AlterSCRAMCredentials(ctx context.Context, remove []kadm.DeleteSCRAM, set []kadm.UpsertSCRAM) error {
	results, err := cl.AlterUserSCRAMs(ctx, remove, set)
	for _, r := range results.Sorted() {
		if r.Err != nil {
			return WithMessage(r.Err, r.ErrMessage)
		}
	}
	return err
}

// mechanismsInOrderOfChange returns the SCRAM mechanisms, with that of the client's login last. If a
// user changes its own credential for that mechanism, the broker accepts no further change from it.
func (cl *Client) mechanismsInOrderOfChange() []scram.Mechanism {
	if logins, _ := cl.Raw.OptValue(kgo.SASL).([]sasl.Mechanism); len(logins) > 0 && logins[0].Name() == scram.SHA256.String() {
		return []scram.Mechanism{scram.SHA512, scram.SHA256}
	}
	return []scram.Mechanism{scram.SHA256, scram.SHA512} // PLAIN uses the credential of SHA-512.
}

// SetUserPassword creates a user or changes its password, for all SCRAM mechanisms.
func (cl *Client) SetUserPassword(ctx context.Context, name, password string) error {
	if name != strings.TrimSpace(name) {
		return fmt.Errorf("the user name %q begins or ends with a space; remove it", name)
	}
	for _, m := range cl.mechanismsInOrderOfChange() {
		set := []kadm.UpsertSCRAM{{User: name, Mechanism: kadm.ScramMechanism(m), Iterations: scram.MinIterations, Password: password}}
		if err := cl.AlterSCRAMCredentials(ctx, nil, set); err != nil {
			return fmt.Errorf("the %v password of user %s was not set: %w", m, name, err)
		}
	}
	return nil
}

// DeleteUser deletes all SCRAM credentials of a user, and reports whether there were any.
func (cl *Client) DeleteUser(ctx context.Context, name string) (bool, error) {
	found := false
	for _, m := range cl.mechanismsInOrderOfChange() {
		err := cl.AlterSCRAMCredentials(ctx, []kadm.DeleteSCRAM{{User: name, Mechanism: kadm.ScramMechanism(m)}}, nil)
		if err != nil && !errors.Is(err, kerr.ResourceNotFound) {
			return found, fmt.Errorf("the %v password of user %s was not deleted: %w", m, name, err)
		}
		found = found || err == nil
	}
	return found, nil
}
