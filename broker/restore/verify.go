package restore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/logstore/objectstore"
)

// Verify reads all that a restore of a cut would read, and checks its checksums. It names each object that is missing or
// damaged, and then returns an error. It changes nothing.
func Verify(ctx context.Context, store objectstore.Store, c Choice, out io.Writer) error {
	s, err := openSource(ctx, store)
	if err != nil {
		return err
	}
	name, err := s.choose(c)
	if err != nil {
		return err
	}
	s.describeCuts(out)
	cut, im, err := s.load(ctx, name)
	if err != nil {
		return err
	}
	s.describe(out, cut, im)
	type piece struct {
		catalog.Extent
		partition string
	}
	var pieces []piece
	var total int64
	for t := range im.Topics() {
		for _, p := range t.Partitions {
			for _, e := range cut.Partitions[idOf(t, p)].Extents {
				pieces, total = append(pieces, piece{e, fmt.Sprintf("%s-%d", t.Name, p.ID)}), total+e.Size
			}
		}
	}
	done, found := newProgress(out, "checked", total), new(findings)
	err = forEach(ctx, pieces, parallel/2, func(ctx context.Context, p piece) error {
		defer done.add(p.Size)
		_, err := s.ReadExtent(ctx, p.Extent)
		return found.add(catalog.PacksFolder+p.Pack, fmt.Sprintf("offsets %d to %d of %s", p.Base, p.End-1, p.partition), err)
	})
	if err != nil {
		return err
	}
	done.finish()
	lost, err := s.listTieredLosses(ctx, cut, im, out)
	if err == nil && len(lost) > 0 {
		err = fmt.Errorf("a restore of the cut would lack tiered records of %d partitions", len(lost))
	}
	if err != nil && len(found.byKey) == 0 {
		return err
	}
	return errors.Join(err, found.report(out))
}

// findings collects the objects that cannot be read. Any goroutine may call it.
type findings struct {
	sync.Mutex
	byKey map[string][]string
}

// add notes an error that is about an object, and returns any other.
func (f *findings) add(key, holds string, err error) error {
	switch {
	case errors.Is(err, objectstore.ErrNotFound):
		key += " is missing"
	case errors.Is(err, catalog.ErrDamaged), errors.Is(err, objectstore.ErrRange):
		key += " is damaged"
	default:
		return err
	}
	f.Lock()
	defer f.Unlock()
	if f.byKey == nil {
		f.byKey = map[string][]string{}
	}
	f.byKey[key] = append(f.byKey[key], holds)
	return nil
}

func (f *findings) report(out io.Writer) error {
	if len(f.byKey) == 0 {
		fmt.Fprintln(out, "The cut can be restored.")
		return nil
	}
	for _, key := range slices.Sorted(maps.Keys(f.byKey)) {
		fmt.Fprintf(out, "%s: %s", key, slices.Min(f.byKey[key]))
		if more := len(f.byKey[key]) - 1; more > 0 {
			fmt.Fprintf(out, ", and %d more ranges", more)
		}
		fmt.Fprintln(out)
	}
	return fmt.Errorf("the cut cannot be restored, because %d objects are missing or damaged. If the cluster runs, delete the damaged ones below %s: "+
		"it uploads their records again within an hour. Otherwise try an older cut with --at", len(f.byKey), catalog.PacksFolder)
}

func (s *source) describeCuts(out io.Writer) {
	whole := slices.DeleteFunc(slices.Clone(s.listing.Cuts), func(n catalog.Name) bool { return !n.Whole })
	if len(whole) > 0 {
		fmt.Fprintf(out, "The store has %d whole cuts, from %s to %s, and %d loose ones.\n", len(whole),
			formatTime(time.UnixMilli(whole[0].Ms)), formatTime(time.UnixMilli(whole[len(whole)-1].Ms)), len(s.listing.Cuts)-len(whole))
	}
}
