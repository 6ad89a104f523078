package keeper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
)

// This file decides which cluster has a table after a restore.

// CheckAdoption returns an error if a table belongs to an older generation with another backup store. A restore fences
// the old cluster only in its own store, so that one may still use the table, and each would delete the other's files.
// For the same reason, a cluster that has left its backup store can no longer tell whether it was replaced.
func (k *Keeper) CheckAdoption(h *plan.Head) error {
	if h.Backup == claimedElsewhere {
		return blamef(CauseCopy, "the table was resumed with another moldau.remote.url, so another cluster may use it; "+
			"if none does, run: moldau tables resume %s; else drop the table here, which deletes no file", h.Topic)
	}
	if h.Generation == k.Generation && h.Backup != "" && h.Backup != k.Backup {
		return blamef(CauseCopy, "moldau.remote.url has changed, so this cluster cannot tell whether a restored one uses the table; "+
			"if none does, run: moldau tables resume %s; else drop the table here, which deletes no file", h.Topic)
	}
	if h.Generation >= k.Generation || k.Backup != "" && h.Backup == k.Backup {
		return nil
	}
	return blamef(CauseCopy, "this cluster was restored with another moldau.remote.url or none, so the old cluster may "+
		"still use the table; if that is permanently gone, run: moldau tables resume %s; else drop the table here, "+
		"which deletes no file, and enable it again", h.Topic)
}

func (k *Keeper) takeOver(t *plan.Table, m plan.Moment) (*plan.Commit, error) {
	if t.Generation == k.Generation && t.Head.Backup != m.Backup {
		return t.Expire(m), nil // Any commit names the new store.
	}
	return t.Adopt(k.Generation, m)
}

// claim is the takeover that an operator has asked for. No store of a backup fences the other clusters then: the old one, or
// one that is restored from the former store later. So a file of the table does.
func (k *Keeper) claim(ctx context.Context, h *plan.Head) error {
	if _, err := k.load(ctx, h); err != nil { // The owner may have deleted this version, and must then go on.
		return err
	}
	if h.Backup == claimedElsewhere { // The owner leaves our newer metadata alone, but not the older files that it names.
		if err := k.CheckFiles(ctx, h.ID); err != nil {
			return err
		}
	}
	if err := k.put(ctx, []plan.Object{{Key: h.OwnerKey(), Data: []byte(ownerText(k.Backup))}}); err != nil {
		return err
	}
	_, err := k.commitAsOwner(ctx, h.ID, k.takeOver)
	return err
}

// ownerText has a checksum, so that one wrong answer of the store stops no table for good.
func ownerText(backup string) string {
	return fmt.Sprintf("%s %08x\n", backup, crc32.ChecksumIEEE([]byte(backup)))
}

// claimedElsewhere is the Head.Backup of a table that a cluster with another store has claimed.
const claimedElsewhere = "other"

// checkUnclaimed comes before each job that changes the files of a table. It notes a foreign claim in the head, so that
// CheckAdoption refuses from then on.
func (k *Keeper) checkUnclaimed(ctx context.Context, h *plan.Head) error {
	if err := k.CheckAdoption(h); err != nil {
		return err
	}
	var owner string
	err := k.retry(ctx, func() error {
		text, err := objectstore.GetAll(ctx, k.Store, h.OwnerKey())
		if errors.Is(err, objectstore.ErrNotFound) {
			owner = k.Backup
			return nil
		}
		if owner, _, _ = strings.Cut(string(text), " "); err == nil && string(text) != ownerText(owner) {
			return fmt.Errorf("%s is corrupt; if no other cluster uses the table, delete that file", h.URL(h.OwnerKey()))
		}
		return err
	})
	if err != nil || owner == k.Backup {
		return err
	}
	next := h.Cede(claimedElsewhere)
	return cmp.Or(k.replace(ctx, h, next), k.CheckAdoption(next))
}
