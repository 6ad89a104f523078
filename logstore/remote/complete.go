package remote

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"

	"github.com/moldau-broker/moldau/logstore/remote/manifest"
)

// CheckComplete returns nil if the newest manifest has the offsets [from, end), the store lists their segments with the
// right sizes, and each has an intact Aux. It reads no records. If the log start passes "from" meanwhile,
// the error may name a deleted object. It waits for the store.
func (r *Reader) CheckComplete(ctx context.Context, from, end int64) error {
	f := r.folder
	l, err := f.NewestManifest(ctx)
	if err != nil {
		return err
	}
	objects, err := f.Store.List(ctx, f.Prefix, "", 0) // After the manifest, which names only objects that were stored before it.
	if err != nil {
		return f.describe("", err)
	}
	sizes := map[string]int64{}
	for _, o := range objects {
		sizes[o.Key] = o.Size
	}
	var entries []manifest.Entry
	for e, err := range f.Entries(ctx, l, from) {
		if err != nil {
			return err
		}
		if from >= end || e.Base > from {
			end = min(end, e.Base)
			break
		}
		for _, key := range []string{e.LogKey(), e.AuxKey()} {
			if size, has := sizes[f.Prefix+key]; !has {
				return fmt.Errorf("%s%s is missing, with the offsets %d to %d", f.Prefix, key, e.Base, e.End-1)
			} else if key == e.LogKey() && size != e.SizeBytes {
				return fmt.Errorf("%s%s has %d bytes instead of %d", f.Prefix, key, size, e.SizeBytes)
			}
		}
		from, entries = e.End, append(entries, e)
	}
	if from < end {
		return fmt.Errorf("%s%s lacks the offsets %d to %d", f.Prefix, l.Version.Key(), from, end-1)
	}
	return r.checkAuxes(ctx, entries, sizes)
}

// auxReads is how many requests checkAuxes has under way: 160 segments a second if each takes 50 ms.
const auxReads = 8

// checkAuxes reads the Aux of each entry, because no manifest has their sizes. It skips those that were intact with the
// size that the store lists now. So a check that has run out of time gets further at the next call.
func (r *Reader) checkAuxes(ctx context.Context, entries []manifest.Entry, sizes map[string]int64) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	r.mu.Lock()
	maps.DeleteFunc(r.mu.intact, func(a listedAux, _ bool) bool { return len(entries) == 0 || a.base < entries[0].Base })
	r.mu.Unlock()
	var reads sync.WaitGroup
	slots := make(chan struct{}, auxReads)
	for _, e := range entries {
		listed := listedAux{e.ID, e.Base, sizes[r.folder.Prefix+e.AuxKey()]}
		r.mu.Lock()
		wasIntact := r.mu.intact[listed]
		r.mu.Unlock()
		if wasIntact || ctx.Err() != nil {
			continue
		}
		slots <- struct{}{}
		reads.Go(func() {
			defer func() { <-slots }()
			if _, err := r.folder.Aux(ctx, e); err != nil {
				fail(err)
				return
			}
			r.mu.Lock()
			defer r.mu.Unlock()
			if r.mu.intact == nil {
				r.mu.intact = map[listedAux]bool{}
			}
			r.mu.intact[listed] = true
		})
	}
	reads.Wait()
	return context.Cause(ctx)
}

// listedAux is an Aux as a listing shows it.
type listedAux struct {
	id              manifest.ObjectID
	base, sizeBytes int64
}

// noteCorruption returns the error of a load from the segment e.
func (r *Reader) noteCorruption(e manifest.Entry, err error) error {
	if errors.Is(err, manifest.ErrCorrupt) {
		r.corrupt.Store(&e)
	}
	return err
}

// CheckMetCorruption reads the last segment in which this Reader has met corruption, unless it ends at or below
// the offset start. It returns nil if there is none, or if the segment is intact now. It waits for the store.
func (r *Reader) CheckMetCorruption(ctx context.Context, start int64) error {
	e := r.corrupt.Load()
	if e == nil || e.End <= start {
		return nil
	}
	aux, err := r.folder.Aux(ctx, *e)
	for i := 0; err == nil && i < len(aux.Blocks); i++ {
		_, err = r.folder.Block(ctx, *e, aux.Blocks[i])
	}
	if err == nil {
		r.corrupt.CompareAndSwap(e, nil)
	}
	return err
}
