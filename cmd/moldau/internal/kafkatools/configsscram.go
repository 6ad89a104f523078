package kafkatools

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/protocol/scram"
)

func isSCRAMMechanism(name string) bool {
	_, ok := scram.ParseMechanism(name)
	return ok
}

// credentialPattern matches the value of a setting such as SCRAM-SHA-256. The iteration count has at
// most nine digits, so that it fits into an int32.
var credentialPattern = regexp.MustCompile(`^(?:iterations=(-?[0-9]{1,9}),)?password=(.+)$`)

// alterSCRAMCredentials sets or removes the SCRAM credentials of one user. Each config key is the name
// of a mechanism, such as SCRAM-SHA-256.
func (t *configTool) alterSCRAMCredentials(ctx context.Context, set properties, remove []string) error {
	var deletions []kadm.DeleteSCRAM
	var upserts []kadm.UpsertSCRAM
	for _, m := range scram.Mechanisms {
		if slices.Contains(remove, m.String()) {
			deletions = append(deletions, kadm.DeleteSCRAM{User: t.names[0], Mechanism: kadm.ScramMechanism(m)})
		}
		value, ok := set[m.String()]
		if !ok {
			continue
		}
		parts := credentialPattern.FindStringSubmatch(value)
		if parts == nil {
			return newIllegalArgumentException(fmt.Sprintf("Invalid credential property %v=%s; use [password=...] or [iterations=N,password=...]", m, client.Hidden))
		}
		iterations := int32(scram.MinIterations)
		if n, err := strconv.ParseInt(parts[1], 10, 32); err == nil && n != -1 {
			iterations = int32(n)
		}
		if iterations < scram.MinIterations {
			return newIllegalArgumentException(fmt.Sprintf("Iterations %d is less than the minimum %d required for %v", iterations, scram.MinIterations, m))
		}
		upserts = append(upserts, kadm.UpsertSCRAM{User: t.names[0], Mechanism: kadm.ScramMechanism(m), Iterations: iterations, Password: parts[2]})
	}
	return wrapBrokerError(t.cl.AlterSCRAMCredentials(ctx, deletions, upserts))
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
