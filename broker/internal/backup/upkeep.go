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

// chore returns the time between two full restore points, and between two sweeps. Objects outlive the retention by up to twice that.
func (c *Config) chore() time.Duration { return min(c.Retention/4, time.Hour) }

func (c *Config) retention() catalog.Retention {
	return catalog.Retention{Ms: c.Retention.Milliseconds(), DailyMs: c.DailyRetention.Milliseconds(), WeeklyMs: c.WeeklyRetention.Milliseconds()}
}

// sweeper runs a sweep beside the rounds, because a large store takes minutes to list.
type sweeper struct {
	began   time.Time
	head    catalog.Stamp // The newest restore point at that time.
	hurry   time.Duration // If not 0, the time until the next sweep. It doubles until it is the usual one.
	running atomic.Bool
	done    sync.WaitGroup
	found   atomic.Pointer[sweptPacks]
	damaged atomic.Pointer[catalog.Name] // A restore point that the newest one needed when the sweep began.
}

// sweptPacks is what a sweep has left, as seen by one term.
type sweptPacks struct {
	catalog.Inventory
	term    *term
	young   catalog.Stamp // The newest restore point at the sweep before.
	checked bool          // Lost packs were looked for.
}

func (s *sweeper) wait() { s.done.Wait() }

// keepUp uses the time until the given one to make the backup smaller. The results go into the next restore point.
func (l *Leader) keepUp(ctx context.Context, until time.Time) {
	t := l.term
	// The packs get the stamp of the last restore point. That restore point stays until a newer one names them, and a sweep keeps them as long.
	if jobs := t.Upkeep(l.cfg.Limits); len(jobs) > 0 {
		l.upload(ctx, jobs, t.head.Stamp, time.Until(until))
	}
	if found := l.sweeper.found.Load(); found != nil && !l.useInventory(ctx, found) {
		l.sweeper.found.CompareAndSwap(found, nil)
	}
	if time.Since(l.sweeper.began) < cmp.Or(l.sweeper.hurry, l.cfg.chore()) || l.sweeper.running.Swap(true) {
		return
	}
	if l.sweeper.hurry *= 2; l.sweeper.hurry >= l.cfg.chore() {
		l.sweeper.hurry = 0
	}
	head, age, young, stored, chain := t.head, t.ageAt(time.Now()), l.sweeper.head, t.Packs(), slices.Clone(t.chain)
	l.sweeper.began, l.sweeper.head = time.Now(), head.Stamp
	l.sweeper.done.Go(func() {
		defer l.sweeper.running.Store(false)
		r := Reader{Store: l.cfg.Store, Tries: 3, Parallel: l.cfg.Parallel}
		for _, name := range chain {
			if _, err := r.readObject(ctx, name); err != nil { // The rounds and the sweep report the other errors.
				if errors.Is(err, catalog.ErrDamaged) {
					l.sweeper.damaged.Store(&name)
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

// leaveDamagedChain makes the next restore point a full one if a sweep has found damage in a restore point that it would build on.
func (l *Leader) leaveDamagedChain() {
	if name := l.sweeper.damaged.Swap(nil); name != nil && slices.Contains(l.term.chain, *name) {
		l.cfg.Logger.Error("a restore point is corrupt, so those that depend on it cannot be restored; storing a new full restore point",
			slog.String("key", name.Key()), runbook.BackupLate.Attr())
		l.term.last = nil
		l.onLoss()
	}
}

// findExpired returns the garbage, as the leader sees it whose last restore point is head.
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

// useInventory repairs lost packs, and copies what still counts out of some sparse ones. It reports whether more is to do.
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
	ctx, cancel := context.WithTimeout(ctx, l.cfg.Interval) // The next round must not wait long.
	defer cancel()
	err := l.repack(ctx, sparse, found)
	if err != nil && ctx.Err() == nil {
		l.cfg.Logger.Warn("sparse packs of the backup were not merged; will retry later", slog.Any("err", err))
	}
	return err == nil
}

// repack copies extents from their packs into a new one. It reads the store and not the disks, because compaction and
// retention may have changed those.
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
		if errors.Is(err, catalog.ErrDamaged) { // An encrypted store finds damage by itself.
			found.Sizes[pack], found.checked = 0, false
			return nil
		}
		if err != nil {
			return err
		}
		for _, e := range extents {
			batches := span[e.Position-first.Position:][:e.Size]
			if err := checkExtent(e, batches); err != nil {
				found.Sizes[pack], found.checked = 0, false // The next call treats the pack as lost.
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
