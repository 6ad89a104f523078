package keeper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/rows/datafile"
	"github.com/moldau-broker/moldau/plugin/tables/iceberg"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
)

// Tidied is the result of Upkeep.
type Tidied struct {
	MergedBytes, DeletedFiles int64
	// WhyFilesStay says why the files of a dropped table will not be deleted. Only the call that first decides so sets it.
	WhyFilesStay string
}

// Upkeep does each maintenance step that is due for a table once, such as a merge or a deletion of unused files. If one
// step fails, the others still run. Several brokers may call it at once, which only wastes work.
func (k *Keeper) Upkeep(ctx context.Context, id string, p plan.Policy) (result Tidied, err error) {
	var failures []error
	for tried := map[plan.Chore]bool{}; ; {
		heads, err := k.Journal.Read(ctx)
		h, next := heads[id], plan.NoChore
		if err == nil && h != nil {
			err = k.CheckPlace(h)
			for _, c := range h.Due(k.now(), p, k.Rules) {
				if !tried[c] && next == plan.NoChore {
					next, tried[c] = c, true
				}
			}
		}
		if err != nil || next == plan.NoChore {
			return result, errors.Join(append(failures, Blame(CauseJournal, err))...)
		}
		// If other brokers keep changing the table first, report that only for a merge, because a failed merge wastes much work.
		if err := k.do(ctx, next, h, p, &result); err != nil && !isRefusal(err) && (!errors.Is(err, errConflict) || next == plan.MergeChore) {
			failures = append(failures, err)
		}
	}
}

func (k *Keeper) do(ctx context.Context, c plan.Chore, h *plan.Head, p plan.Policy, result *Tidied) (err error) {
	if h.Dropped != nil && (h.Dropped.IsDisowned || k.CheckAdoption(h) != nil) {
		return k.disown(ctx, h, "another cluster may use them", result)
	}
	if err := k.checkUnclaimed(ctx, h); err != nil {
		return err
	}
	// Look for newer versions in the object store first, because the steps below overwrite version-hint.text.
	if h.Dropped != nil {
		if last, err := k.newestVersion(ctx, h); err != nil {
			return err
			// The store has a newer version, so the cluster has lost commits. Keep the files, because the user dropped the table without
			// knowing of those rows.
		} else if last > h.Version {
			return k.disown(ctx, h, fmt.Sprintf("the folder has version %d of the table, and this cluster knows only version %d", last, h.Version), result)
		}
	}
	switch c {
	case plan.AdoptChore:
		_, err = k.commit(ctx, h.ID, k.takeOver)
	case plan.SweepChore:
		err = k.sweep(ctx, h, p, result)
	case plan.MarkChore:
		err = k.changeHead(ctx, h.ID, func(newest *plan.Head) (*plan.Head, error) {
			if newest.MarkedAt != h.MarkedAt {
				return nil, plan.ErrTaken
			}
			storeNow, err := k.storeTime(ctx, newest)
			return newest.Mark(k.now(), storeNow, p, k.Rules), err
		})
	case plan.RetainChore:
		err = k.retain(ctx, h, p)
	case plan.MergeChore:
		err = k.merge(ctx, h, p, result)
	case plan.ExpireChore:
		_, err = k.commit(ctx, h.ID, func(t *plan.Table, m plan.Moment) (*plan.Commit, error) { return t.Expire(m), nil })
	case plan.TimeDropChore:
		var storeNow int64
		if storeNow, err = k.storeTime(ctx, h); err == nil {
			err = k.replace(ctx, h, h.TimeDrop(k.now(), storeNow, p.Generation))
		}
	case plan.EmptyChore:
		err = k.empty(ctx, h, p, result)
	case plan.NoChore:
	}
	return err
}

// corruptionLifetime is how long merges skip a file that they could not read. Then they try again, in case an operator has repaired it.
const corruptionLifetime = time.Hour

func (k *Keeper) isLeftOut(url string) bool {
	why, ok := k.leftOut.Load(url)
	if ok && k.Now().Sub(why.(leftOut).at) > corruptionLifetime {
		k.leftOut.Delete(url)
		return false
	}
	return ok
}

// CorruptFile returns the URL of a file of the table that a recent merge found corrupt, or "".
func (k *Keeper) CorruptFile(h *plan.Head) (url string) {
	k.leftOut.Range(func(key, why any) bool {
		if found := key.(string); strings.HasPrefix(found, h.Location()+"/") && k.isLeftOut(found) && why.(leftOut).isCorrupt {
			url = found
		}
		return url == ""
	})
	return url
}

