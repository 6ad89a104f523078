// Package userlist applies changes of the setting moldau.users to the users in the metadata log, which
// is the only store of users. Start reading at List.Apply.
//
// Each node remembers in a file which list it had at its last start, and applies only the difference.
// So a node that still has the old list during a rolling restart undoes nothing, and a restart undoes
// no change that an administrator has made with a request. edits.go keeps the other nodes from applying it again.
package userlist

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/security"
	"github.com/moldau-broker/moldau/broker/internal/security/sasl"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/internal/tagged/nodeusers"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/metadata"
	"github.com/moldau-broker/moldau/protocol/scram"
)

// fileName is the file in the data directory that holds the last applied list, as JSON.
const fileName = ".moldau_users"

// entry is what the file holds about one user: a SCRAM-SHA-256 hash of the password.
type entry struct {
	Salt      []byte `json:"salt"`
	StoredKey []byte `json:"storedKey"`
	NodeUser  bool   `json:"nodeUser,omitzero"`
}

// Config configures a List. All fields are required.
type Config struct {
	Users []security.User // The setting moldau.users.
	// NodeUsers returns the users as which this node logs in to other nodes.
	NodeUsers func() []security.User
	// Controller is true if the node has the controller role.
	Controller bool
	FS         vfs.FS
	Dir        string
	Logger     *slog.Logger
}

// List is the list of one node. Any goroutine may call WasApplied and IsRestorePending.
type List struct {
	Config
	previous map[string]entry // Nil if this node has never applied a list.
	applied  atomic.Bool
	restored atomic.Bool // See IsRestorePending.
}

// SendFunc sends a request to the active controller.
type SendFunc func(context.Context, kmsg.Request) (kmsg.Response, error)

// Load reads the list of the node's last start.
func Load(cfg Config) (*List, error) {
	l := &List{Config: cfg}
	text, err := vfs.ReadFile(cfg.FS, l.path())
	if err == nil {
		err = json.Unmarshal(text, &l.previous)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s cannot be read: %w; delete it, and compare `moldau users list` with moldau.users", l.path(), err)
	}
	l.applied.Store(l.previous != nil)
	return l, l.loadRestoreMark()
}

// NodeUserNames returns the names of Config.NodeUsers.
func (l *List) NodeUserNames() (names []string) {
	for _, u := range l.NodeUsers() {
		names = append(names, u.Name)
	}
	return names
}

func (l *List) isNodeUser(name string) bool { return slices.Contains(l.NodeUserNames(), name) }

func (l *List) path() string { return filepath.Join(l.Dir, fileName) }

// WasApplied reports whether this node has applied a list to its cluster, at this start or an earlier one.
func (l *List) WasApplied() bool { return l.applied.Load() }

// IsUnused reports whether the node has no list and had none at its last start.
func (l *List) IsUnused() bool {
	return len(l.Users) == 0 && l.previous == nil && !l.IsRestorePending()
}

// Apply changes the cluster's users as the list has changed since the last start, and warns about all
// other differences. It reports whether it has changed a user. After a failure, the next start tries again.
func (l *List) Apply(ctx context.Context, store Store, send SendFunc) (changed bool) {
	if l.IsUnused() {
		return false
	}
	changes, next, edits, err := l.plan(store)
	for _, c := range changes {
		failure := c.send(ctx, send)
		if failure == nil {
			changed = true
			l.Logger.Warn("a user was changed, because moldau.users has changed", slog.String("user", c.Name), slog.String("change", c.kind))
		} else {
			delete(edits, c.Name)
		}
		err = errors.Join(err, failure)
	}
	err = errors.Join(err, storeEdits(ctx, send, edits))
	if err == nil {
		err = l.remember(next)
	}
	if err == nil {
		err = l.removeRestoreMark()
	}
	if err != nil && !errors.Is(ctx.Err(), context.Canceled) {
		l.Logger.Error("a change of moldau.users was not applied; restart this node, or use `moldau users set` and `moldau users delete`", slog.Any("err", err),
			runbook.WrongSetting.Attr())
	}
	return changed
}

// change creates a user, sets its password, or deletes it if Password is empty.
type change struct {
	security.User
	kind string // For the log.
}

func (l *List) passwords() map[string]string {
	passwords := map[string]string{}
	for _, u := range l.Users {
		passwords[u.Name] = u.Password
	}
	return passwords
}

// hashList returns the new content of the file.
func (l *List) hashList() (map[string]entry, error) {
	next := map[string]entry{}
	for name, password := range l.passwords() {
		salt := l.previous[name].Salt
		if len(salt) == 0 {
			salt = []byte(rand.Text())
		}
		c, err := scram.SHA256.CredentialFromPassword(name, password, salt, scram.MinIterations)
		if err != nil {
			return nil, err
		}
		next[name] = entry{salt, c.StoredKey, l.isNodeUser(name)}
	}
	return next, nil
}

