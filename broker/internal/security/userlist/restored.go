package userlist

import (
	"errors"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"

	"github.com/moldau-broker/moldau/broker/internal/security"
	"github.com/moldau-broker/moldau/broker/internal/security/sasl"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// The passwords in a backup may have died with the cluster. So at the first start after a restore, the passwords of the
// settings replace them. A user that the backup lacks is created only if nodes need it, or if the whole list is new,
// because an administrator may have deleted it.

// restoreMark is an empty file in the data directory, from a restore until the list is applied.
const restoreMark = ".moldau_users_restored"

// MarkRestored tells the next start in a data directory that a restore has filled it.
func MarkRestored(fsys vfs.FS, dir string) error {
	// `rm -r DIR/*` leaves hidden files, so the list of the lost node may still be there.
	if err := fsys.Remove(filepath.Join(dir, fileName)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return vfs.WriteFileAtomic(fsys, filepath.Join(dir, restoreMark), nil)
}

// ChangedByRestore returns the names of the listed users that the first start creates, or gives another password.
func ChangedByRestore(backup Store, users []security.User) (names []string, err error) {
	l := &List{Users: users, NodeUsers: func() []security.User { return nil }, Logger: slog.New(slog.DiscardHandler)}
	l.restored.Store(true)
	changes, _, _, err := l.plan(backup)
	for _, c := range changes {
		names = append(names, c.Name)
	}
	return names, err
}

// IsRestorePending reports whether this node was restored, and has not stored its passwords since.
func (l *List) IsRestorePending() bool { return l.restored.Load() }

func (l *List) loadRestoreMark() error {
	_, err := l.FS.Stat(filepath.Join(l.Dir, restoreMark))
	if l.restored.Store(err == nil); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func (l *List) removeRestoreMark() error {
	if !l.restored.Swap(false) {
		return nil
	}
	return errors.Join(l.FS.Remove(filepath.Join(l.Dir, restoreMark)), l.FS.SyncDir(l.Dir))
}

// planUnlistedNodeUsers sets the passwords that a restored node has only in its JAAS settings.
func (l *List) planUnlistedNodeUsers(store sasl.CredentialStore, listed map[string]entry) (changes []change) {
	for _, u := range l.NodeUsers() {
		_, isListed := listed[u.Name]
		if c := (change{u, "new password"}); l.IsRestorePending() && !isListed && !hasPassword(store, u) && !slices.Contains(changes, c) {
			changes = append(changes, c)
		}
	}
	return changes
}
