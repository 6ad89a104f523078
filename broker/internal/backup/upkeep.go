package backup

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/runbook"
)

// sweepInterval returns the time between two cleanups of expired objects (sweeps), which is also the time between
// full restore points. An object can outlive its retention by twice this time.
func (c *Config) sweepInterval() time.Duration { return min(c.Retention/4, time.Hour) }

func (c *Config) retention() catalog.Retention {
	return catalog.Retention{Ms: c.Retention.Milliseconds(), DailyMs: c.DailyRetention.Milliseconds(), WeeklyMs: c.WeeklyRetention.Milliseconds()}
}

// sweeper deletes expired objects in the background, because listing a large store takes minutes.
type sweeper struct {
	began time.Time
	head  catalog.Stamp // The newest restore point when the last sweep began.
	// shortInterval, if not 0, is the time between sweeps after objects were lost, so that further losses are found soon. It doubles
	// with each sweep until it reaches the normal interval.
	shortInterval time.Duration
	running       atomic.Bool
	done          sync.WaitGroup
	found         atomic.Pointer[sweptPacks]
	// corrupt names a restore point that the sweep found corrupt, and that new ones may build on. The leader must then store its
	// next restore point in full.
	corrupt atomic.Pointer[catalog.Name]
}

// sweptPacks lists the packs (objects with batches) that the background cleanup found in the store. The field term is the leader's
// state when the cleanup began. The list is ignored if the leader has reloaded its state since.
type sweptPacks struct {
	catalog.Inventory
	term    *term
	young   catalog.Stamp // Packs with this stamp or a later one are too new to be worth copying; see Catalog.Sparse.
	checked bool          // The leader has checked this listing for lost packs.
}

// runUpkeep tidies the backup between two restore points. It merges small extents until the given time, and copies the used
// parts of mostly unused packs to a new pack. If a cleanup of expired objects is due, it starts one in the background.
func (l *Leader) runUpkeep(ctx context.Context, until time.Time) {
	t := l.term
	// Give the new packs the stamp of the last restore point, so that no cleanup deletes them before the next restore point lists them.
	if jobs := t.Upkeep(l.cfg.Limits); len(jobs) > 0 {
		l.upload(ctx, jobs, t.head.Stamp, time.Until(until))
	}
	if found := l.sweeper.found.Load(); found != nil && !l.useInventory(ctx, found) {
		l.sweeper.found.CompareAndSwap(found, nil)
	}
	if time.Since(l.sweeper.began) < cmp.Or(l.sweeper.shortInterval, l.cfg.sweepInterval()) || l.sweeper.running.Swap(true) {
		return
	}
	if l.sweeper.shortInterval *= 2; l.sweeper.shortInterval >= l.cfg.sweepInterval() {
		l.sweeper.shortInterval = 0
	}
	head, age, young, stored, chain := t.head, t.ageAt(time.Now()), l.sweeper.head, t.Packs(), slices.Clone(t.chain)
	l.sweeper.began, l.sweeper.head = time.Now(), head.Stamp
	l.sweeper.done.Go(func() {
		defer l.sweeper.running.Store(false)
		r := Reader{Store: l.cfg.Store, Tries: 3, Parallel: l.cfg.Parallel}
		for _, name := range chain {
			// Look only for corruption here. checkStore reports missing restore points and failures of the store.
			if _, err := r.readObject(ctx, name); err != nil {
				if errors.Is(err, catalog.ErrCorrupt) {
					l.sweeper.corrupt.Store(&name)
				}
				break
			}
		}
		garbage, err := l.cfg.findExpired(ctx, r, head, age)
		if err == nil {
			l.sweeper.found.Store(&sweptPacks{Sizes: garbage.PackSizes, Stored: stored, term: t, young: young})
			err = r.Delete(ctx, garbage)
		}
		if err != nil && ctx.Err() == nil {
			l.cfg.Logger.Warn("old objects of the backup were not deleted; will retry later", slog.Any("err", err))
		}
	})
}

// abandonCorruptChain makes the next restore point a full one, if the cleanup found corruption in an object that a diff would build on.
func (l *Leader) abandonCorruptChain() {
	if name := l.sweeper.corrupt.Swap(nil); name != nil && slices.Contains(l.term.chain, *name) {
		l.cfg.Logger.Error("a restore point is corrupt, so those that depend on it cannot be restored; storing a new full restore point",
			slog.String("key", name.Key()), runbook.BackupLate.Attr())
		l.term.last = nil
		l.onLoss()
	}
}