// plan returns the changes to make, the new content of the file, and the edits that the cluster must store afterwards.
func (l *List) plan(store Store) (changes []change, next, edits map[string]entry, err error) {
	if next, err = l.hashList(); err == nil {
		edits, err = l.findNewEdits(store, next)
	}
	if err != nil {
		return nil, nil, nil, err
	}
	passwords, isNew := l.passwords(), l.previous == nil && l.isNewToCluster(store)
	for _, name := range slices.Sorted(maps.Keys(passwords)) {
		u := security.User{Name: name, Password: passwords[name]}
		_, edited := edits[name]
		switch exists := userExists(store, name); {
		case hasPassword(store, u):
		case !exists && (edited || isNew || l.IsRestorePending() && l.isNodeUser(name)):
			changes = append(changes, change{u, "created"})
		case edited, exists && l.IsRestorePending():
			changes = append(changes, change{u, "new password"})
		case exists:
			l.warn(name, "it has another password in the cluster; use `moldau users set`, or correct the list")
		default:
			l.warn(name, "it does not exist in the cluster and cannot authenticate; remove it from the list, or give it a new password there")
		}
	}
	return slices.Concat(changes, l.planUnlistedNodeUsers(store, next), l.planDeletions(store, next, edits)), next, edits, nil
}

func (l *List) planDeletions(store sasl.CredentialStore, listed, edits map[string]entry) (changes []change) {
	unlisted := map[string]bool{}
	for c := range store.SCRAMCredentials() {
		if _, ok := listed[c.Name]; !ok {
			unlisted[c.Name] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(unlisted)) {
		_, edited := edits[name]
		switch old, wasListed := l.previous[name]; {
		case l.previous == nil && len(listed) > 0 && !l.isNodeUser(name):
			l.warn(name, "it is not in the list but can authenticate, which is expected for a user created with `moldau "+
				"users set`; if you removed it from the list, delete it with `moldau users delete`")
		case !wasListed: // A request or another node has created it.
		case len(listed) == 0:
			l.warn(name, "the setting is gone, but the user can still authenticate; if that is wrong, use `moldau users delete`")
		case old.NodeUser || l.isNodeUser(name):
			l.warn(name, "it can still authenticate, because nodes may need it; use `moldau users delete` when all nodes have another user")
		case edited:
			changes = append(changes, change{security.User{Name: name}, "deleted"})
		default:
			l.warn(name, "it was created again after it had left the list, and can authenticate; if that is wrong, use `moldau users delete`")
		}
	}
	return changes
}

// isNewToCluster reports whether no node has given this list to the cluster. A node without a file needs
// to know that. If it has only got a new disk, it must not bring a deleted user back.
func (l *List) isNewToCluster(store sasl.CredentialStore) bool {
	if l.IsRestorePending() {
		return !slices.ContainsFunc(l.Users, func(u security.User) bool { return userExists(store, u.Name) })
	}
	// The controllers create their users when they form the cluster, but their list may lack the
	// users that the brokers list for clients.
	return !l.Controller && !slices.ContainsFunc(l.Users, func(u security.User) bool {
		return !l.isNodeUser(u.Name) && userExists(store, u.Name)
	})
}

func (l *List) warn(user, difference string) {
	l.Logger.Warn("a user differs from moldau.users", slog.String("user", user), slog.String("difference", difference))
}

func (l *List) remember(next map[string]entry) error {
	l.applied.Store(true)
	if len(next) == 0 && l.previous != nil {
		return l.FS.Remove(l.path())
	}
	if maps.EqualFunc(l.previous, next, func(a, b entry) bool { return bytes.Equal(a.StoredKey, b.StoredKey) && a.NodeUser == b.NodeUser }) {
		return nil
	}
	text, err := json.Marshal(next)
	if err != nil {
		return err
	}
	return vfs.WriteFileAtomic(l.FS, l.path(), text)
}

func userExists(store sasl.CredentialStore, name string) bool {
	return slices.ContainsFunc(scram.Mechanisms[:], func(m scram.Mechanism) bool {
		_, ok := store.SCRAMCredential(int8(m), name)
		return ok
	})
}

// hasPassword reports whether the user has its password for every SCRAM mechanism.
func hasPassword(store sasl.CredentialStore, u security.User) bool {
	for _, m := range scram.Mechanisms {
		var given *metadata.UserScramCredentialRecord
		stored, ok := store.SCRAMCredential(int8(m), u.Name)
		if ok {
			given, _ = m.CredentialFromPassword(u.Name, u.Password, stored.Salt, stored.Iterations) // No password fits an invalid credential.
		}
		if given == nil || !bytes.Equal(given.StoredKey, stored.StoredKey) {
			return false
		}
	}
	return true
}

// send makes the change with one request for each mechanism, because a request may name a user only once.
func (c change) send(ctx context.Context, send SendFunc) error {
	for _, m := range scram.Mechanisms {
		req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
		nodeusers.FromSettings.Put(&req.UnknownTags, struct{}{})
		if c.Password == "" {
			req.Deletions = []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: c.Name, Mechanism: int8(m)}}
		} else {
			salt := make([]byte, 32) // It must look like the salts of security.NewSCRAMCredentials.
			rand.Read(salt)
			salted, err := m.SaltPassword(c.Password, salt, scram.MinIterations)
			if err != nil {
				return err
			}
			req.Upsertions = []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
				{Name: c.Name, Mechanism: int8(m), Iterations: scram.MinIterations, Salt: salt, SaltedPassword: salted},
			}
		}
		resp, err := send(ctx, req)
		if err == nil {
			for _, r := range resp.(*kmsg.AlterUserSCRAMCredentialsResponse).Results {
				err = kerr.ErrorForCode(r.ErrorCode)
			}
		}
		if err != nil && !errors.Is(err, kerr.ResourceNotFound) {
			return fmt.Errorf("user %s: %w", c.Name, err)
		}
	}
	return nil
}
