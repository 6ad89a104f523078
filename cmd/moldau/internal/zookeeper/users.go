package zookeeper

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/protocol/metadata"
	"github.com/moldau-broker/moldau/protocol/scram"
)

// StoreFirstUsers leaves SCRAM credentials in ZooKeeper for the broker that will found the cluster. No broker reads
// them later, so whoever can write to ZooKeeper cannot add a user to a cluster that exists. stored is false if only a
// running broker can set the passwords. It waits until ZooKeeper answers.
func StoreFirstUsers(ctx context.Context, connect string, passwords []kadm.UpsertSCRAM) (stored bool, _ error) {
	servers, chroot := parseConnect(connect)
	for attempt := 0; ; attempt++ {
		s, err := openVisitorSession(ctx, servers[attempt%len(servers)], chroot)
		switch {
		case err == nil:
			stored, err = s.storeFirstUsers(ctx, passwords)
			s.close()
			return stored, err
		case errors.Is(err, ErrStandIn):
			return false, nil
		case retry.Sleep(ctx, startInterval) != nil:
			return false, fmt.Errorf("ZooKeeper does not respond: %w", err)
		}
	}
}

func (s *session) storeFirstUsers(ctx context.Context, passwords []kadm.UpsertSCRAM) (bool, error) {
	if hasKafka, err := s.hasKafka(); hasKafka || err != nil {
		return false, err
	}
	r, _, err := s.readRoster()
	if err != nil {
		return false, err
	}
	if r.Cluster != "" {
		// A container repeats its script at each start, and its broker cannot start while the script waits for it.
		return s.hasPasswords(passwords) && !isAnyBrokerUp(ctx, r), nil
	}
	for _, p := range passwords {
		if err := s.writeUser(p); err != nil {
			return false, err
		}
	}
	// The founder writes the roster before it reads the users. So if there still is no roster, it will see them.
	r, _, err = s.readRoster()
	return err == nil && r.Cluster == "", err
}

func (s *session) userPath(p kadm.UpsertSCRAM) string {
	return s.path("users", p.Mechanism.String()+"."+base64.RawURLEncoding.EncodeToString([]byte(p.User)))
}

func (s *session) writeUser(p kadm.UpsertSCRAM) error {
	if p.Iterations > scram.MaxIterations {
		return fmt.Errorf("%v allows at most %d iterations", p.Mechanism, scram.MaxIterations)
	}
	credential, err := scram.Mechanism(p.Mechanism).CredentialFromPassword(p.User, p.Password, []byte(rand.Text()), p.Iterations)
	if err != nil {
		return err
	}
	data, err := json.Marshal(credential)
	if err != nil {
		return err
	}
	if err = s.create(s.userPath(p), data, 0); errors.Is(err, zk.ErrNodeExists) {
		_, err = s.conn.Set(s.userPath(p), data, -1)
	}
	return err
}

// hasPasswords reports whether ZooKeeper has a credential for each of the passwords.
func (s *session) hasPasswords(passwords []kadm.UpsertSCRAM) bool {
	return !slices.ContainsFunc(passwords, func(p kadm.UpsertSCRAM) bool {
		var have metadata.UserScramCredentialRecord
		if version, err := s.read(s.userPath(p), &have); err != nil || version == noVersion {
			return true
		}
		want, err := scram.Mechanism(p.Mechanism).CredentialFromPassword(p.User, p.Password, have.Salt, p.Iterations)
		return err != nil || !bytes.Equal(want.StoredKey, have.StoredKey)
	})
}

func isAnyBrokerUp(ctx context.Context, r roster) bool {
	for _, b := range r.Brokers {
		if c, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", b.Address); err == nil {
			_ = c.Close()
			return true
		}
	}
	return false
}

// readUsers returns the credentials that StoreFirstUsers has left.
func (s *session) readUsers() (users []*metadata.UserScramCredentialRecord, _ error) {
	names, _, err := s.conn.Children(s.path("users"))
	if err != nil && !errors.Is(err, zk.ErrNoNode) {
		return nil, err
	}
	for _, name := range names {
		u, at := new(metadata.UserScramCredentialRecord), s.path("users", name)
		_, err := s.read(at, u)
		if err != nil && !errors.Is(err, errCorrupt) {
			return nil, err
		}
		if err != nil || u.Name == "" || !scram.Mechanism(u.Mechanism).IsValid() || u.Iterations < scram.MinIterations || u.Iterations > scram.MaxIterations {
			return nil, refusal(at + " in ZooKeeper is no SCRAM credential; replace ZooKeeper by an empty one")
		}
		users = append(users, u)
	}
	return users, nil
}