func (c *Config) findExpired(ctx context.Context, r Reader, head catalog.Name, age catalog.Age) (Garbage, error) {
	listing, err := r.List(ctx, "")
	if err = cmp.Or(err, checkGeneration(listing.Generation(), head.Generation)); err != nil {
		return Garbage{}, err
	}
	expiry := catalog.Expire(listing, head, age.RanMs, c.retention(), func(n catalog.Name) (full *catalog.RestorePoint) {
		if err == nil {
			if full, err = r.Load(ctx, listing, n); isUnreadable(err) {
				err = nil
			}
		}
		return full
	})
	if err != nil {
		return Garbage{}, err
	}
	return r.FindGarbage(ctx, listing, expiry)
}

// useInventory acts on a listing of the store's packs. It has the records of lost packs uploaded again, and copies the used
// parts of some mostly unused packs to a new pack. It returns true if the caller should call it again with the same listing.
func (l *Leader) useInventory(ctx context.Context, found *sweptPacks) (more bool) {
	t := l.term
	if found.term != t {
		return false
	}
	if !found.checked {
		found.checked = true
		if lost := t.DropLost(found.Inventory); len(lost) > 0 {
			l.cfg.Logger.Error("the store has lost objects of the backup; the records are uploaded again, but older restore "+
				"points cannot be restored. Check that no lifecycle rule or person deletes objects", slog.Int("count", len(lost)), slog.String("first", catalog.PacksFolder+lost[0]), runbook.BackupLate.Attr())
			l.onLoss()
		}
	}
	sparse := t.Sparse(found.Inventory, found.young, l.cfg.Limits)
	if len(sparse) == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, l.cfg.Interval) // Do not delay the next round for long.
	defer cancel()
	err := l.repack(ctx, sparse, found)
	if err != nil && ctx.Err() == nil {
		l.cfg.Logger.Warn("sparse packs of the backup were not merged; will retry later", slog.Any("err", err))
	}
	return err == nil
}

// repack copies the parts that are still used of mostly unused packs (objects with batches) into one new pack, so that the old packs
// can expire. sparse lists those parts by pack name. repack reads them from the store, because compaction and retention may have
// changed the logs on disk.
//
// If a pack is corrupt, repack stops and sets its size in found to 0. The next call of useInventory then treats it as lost.
func (l *Leader) repack(ctx context.Context, sparse map[string][]catalog.Extent, found *sweptPacks) error {
	name := catalog.PackName(l.term.head.Stamp, l.cfg.NodeID, l.cfg.Random())
	var data []byte
	copies, until := map[catalog.Extent]catalog.Extent{}, time.Now().Add(l.cfg.Interval/4)
	for _, pack := range slices.Sorted(maps.Keys(sparse)) {
		if len(data) > 0 && time.Now().After(until) {
			break
		}
		extents := sparse[pack]
		first := extents[0]
		last := slices.MaxFunc(extents, func(a, b catalog.Extent) int { return cmp.Compare(a.Position+a.Size, b.Position+b.Size) })
		span, err := l.cfg.Store.Get(ctx, catalog.PacksFolder+pack, first.Position, last.Position+last.Size-first.Position)
		// An encrypted store reports corruption itself. Mark the pack as lost, so that its records are uploaded again.
		if errors.Is(err, catalog.ErrCorrupt) {
			found.Sizes[pack], found.checked = 0, false
			return nil
		}
		if err != nil {
			return err
		}
		for _, e := range extents {
			batches := span[e.Position-first.Position:][:e.Size]
			if err := checkExtent(e, batches); err != nil {
				found.Sizes[pack], found.checked = 0, false // The next useInventory treats the pack as lost.
				return nil
			}
			moved := e
			moved.Pack, moved.Position = name, int64(len(data))
			copies[e], data = moved, append(data, batches...)
		}
	}
	if err := objectstore.PutBytes(ctx, l.cfg.Store, catalog.PacksFolder+name, data); err != nil {
		return err
	}
	l.cfg.Metrics.UploadedBytes.Add(float64(len(data)))
	l.term.Move(copies)
	return nil
}
