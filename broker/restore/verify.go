package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/logstore/remote/ledger"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// Verify reads all that a restore of a restore point would read, and checks its checksums. Of tiered segments, which may be
// terabytes, it checks that they exist and have their size. It names each object that is missing or damaged, and then
// returns an error. It changes nothing.
func Verify(ctx context.Context, store objectstore.Store, c Choice, out io.Writer) error {
	s, err := openSource(ctx, store)
	if err != nil {
		return err
	}
	name, err := s.choose(c)
	if err != nil {
		return err
	}
	s.describeRestorePoints(out)
	point, im, err := s.load(ctx, name)
	if err != nil {
		return err
	}
	s.describe(out, point, im)
	var logs [][]catalog.Extent
	var partitions []string
	var total int64
	for t := range im.Topics() {
		for _, p := range t.Partitions {
			extents := point.Partitions[idOf(t, p)].Extents
			logs, partitions, total = append(logs, extents), append(partitions, fmt.Sprintf("%s-%d", t.Name, p.ID)), total+catalog.SizeOf(extents)
		}
	}
	done, found := newProgress(out, "checked", total), new(findings)
	for window := range s.ReadLogs(ctx, logs) {
		for _, p := range window {
			// Only the first batch of a log may begin below its extent.
			if b, _, err := batch.ParseStoredHeader(p.Data); err == nil && b.BaseOffset() < p.Base && p.Base > logs[p.Log][0].Base {
				p.Err = cmp.Or(p.Err, catalog.ErrDamaged)
			}
			if err := found.add(catalog.PacksFolder+p.Pack, fmt.Sprintf("offsets %d to %d of %s", p.Base, p.End-1, partitions[p.Log]), p.Err); err != nil {
				return err
			}
			done.add(p.Size)
		}
	}
	done.finish()
	if found.print(out) > 0 {
		err = fmt.Errorf("the restore point cannot be restored, because %d objects are missing or corrupt. If the cluster "+
			"runs, delete the corrupt ones under %s: it uploads their records again within an hour. Otherwise restore "+
			"with --skip-corrupt, or try an older restore point with --at", len(found.byKey), catalog.PacksFolder)
	}
	if err = errors.Join(err, s.verifyTiered(ctx, point, im, out)); err == nil {
		fmt.Fprintln(out, "The restore point can be restored.")
	}
	return err
}

func (s *source) verifyTiered(ctx context.Context, point *catalog.RestorePoint, im *controller.Image, out io.Writer) error {
	found := new(findings)
	lost, err := s.listTieredLosses(ctx, point, im, out, found)
	if len(lost) > 0 {
		err = errors.Join(err, fmt.Errorf("a restore from the restore point would lack tiered records of %d partitions", len(lost)))
	}
	if n := found.print(out); n > 0 {
		err = errors.Join(err, fmt.Errorf("%d objects of tiered records are missing or corrupt. Consumers would stop "+
			"there. Recover the objects, or delete all records up to them with kafka-delete-records", n))
	}
	return err
}

// findMissing compares the ledger with one listing of the folder. A leader stores objects before the ledger that names
// them, so the listing must come second.
func (t tieredPart) findMissing(ctx context.Context, partition string, found *findings) error {
	holds := func(e ledger.Entry) string { return fmt.Sprintf("offsets %d to %d of %s", e.Base, e.End-1, partition) }
	var entries []ledger.Entry
	for _, page := range t.within(t.ledger.Pages) {
		var listed []ledger.Entry
		err := t.Retry(ctx, func() (err error) { listed, err = t.folder.Page(ctx, page); return err })
		if err := found.add(t.folder.Prefix+page.PageKey(), holds(page), err); err != nil {
			return err
		}
		entries = append(entries, listed...)
	}
	sizes := map[string]int64{}
	err := t.Retry(ctx, func() error {
		objects, err := t.Store.List(ctx, t.folder.Prefix, "", 0)
		for _, o := range objects {
			sizes[o.Key] = o.Size
		}
		return err
	})
	if err != nil {
		return err
	}
	for _, e := range t.within(append(entries, t.ledger.Entries...)) {
		log := t.folder.Prefix + e.LogKey()
		for _, key := range []string{log, t.folder.Prefix + e.AuxKey()} {
			if size, ok := sizes[key]; !ok {
				found.note(key+" is missing", holds(e))
			} else if key == log && size != e.SizeBytes {
				found.note(key+" is corrupt", holds(e))
			}
		}
	}
	return nil
}

// within returns those of the sorted entries or pages that have records of the part.
func (t tieredPart) within(entries []ledger.Entry) []ledger.Entry {
	return slices.DeleteFunc(slices.Clone(ledger.Above(entries, t.start)), func(e ledger.Entry) bool { return e.Base >= t.end })
}

// findings collects the objects that cannot be read. Any goroutine may call it.
type findings struct {
	sync.Mutex
	byKey map[string][]string
}

// add notes an error that is about an object, and returns any other.
func (f *findings) add(key, holds string, err error) error {
	if harm := harmOf(err); harm != "" {
		f.note(key+" is "+harm, holds)
		return nil
	}
	return err
}

// harmOf returns "missing" or "corrupt" if an error says that of an object, and otherwise "".
func harmOf(err error) string {
	switch {
	case errors.Is(err, objectstore.ErrKey):
	case errors.Is(err, objectstore.ErrNotFound):
		return "missing"
	case errors.Is(err, catalog.ErrDamaged), errors.Is(err, objectstore.ErrRange):
		return "corrupt"
	}
	return ""
}

func (f *findings) note(key, holds string) {
	f.Lock()
	defer f.Unlock()
	if f.byKey == nil {
		f.byKey = map[string][]string{}
	}
	f.byKey[key] = append(f.byKey[key], holds)
}

// print prints a line for each object, and returns their number.
func (f *findings) print(out io.Writer) int {
	for _, key := range slices.Sorted(maps.Keys(f.byKey)) {
		fmt.Fprintf(out, "%s: %s", key, slices.Min(f.byKey[key]))
		if more := len(f.byKey[key]) - 1; more > 0 {
			fmt.Fprintf(out, ", and %s", units.Count(more, "more range"))
		}
		fmt.Fprintln(out)
	}
	return len(f.byKey)
}

func (s *source) describeRestorePoints(out io.Writer) {
	whole := slices.DeleteFunc(slices.Clone(s.listing.Points), func(n catalog.Name) bool { return !n.Consistent })
	if len(whole) > 0 {
		fmt.Fprintf(out, "The store has %s from %s to %s, and %s.\n", units.Count(len(whole), "consistent restore point"),
			formatTime(s.times[whole[0]]), formatTime(s.times[whole[len(whole)-1]]), units.Count(len(s.listing.Points)-len(whole), "inconsistent restore point"))
	}
}
