package kafkatools

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/cmd/moldau/internal/zookeeper"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/pattern"
	"github.com/moldau-broker/moldau/protocol/scram"
)

func isSCRAMMechanism(name string) bool {
	_, ok := scram.ParseMechanism(name)
	return ok
}

// credentialPattern matches the value of a setting such as SCRAM-SHA-256. The iteration count has at
// most nine digits, so that it fits into an int32.
var credentialPattern = pattern.CompileOnUse(`^(?:iterations=(-?[0-9]{1,9}),)?password=(.+)$`)

// parseSCRAMPasswords returns the passwords in set. Each key is the name of a mechanism, such as SCRAM-SHA-256.
func parseSCRAMPasswords(user string, set properties) (upserts []kadm.UpsertSCRAM, _ error) {
	for _, m := range scram.Mechanisms {
		value, ok := set[m.String()]
		if !ok {
			continue
		}
		parts := credentialPattern().FindStringSubmatch(value)
		if parts == nil {
			return nil, newIllegalArgumentException(fmt.Sprintf("Invalid credential property %v=%s; use [password=...] or [iterations=N,password=...]", m, client.Hidden))
		}
		iterations := int32(scram.MinIterations)
		if n, err := strconv.ParseInt(parts[1], 10, 32); err == nil && n != -1 {
			iterations = int32(n)
		}
		if iterations < scram.MinIterations {
			return nil, newIllegalArgumentException(fmt.Sprintf("Iterations %d is less than the minimum %d required for %v", iterations, scram.MinIterations, m))
		}
		upserts = append(upserts, kadm.UpsertSCRAM{User: user, Mechanism: kadm.ScramMechanism(m), Iterations: iterations, Password: parts[2]})
	}
	return upserts, nil
}

// alterSCRAMCredentials sets or removes the SCRAM credentials of one user.
func (t *configTool) alterSCRAMCredentials(ctx context.Context, set properties, remove []string) error {
	upserts, err := parseSCRAMPasswords(t.names[0], set)
	if err != nil {
		return err
	}
	var deletions []kadm.DeleteSCRAM
	for _, m := range scram.Mechanisms {
		if slices.Contains(remove, m.String()) {
			deletions = append(deletions, kadm.DeleteSCRAM{User: t.names[0], Mechanism: kadm.ScramMechanism(m)})
		}
	}
	if !t.e.viaZooKeeper {
		return wrapBrokerError(t.cl.AlterSCRAMCredentials(ctx, deletions, upserts))
	}
	// ZooKeeper took several mechanisms at once, but a broker rejects a request that names a user twice.
	for one := range slices.Chunk(deletions, 1) {
		if err := t.cl.AlterSCRAMCredentials(ctx, one, nil); err != nil {
			return wrapBrokerError(err)
		}
	}
	for one := range slices.Chunk(upserts, 1) {
		if err := t.cl.AlterSCRAMCredentials(ctx, nil, one); err != nil {
			return wrapBrokerError(err)
		}
	}
	return nil
}

// storeFirstUser serves a script that gives a user its passwords through ZooKeeper before the first broker starts.
// It returns false if the command does something else, or needs a broker.
func (t *configTool) storeFirstUser(ctx context.Context) (stored bool, _ error) {
	if !t.e.viaZooKeeper || !t.o.has("alter") || t.o.has("delete-config") || !slices.Equal(t.types, []string{"users"}) || t.names[0] == "" {
		return false, nil
	}
	set, err := t.parseConfigsToAdd()
	if err != nil {
		return false, err
	}
	passwords, err := parseSCRAMPasswords(t.names[0], set)
	if err != nil || len(passwords) != len(set) {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	if stored, err = zookeeper.StoreFirstUsers(ctx, t.o.stringValue("bootstrap-server"), passwords); stored {
		t.printCompleted()
	}
	return stored, err
}

func (t *configTool) describeSCRAMCredentials(ctx context.Context) error {
	users, err := t.cl.DescribeUserSCRAMs(ctx, t.names...)
	if err != nil {
		return wrapBrokerError(err)
	}
	for _, u := range users.Sorted() {
		if errors.Is(u.Err, kerr.ResourceNotFound) {
			continue
		}
		if u.Err != nil {
			return wrapBrokerError(u.Err)
		}
		var credentials []string
		for _, c := range u.CredInfos {
			credentials = append(credentials, fmt.Sprintf("%v=iterations=%d", c.Mechanism, c.Iterations))
		}
		fmt.Fprintf(t.e.Out, "SCRAM credential configs for user-principal '%s' are %s\n", u.User, strings.Join(credentials, ", "))
	}
	return nil
}
