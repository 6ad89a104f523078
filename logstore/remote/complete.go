package remote

import (
	"context"
	"errors"
	"fmt"

	"github.com/moldau-broker/moldau/logstore/remote/ledger"
)

// CheckComplete returns nil if the newest ledger has the offsets [from, end), and the store lists their objects with the
// right sizes. It reads no records. If the log start passes "from" meanwhile, the error may name a deleted object.
func (f Folder) CheckComplete(ctx context.Context, from, end int64) error {
	l, err := f.NewestLedger(ctx)
	if err != nil {
		return err
	}
	objects, err := f.Store.List(ctx, f.Prefix, "", 0) // After the ledger, which names only objects that were stored before it.
	if err != nil {
		return f.describe("", err)
	}
	sizes := map[string]int64{}
	for _, o := range objects {
		sizes[o.Key] = o.Size
	}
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
		from = e.End
	}
	if from < end {
		return fmt.Errorf("%s%s lacks the offsets %d to %d", f.Prefix, l.Version.Key(), from, end-1)
	}
	return nil
}

// noteDamage returns the error of a load from the segment e.
func (r *Reader) noteDamage(e ledger.Entry, err error) error {
	if errors.Is(err, ledger.ErrDamaged) {
		r.damaged.Store(&e)
	}
	return err
}

// CheckMetDamage reads the last segment in which this Reader has met damage, unless it ends at or below the offset start. It
// returns nil if there is none, or if the segment is intact now. It waits for the store.
func (r *Reader) CheckMetDamage(ctx context.Context, start int64) error {
	e := r.damaged.Load()
	if e == nil || e.End <= start {
		return nil
	}
	aux, err := r.folder.Aux(ctx, *e)
	for i := 0; err == nil && i < len(aux.Blocks); i++ {
		_, err = r.folder.Block(ctx, *e, aux.Blocks[i])
	}
	if err == nil {
		r.damaged.CompareAndSwap(e, nil)
	}
	return err
}