// merge combines the table's small manifests. If there are enough small data files, it also merges them into one.
func (k *Keeper) merge(ctx context.Context, h *plan.Head, p plan.Policy, result *Tidied) error {
	t, err := k.load(ctx, h)
	if err != nil {
		return err
	}
	schema, err := columnsOf(t.Content)
	if err != nil {
		return err
	}
	var x plan.Excerpt
	for _, m := range t.OpenManifests() {
		entries, err := k.readManifest(ctx, h, m)
		if err != nil {
			return err
		}
		x.Add(m.Path, entries)
	}
	var merged []iceberg.DataFile
	var unmerged error
	inputs, origin := plan.ChooseMerge(x.Entries, k.isLeftOut, k.now(), p, k.Rules)
	if len(inputs) > 0 {
		file, err := k.mergeFiles(ctx, h, schema, inputs, origin)
		if err == nil {
			merged, result.MergedBytes = append(merged, file), result.MergedBytes+file.Bytes
		} else {
			inputs, unmerged = nil, fmt.Errorf("merging %d files: %w", len(inputs), err)
		}
	}
	// Even if merging the data files has failed, combine the manifests once there are many, because each commit must list them all.
	if unmerged != nil && h.Unmerged < k.Rules.Appends {
		return unmerged
	}
	_, err = k.commit(ctx, h.ID, func(t *plan.Table, m plan.Moment) (*plan.Commit, error) {
		if err := checkDescent(t, schema); err != nil {
			return nil, err
		}
		return t.Merge(x, inputs, merged, k.isLeftOut, p, m)
	})
	return cmp.Or(unmerged, err)
}

func (k *Keeper) mergeFiles(ctx context.Context, h *plan.Head, s *columns.Schema, inputs []iceberg.DataFile, origin plan.Origin) (merged iceberg.DataFile, _ error) {
	in, out := k.newSpool(), k.newSpool()
	defer in.close()
	defer out.close()
	var files []datafile.File
	for _, f := range inputs {
		got, err := k.download(ctx, h, f, in)
		if isCorruption(err) { // Try once more, because the bytes may have changed only in transit.
			got, err = k.download(ctx, h, f, in)
		}
		if isCorruption(err) {
			k.leftOut.Store(f.Path, leftOut{k.Now(), true})
		}
		if err != nil {
			return merged, err
		}
		files = append(files, got.File)
	}
	info, err := k.copyInTurns(ctx, h.ID, datafile.NewWriter(interruptible{ctx, out}, s), files)
	if input, ok := errors.AsType[*datafile.InputError](err); ok && errors.Is(err, columns.ErrTooLarge) {
		k.leftOut.Store(inputs[input.Index].Path, leftOut{at: k.Now()})
	}
	if err != nil {
		return merged, err
	}
	if h, err = k.head(ctx, h.ID); err != nil {
		return merged, err
	}
	return k.upload(ctx, h, out.endFile(info), origin)
}

// copyInTurns copies the rows of the files to w. That can take minutes even for small files, so it lets other jobs run after each maxTurn.
func (k *Keeper) copyInTurns(ctx context.Context, id string, w *datafile.Writer, files []datafile.File) (info datafile.Info, err error) {
	step, stop := iter.Pull(w.Copy(files, k.GroupBytes))
	defer stop()
	for hasMore := true; hasMore && err == nil; {
		err = k.Work(ctx, func() (err error) {
			for began := k.Now(); ; {
				if err, hasMore = step(); !hasMore {
					info, err = w.Close()
				}
				if err != nil || !hasMore || k.Now().Sub(began) > maxTurn {
					return Blame(CauseDisk, err)
				}
			}
		})
		if hasMore && err == nil {
			if _, gone := k.head(ctx, id); errors.Is(gone, plan.ErrDropped) {
				return info, gone
			}
		}
	}
	return info, err
}

// interruptible is a writer that fails once ctx has ended, so that a broker can shut down in the middle of a merge.
type interruptible struct {
	ctx context.Context
	to  *spool
}

func (w interruptible) Write(p []byte) (int, error) {
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	return w.to.Write(p)
}

// retain removes the data files whose rows have all expired, both by this broker's clock and by the object store's clock.
func (k *Keeper) retain(ctx context.Context, h *plan.Head, p plan.Policy) error {
	now, err := k.storeTime(ctx, h)
	if err != nil {
		return err
	}
	now = min(now, k.now())
	t, err := k.load(ctx, h)
	if err != nil {
		return err
	}
	r := h.BeginRetention()
	for _, m := range t.Manifests {
		entries, err := k.readManifest(ctx, h, m)
		if err != nil {
			return err
		}
		if !r.See(m.Path, entries, now, p, k.Rules) {
			break
		}
	}
	// Ask the controller for the retention setting last. If a user has just raised it, no rows are then removed by the old value.
	if len(r.Manifests) > 0 {
		if err := k.confirm(ctx, h.Topic, func(s *Source) bool { return s.RetentionOf(h) == p.Retention }); err != nil {
			return err
		}
	}
	_, err = k.commit(ctx, h.ID, func(t *plan.Table, m plan.Moment) (*plan.Commit, error) { return t.Retain(r, now, p, m) })
	return err
}
