package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"strings"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/internal/objectstore"
)

// Reader reads the backup in a store, and deletes what has expired. It needs no cluster. Any goroutine may call it.
type Reader struct {
	Store objectstore.Store
	// Tries is the number of attempts for each call to the store. A checksum error also causes a retry.
	Tries int
	// Parallel is how many calls one method makes at once. Default 1.
	Parallel int
	// Known caches the verified batches of some extents. ReadExtent returns these without a request.
	Known map[catalog.Extent][]byte
}

func isFinal(err error) bool {
	return objectstore.IsFinal(err) || errors.Is(err, catalog.ErrNewerFormat)
}

// isUnreadable reports whether err means that one object is missing or corrupt, as opposed to a failure of the store.
func isUnreadable(err error) bool {
	return errors.Is(err, catalog.ErrCorrupt) || errors.Is(err, objectstore.ErrNotFound)
}

// Retry repeats a call to the store until it succeeds or r.Tries attempts have failed.
func (r Reader) Retry(ctx context.Context, call func() error) error {
	corrupt := 0
	var lasting error
	err := storeCalls(r.Tries).Do(ctx, func() error {
		err := call()
		if errors.Is(err, catalog.ErrCorrupt) {
			if corrupt++; corrupt == 3 { // After three bad reads, blame the object and not the transfer.
				lasting, err = err, nil
			}
		}
		return err
	})
	if err != nil && ctx.Err() != nil {
		return ctx.Err() // Do not report corruption that the retries could not confirm.
	}
	return cmp.Or(lasting, err)
}

// ListObjects returns the objects with a prefix whose keys sort after the given key.
func (r Reader) ListObjects(ctx context.Context, prefix, after string) (found []objectstore.Object, err error) {
	err = r.Retry(ctx, func() error {
		found, err = r.Store.List(ctx, prefix, after, 0)
		return err
	})
	return found, err
}

// List returns the restore points and restore markers whose keys sort after the given key.
func (r Reader) List(ctx context.Context, after string) (catalog.Listing, error) {
	found, err := r.ListObjects(ctx, catalog.PointsFolder, after)
	keys := make([]string, len(found))
	for i, o := range found {
		keys[i] = o.Key
	}
	l := catalog.ParseListing(keys)
	l.Stored = make(map[catalog.Name]time.Time, len(l.Points))
	rest := l.Points
	for _, o := range found {
		if len(rest) > 0 && rest[0].Key() == o.Key {
			l.Stored[rest[0]], rest = o.Modified, rest[1:]
		}
	}
	return l, err
}

// Load reads a restore point. If it is stored as a diff, Load also reads the earlier restore points that the diff builds on.
func (r Reader) Load(ctx context.Context, l catalog.Listing, name catalog.Name) (last *catalog.RestorePoint, err error) {
	for point, err := range r.Walk(ctx, l, name) {
		if last = point; err != nil {
			return nil, err
		}
	}
	return last, nil
}

// Walk yields each restore point that is needed to load name: first a full one, then the result of applying each diff, up to name
// itself. A yielded value is valid only until the next one, which reuses its memory.
func (r Reader) Walk(ctx context.Context, l catalog.Listing, name catalog.Name) iter.Seq2[*catalog.RestorePoint, error] {
	return func(yield func(*catalog.RestorePoint, error) bool) {
		chain := l.Chain(name)
		if len(chain) == 0 || chain[len(chain)-1] != name {
			yield(nil, fmt.Errorf("%s: %w", name.Key(), objectstore.ErrNotFound))
			return
		}
		var point *catalog.RestorePoint
		for o, err := range inOrder(ctx, chain, r.Parallel, r.readObject) {
			if err == nil {
				point, err = o.Apply(point)
			}
			if !yield(point, err) || err != nil {
				return
			}
		}
	}
}

func (r Reader) readObject(ctx context.Context, name catalog.Name) (o *catalog.Object, err error) {
	err = r.Retry(ctx, func() error {
		data, err := objectstore.GetLarge(ctx, r.Store, name.Key(), func(stored io.Reader, size int64) error {
			_, err := catalog.CheckSize(stored, size)
			return err
		})
		if err == nil {
			o, err = catalog.Decode(name, data)
		}
		return err
	})
	return o, err
}

// inOrder calls get for up to n items at once, and returns the results in the order of the items. It ends after an error.
func inOrder[I, R any](ctx context.Context, items []I, n int, get func(context.Context, I) (R, error)) iter.Seq2[R, error] {
	type result struct {
		value R
		err   error
	}
	return func(yield func(R, error) bool) {
		var calls sync.WaitGroup
		defer calls.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		var ahead []chan result
		for rest := items; len(rest) > 0 || len(ahead) > 0; ahead = ahead[1:] {
			for ; len(rest) > 0 && len(ahead) < max(n, 1); rest = rest[1:] {
				item, done := rest[0], make(chan result, 1)
				ahead = append(ahead, done)
				calls.Go(func() {
					value, err := get(ctx, item)
					done <- result{value, err}
				})
			}
			if r := <-ahead[0]; !yield(r.value, r.err) || r.err != nil {
				return
			}
		}
	}
}

// Garbage lists the objects of a backup that no restore needs any more.
type Garbage struct {
	Points, Packs []string // The keys of the restore points, and of the objects with batches, to delete.
	Bytes         int64    // The total size of Packs.

	// PackSizes has the size in bytes of every pack in the store, including those that stay, keyed by name.
	PackSizes map[string]int64
}

// FindGarbage returns the expired restore points, and the packs (objects with batches) that no remaining restore point
// uses. It is safe while the cluster runs, because it never returns a pack that is newer than the restore point e.Floor.
func (r Reader) FindGarbage(ctx context.Context, l catalog.Listing, e catalog.Expiry) (g Garbage, err error) {
	sweep := catalog.NewSweep(l, e)
	for _, name := range sweep.Full {
		full, err := r.Load(ctx, l, name)
		if errors.Is(err, catalog.ErrNewerFormat) {
			return g, err
		} else if err != nil {
			return g, fmt.Errorf("%w; nothing is deleted until that restore point has expired, or you delete it", err)
		}
		sweep.Keep(full)
	}
	for _, name := range sweep.Expired {
		g.Points = append(g.Points, name.Key())
	}
	packs, err := r.ListObjects(ctx, catalog.PacksFolder, "")
	g.PackSizes = make(map[string]int64, len(packs))
	for _, o := range packs {
		name := strings.TrimPrefix(o.Key, catalog.PacksFolder)
		if g.PackSizes[name] = o.Size; sweep.IsGarbage(name) {
			g.Packs, g.Bytes = append(g.Packs, o.Key), g.Bytes+o.Size
		}
	}
	return g, err
}

// Delete deletes the objects that g lists. If it is interrupted, each restore point that is left can still be restored.
func (r Reader) Delete(ctx context.Context, g Garbage) error {
	remove := func(ctx context.Context, key string) (struct{}, error) {
		return struct{}{}, r.Retry(ctx, func() error { return r.Store.Delete(ctx, key) })
	}
	// Delete the restore points one by one, in the given order, so that no diff outlives the restore point that it builds on.
	for _, err := range inOrder(ctx, g.Points, 1, remove) {
		if err != nil {
			return err
		}
	}
	for _, err := range inOrder(ctx, g.Packs, r.Parallel, remove) {
		if err != nil {
			return err
		}
	}
	return nil
}
