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

// CheckAdoption returns an error if another cluster may still use a table, because each would delete the other's files.
//
// A restored cluster can stop the original one only through a backup store that both use. So a restored cluster must not take over
// a table that was written with another backup store, and a cluster must not keep using a table after its backup store has changed.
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

// claim takes a table over at an operator's request. Other clusters that use the table share no backup store with this one, so
// claim stops them through a file in the table's folder. That file names the owner, and each cluster reads it before each job.
func (k *Keeper) claim(ctx context.Context, h *plan.Head) error {
	// Check that our version of the table still exists. If the other cluster has deleted its files, this cluster cannot take the table over.
	if _, err := k.load(ctx, h); err != nil {
		return err
	}
	if h.Backup == claimedElsewhere {
		// The other cluster never deletes our metadata file, but may have deleted the older data files that it names.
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

// ownerText returns the content of the file that names a table's owner. Its checksum keeps a corrupt read from looking like another owner.
func ownerText(backup string) string {
	return fmt.Sprintf("%s %08x\n", backup, crc32.ChecksumIEEE([]byte(backup)))
}

// claimedElsewhere is the value of plan.Head.Backup after another cluster, with a different backup store, has taken the table over.
const claimedElsewhere = "other"

// checkUnclaimed returns an error if another cluster may own the table. Call it before each job that changes the table's files.
//
// A cluster that takes a table over writes its name to an owner file in the table's folder. If that file names another cluster,
// checkUnclaimed records this in the table's state, so that CheckAdoption fails from then on.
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
