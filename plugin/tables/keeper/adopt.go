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

// This file decides which cluster owns a table after a restore.

// CheckAdoption returns an error if another cluster may still use a table, because each would delete the other's files.
//
// A restore fences the old cluster only through the backup store that they share. So it is unsafe to take over a table
// from a generation with another backup store, or to keep one after this cluster has changed its backup store.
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
		return t.Expire(m), nil // Any commit records the new backup store in the head.
	}
	return t.Adopt(k.Generation, m)
}

// claim takes a table over at an operator's request. No backup store fences the other clusters in this case, so it
// writes an owner file into the table's folder, which they check before each job.
func (k *Keeper) claim(ctx context.Context, h *plan.Head) error {
	if _, err := k.load(ctx, h); err != nil { // If the owner has deleted this version, the claim fails and the owner keeps the table.
		return err
	}
	if h.Backup == claimedElsewhere { // The owner keeps our newer metadata, but may have deleted the older files that it names.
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

// ownerText returns the content of the owner file. It has a checksum, so that one corrupt response cannot stop a table for good.
func ownerText(backup string) string {
	return fmt.Sprintf("%s %08x\n", backup, crc32.ChecksumIEEE([]byte(backup)))
}

// claimedElsewhere is the value of Head.Backup after a cluster with another backup store has claimed the table.
const claimedElsewhere = "other"

// checkUnclaimed reads the owner file, and must precede each job that changes a table's files. It records another
// cluster's claim in the head, so that CheckAdoption fails from then on.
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
