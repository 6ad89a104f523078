package objectstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
)

// parallelCopies is how many objects Copy moves at once. Each takes pieceBytes of memory.
const parallelCopies = 8

// A wrong address should fail at once. A store that has answered gets 13 seconds to recover.
const firstTries, laterTries = 3, 8

// Copy copies all objects of a cluster's store into another store. The two may have different keys, or none. No broker may
// write meanwhile. Copy reports each object to copied, one at a time. After an error, call it again: it skips what is there.
//
// The object [ClusterKey] comes last, so that no restore takes an unfinished copy for a backup.
func Copy(ctx context.Context, from, to Store, copied func(done, total int)) error {
	owner, err := Owner(ctx, Patient(from, firstTries))
	if err != nil {
		return fmt.Errorf("the source: %w", err)
	}
	if other, err := Owner(ctx, Patient(to, firstTries)); err == nil {
		return fmt.Errorf("the target belongs to the cluster %s already; copy the cluster %s to a new prefix", other, owner)
	} else if !errors.Is(err, ErrNotFound) {
		return fmt.Errorf("the target: %w", err)
	}
	bodies := from // A repeated Put repeats these reads.
	from, to = Patient(from, laterTries), Patient(to, laterTries)
	objects, err := from.List(ctx, "", "", 0)
	if err != nil {
		return err
	}
	missing, err := findMissing(ctx, objects, to)
	if err != nil {
		return err
	}
	if err := copyObjects(ctx, bodies, to, missing, copied); err != nil {
		return err
	}
	now, err := from.List(ctx, "", "", 0)
	if err != nil {
		return err
	}
	if !slices.EqualFunc(objects, now, func(a, b Object) bool { return a.Key == b.Key && a.Size == b.Size }) {
		return errors.New("the source has changed during the copy; stop all brokers, empty the target, and copy again")
	}
	return PutBytes(ctx, to, ClusterKey, clusterObject(owner))
}

// findMissing returns the objects that the target lacks, except ClusterKey. The target may have only what an earlier copy has left.
func findMissing(ctx context.Context, objects []Object, to Store) ([]Object, error) {
	there, err := to.List(ctx, "", "", 0)
	if err != nil {
		return nil, err
	}
	left := map[string]int64{}
	for _, o := range objects {
		left[o.Key] = o.Size
	}
	for _, o := range there {
		if size, ok := left[o.Key]; !ok || size != o.Size {
			return nil, fmt.Errorf("the target has the object %s, which is no copy of one in the source; use a new prefix", o.Key)
		}
		delete(left, o.Key)
	}
	if len(there) > 0 { // The earlier copy may have had another key.
		if _, err := to.Get(ctx, there[0].Key, 0, 0); err != nil {
			return nil, fmt.Errorf("the target: %w", err)
		}
	}
	return slices.DeleteFunc(slices.Clone(objects), func(o Object) bool { _, ok := left[o.Key]; return !ok || o.Key == ClusterKey }), nil
}

func copyObjects(ctx context.Context, from, to Store, objects []Object, copied func(done, total int)) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var workers sync.WaitGroup
	var reporting sync.Mutex
	done := 0
	for first := range parallelCopies {
		workers.Go(func() {
			for i := first; i < len(objects) && ctx.Err() == nil; i += parallelCopies {
				o := objects[i]
				body := &objectReader{ctx: ctx, store: from, key: o.Key, size: o.Size}
				if err := to.Put(ctx, o.Key, body, o.Size); err != nil {
					stop(err)
					return
				}
				reporting.Lock()
				done++
				copied(done, len(objects))
				reporting.Unlock()
			}
		})
	}
	workers.Wait()
	return context.Cause(ctx)
}
