package keeper

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/plugin/tables/iceberg"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
)

const (
	listLimit = 1000
	// maxDeletions is how many files are deleted in parallel. Each commit leaves five files behind, and many brokers commit to one table.
	maxDeletions = 16
)

// sweep deletes the files that were already unused in a saved state of the table (plan.Mark), once that state is old
// enough. It deletes nothing unless it can read all manifests of that state, because they show which files are in use.
func (k *Keeper) sweep(ctx context.Context, h *plan.Head, p plan.Policy, result *Tidied) error {
	mark, ok := h.RipeMark(k.now(), p, k.Rules)
	if !ok {
		return nil
	}
	if err := k.checkHoldIsOver(ctx, h, mark.StoreAt, p); err != nil {
		return err
	}
	named, err := k.namedBy(ctx, h, mark.Metadata, math.MaxInt, nil)
	if err == nil {
		err = k.deleteIf(ctx, h, func(key string) bool { return h.IsGarbage(key, mark, named) }, result)
	}
	if err != nil {
		return err
	}
	return k.changeHead(ctx, h.ID, func(h *plan.Head) (*plan.Head, error) { return h.Swept(mark), nil })
}

// checkHoldIsOver returns an error unless unused files have been kept long enough (plan.Policy.Hold). storeSince is when the wait
// began, in Unix milliseconds by the object store's clock. That clock also gives the present time, so that a broker with a wrong
// clock cannot delete files that a query or a backup needs.
func (k *Keeper) checkHoldIsOver(ctx context.Context, h *plan.Head, storeSince int64, p plan.Policy) error {
	// Allow a little less than the full time, because object stores round the times of their objects.
	slack := k.Rules.Grace / 60
	now, err := k.storeTime(ctx, h)
	if age := now - storeSince; err == nil && age < p.Hold(k.Rules)-slack {
		return blamef(CauseStore, "old files stay, because by the clock of the store they are old for only %v; check the clocks of the brokers",
			time.Duration(age)*time.Millisecond)
	}
	return err
}

// storeTime reads the object store's clock: it writes version-hint.text and returns that file's modification time. As a side
// effect, version-hint.text then no longer names an old version of the table, whose files the caller may be about to delete.
func (k *Keeper) storeTime(ctx context.Context, h *plan.Head) (millis int64, err error) {
	if h.Dropped == nil {
		err = k.publish(ctx, h, nil)
	} else { // Store only the hint, because a dropped table's metadata may be gone.
		err = k.putCopies(ctx, h.Copies(nil)[1:])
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

// namedBy returns the keys of the files that a version of the table uses: its metadata.json, and the files of its newest snapshots.
// The parameter snapshots says how many of those to include. If dataBytes is not nil, namedBy fills it with the data files' sizes,
// by key. It fails if a manifest or a manifest list is unreadable.
func (k *Keeper) namedBy(ctx context.Context, h *plan.Head, metadata plan.Ref, snapshots int, dataBytes map[string]int64) (map[string]bool, error) {
	content, err := k.readMetadata(ctx, metadata)
	if err != nil {
		return nil, err
	}
	named := map[string]bool{metadata.Key: true}
	for _, s := range content.Snapshots[max(len(content.Snapshots)-snapshots, 0):] {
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
					if named[h.Key(e.File.Path)] = true; dataBytes != nil {
						dataBytes[h.Key(e.File.Path)] = e.File.Bytes
					}
				}
			}
		}
	}
	return named, nil
}

func keysOf(objects []objectstore.Object) (keys []string) {
	for _, o := range objects {
		keys = append(keys, o.Key)
	}
	return keys
}

func (k *Keeper) listPages(ctx context.Context, prefix string, use func([]objectstore.Object) error) error {
	for after := ""; ; {
		var page []objectstore.Object
		err := k.retry(ctx, func() (err error) {
			page, err = k.Store.List(ctx, prefix, after, listLimit)
			return err
		})
		if err != nil {
			return err
		}
		for _, o := range page {
			if o.Key <= after {
				return blamef(CauseStore, "the store lists %s out of order", prefix)
			}
			after = o.Key
		}
		if err := use(page); err != nil {
			return err
		}
		if len(page) < listLimit {
			return nil
		}
	}
}

func (k *Keeper) deleteIf(ctx context.Context, h *plan.Head, isGarbage func(key string) bool, result *Tidied) error {
	deletePage := func(page []objectstore.Object) error {
		if err := k.MayDelete(ctx); err != nil {
			return Blame(CauseRestore, err)
		}
		for some := range slices.Chunk(slices.DeleteFunc(keysOf(page), func(key string) bool { return !isGarbage(key) }), maxDeletions) {
			err := k.AtOnce(some, func(key string) error {
				return k.retry(ctx, func() error { return k.Store.Delete(ctx, key) })
			})
			if err != nil {
				return err
			}
			result.DeletedFiles += int64(len(some))
		}
		return nil
	}
	for _, folder := range []string{"/data/", "/metadata/"} {
		if err := k.listPages(ctx, h.Folder()+folder, deletePage); err != nil {
			return err
		}
	}
	return k.deleteUnfinished(ctx, h)
}

// deleteUnfinished aborts old uploads that never completed. It can rely on this broker's clock, because no commit names
// such a file. If the clock is wrong, a running upload is aborted and must be repeated.
func (k *Keeper) deleteUnfinished(ctx context.Context, h *plan.Head) error {
	before := k.Now()
	if h.Dropped == nil {
		before = before.Add(-time.Duration(k.Rules.Grace) * time.Millisecond)
	}
	return k.retry(ctx, func() error {
		return errors.Join(
			objectstore.DeleteUnfinished(ctx, k.Store, h.Folder()+"/data", before),
			objectstore.DeleteUnfinished(ctx, k.Store, h.Folder()+"/metadata", before))
	})
}

var errFilesMissing = errors.New("files of the table are missing or have another size")

// LacksFiles reports whether a job's error shows that a file of its table is missing or corrupt.
func LacksFiles(err error) bool {
	return errors.Is(err, errFilesMissing) || isCorruption(err)
}

// CheckFiles returns an error unless the store has all files of a table's current snapshot. It reads no data file.
func (k *Keeper) CheckFiles(ctx context.Context, id string) error {
	h, err := k.head(ctx, id)
	if err != nil {
		return ignoreRefusal(err)
	}
	missing := map[string]int64{}
	if _, err = k.namedBy(ctx, h, h.Metadata, 1, missing); err == nil {
		err = k.listPages(ctx, h.Folder()+"/data/", func(page []objectstore.Object) error {
			for _, o := range page {
				if missing[o.Key] == o.Size {
					delete(missing, o.Key)
				}
			}
			return nil
		})
	}
	if err == nil && len(missing) > 0 {
		err = blamef(CauseStore, "%d %w, such as %s; a copy of this cluster or another program has deleted or changed them; run: moldau tables verify %s",
			len(missing), errFilesMissing, h.URL(slices.Min(slices.Collect(maps.Keys(missing)))), h.Topic)
	}
	return err
}

// empty deletes the files of a dropped table. An outdated h does no harm, because a drop is never undone.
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

// disown handles a dropped table whose files must stay, for the reason in why. It updates the table's state as Keeper.empty does, but deletes no file.
func (k *Keeper) disown(ctx context.Context, h *plan.Head, why string, result *Tidied) error {
	next := h.Emptied(k.now())
	if next != nil {
		// Store the decision, so that the second deletion pass, which follows later, keeps the files too.
		next.Dropped.IsDisowned = true
		result.WhyFilesStay = why
	}
	return k.replace(ctx, h, next)
}
