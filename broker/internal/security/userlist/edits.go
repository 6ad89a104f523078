package userlist

import (
	"bytes"
	"context"
	"encoding/json"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/security/sasl"
	"github.com/moldau-broker/moldau/internal/tagged/nodeusers"
	"github.com/moldau-broker/moldau/protocol/scram"
)

// Each node finds an edit of the list at its own next start, which can be months after the first node has applied it.
// Applying it again would undo what an administrator has done since. So the cluster stores the last edit of each user.

// Store is the cluster's metadata.
type Store interface {
	sasl.CredentialStore
	// LastUserEdit returns the text that nodeusers.Edits has stored for a user, or "".
	LastUserEdit(user string) string
}

// findNewEdits returns the users that have been added, changed or removed since this node's last start, and whose edit
// no node has applied yet. A removed user has an empty entry.
func (l *List) findNewEdits(store Store, next map[string]entry) (edits map[string]entry, err error) {
	edits = map[string]entry{}
	if l.previous == nil || len(next) == 0 {
		return edits, nil
	}
	for name, password := range l.passwords() {
		if bytes.Equal(l.previous[name].StoredKey, next[name].StoredKey) {
			continue
		}
		if last, ok := lastEdit(store, name); ok && len(last.Salt) > 0 {
			c, err := scram.SHA256.CredentialFromPassword(name, password, last.Salt, scram.MinIterations)
			if err != nil {
				return nil, err
			}
			if bytes.Equal(c.StoredKey, last.StoredKey) {
				continue
			}
		}
		edits[name] = next[name]
	}
	for name, old := range l.previous {
		if _, isListed := next[name]; isListed || old.NodeUser || l.isNodeUser(name) {
			continue
		}
		if last, ok := lastEdit(store, name); !ok || len(last.Salt) > 0 {
			edits[name] = entry{}
		}
	}
	return edits, nil
}

func lastEdit(store Store, user string) (last entry, ok bool) {
	ok = json.Unmarshal([]byte(store.LastUserEdit(user)), &last) == nil
	return last, ok
}

// storeEdits tells the controller that the edits are applied.
func storeEdits(ctx context.Context, send SendFunc, edits map[string]entry) error {
	if len(edits) == 0 {
		return nil
	}
	texts := map[string]string{}
	for name, e := range edits {
		text, err := json.Marshal(e)
		if err != nil {
			return err
		}
		texts[name] = string(text)
	}
	req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	nodeusers.Edits.Put(&req.UnknownTags, texts)
	_, err := send(ctx, req)
	return err
}
