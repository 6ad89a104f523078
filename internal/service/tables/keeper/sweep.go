package keeper

import (
	"context"
	"fmt"
	"time"

	"github.com/moldau-broker/moldau/internal/table/iceberg"
	"github.com/moldau-broker/moldau/internal/table/plan"
	"github.com/moldau-broker/moldau/logstore/objectstore"
)

// This file has all deletions of a table's files.

const listLimit = 1000

// sweep deletes what a ripe mark does not name. It deletes nothing unless it has read all that the mark names.
func (k *Keeper) sweep(ctx context.Context, h *plan.Head, p plan.Policy, result *Tidied) error {
	mark, ok := h.RipeMark(k.now(), p, k.Rules)
	if !ok {
		return nil
	}
	if err := k.checkHoldIsOver(ctx, h, mark.StoreAt, p); err != nil {
		return err
	}
	named, err := k.namedBy(ctx, h, mark.Metadata)
	if err == nil {
		err = k.deleteIf(ctx, h, func(key string) bool { return h.IsGarbage(key, mark, named) }, result)
	}
	if err != nil {
		return err
	}
	return k.changeHead(ctx, h.ID, func(h *plan.Head) (*plan.Head, error) { return h.Swept(mark), nil })
}

// checkHoldIsOver asks the store's clock, because one wrong clock must not take files from a query or a backup.
func (k *Keeper) checkHoldIsOver(ctx context.Context, h *plan.Head, storeSince int64, p plan.Policy) error {
	slack := k.Rules.Grace / 60 // Stores round their times.
	now, err := k.storeTime(ctx, h)
	if age := now - storeSince; err == nil && age < p.Hold(k.Rules)-slack {
		return blamef(CauseStore, "old files stay, because by the clock of the store they are old for only %v; check the clocks of the brokers",
			time.Duration(age)*time.Millisecond)
	}
	return err
}

// storeTime returns the time of the store. It stores the hint for that, which also mends a hint that a dead broker has
// left behind, before a sweep deletes its version.
func (k *Keeper) storeTime(ctx context.Context, h *plan.Head) (millis int64, err error) {
	if h.Dropped == nil {
		err = k.publish(ctx, h, nil)
	} else { // Its metadata may be gone.
		err = k.put(ctx, h.Copies(nil)[1:])
	}
	if err != nil {
		return 0, err
	}
	key := h.HintKey()
	err = k.retry(ctx, func() error {
		found, err := k.Store.List(ctx, key, "", 1)
		if err != nil {
			return err
		}
		if len(found) == 0 || found[0].Key != key {
			return fmt.Errorf("%s: %w", key, objectstore.ErrNotFound)
		}
		millis = found[0].Modified.UnixMilli()
		return nil
	})
	return millis, err
}

// namedBy returns the keys of a metadata.json, and of all files that its snapshots need.
func (k *Keeper) namedBy(ctx context.Context, h *plan.Head, metadata plan.Ref) (map[string]bool, error) {
	content, err := k.readMetadata(ctx, metadata)
	if err != nil {
		return nil, err
	}
	named := map[string]bool{metadata.Key: true}
	for _, s := range content.Snapshots {
		named[h.Key(s.ManifestList)] = true
		manifests, err := k.readList(ctx, h, &s)
		if err != nil {
			return nil, err
		}
		for _, m := range manifests {
			if named[h.Key(m.Path)] {
				continue
			}
			named[h.Key(m.Path)] = true
			entries, err := k.readManifest(ctx, h, m)
			if err != nil {
				return nil, err
			}
			for _, e := range entries {
				if e.Status != iceberg.Deleted {
					named[h.Key(e.File.Path)] = true
				}
			}
		}
	}
	return named, nil
}

func (k *Keeper) deleteIf(ctx context.Context, h *plan.Head, isGarbage func(key string) bool, result *Tidied) error {
	for _, folder := range []string{"/data/", "/metadata/"} {
		for after := ""; ; {
			var page []objectstore.Object
			err := k.retry(ctx, func() (err error) {
				page, err = k.Store.List(ctx, h.Folder()+folder, after, listLimit)
				return err
			})
			if err != nil {
				return err
			}
			if err := k.MayDelete(ctx); err != nil {
				return Blame(CauseRestore, err)
			}
			for _, o := range page {
				if o.Key <= after {
					return blamef(CauseStore, "the store lists %s out of order", h.Folder())
				}
				if after = o.Key; !isGarbage(o.Key) {
					continue
				}
				if err := k.retry(ctx, func() error { return k.Store.Delete(ctx, o.Key) }); err != nil {
					return err
				}
				result.DeletedFiles++
			}
			if len(page) < listLimit {
				break
			}
		}
	}
	return nil
}

// empty deletes the files of a dropped table. A drop is never taken back, so an old head is as good as a new one.
func (k *Keeper) empty(ctx context.Context, h *plan.Head, p plan.Policy, result *Tidied) error {
	if p.BackupReach > 0 && h.Dropped.EmptiedAt == 0 {
		if err := k.checkHoldIsOver(ctx, h, h.Dropped.StoreAt, p); err != nil {
			return err
		}
	}
	if err := k.deleteIf(ctx, h, h.Owns, result); err != nil {
		return err
	}
	return k.replace(ctx, h, h.Emptied(k.now()))
}
