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
	"github.com/moldau-broker/moldau/logstore/remote/manifest"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// Verify reads everything that a restore would read, and checks the checksums. For tiered segments, which may be terabytes,
// it checks only their existence and size. It prints each missing or corrupt object and then fails. It changes nothing.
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
			// Only the first range of a log may begin inside a batch, because the log start offset can lie there. In any later
			// range, a batch that begins before p.Base is corruption.
			if b, _, err := batch.ParseStoredHeader(p.Data); err == nil && b.BaseOffset() < p.Base && p.Base > logs[p.Log][0].Base {
				p.Err = cmp.Or(p.Err, catalog.ErrCorrupt)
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

// findMissing adds to found each tiered segment of t that is missing from the store or has the wrong size. It lists the store only
// after the list of segments (the manifest) has been read. A leader uploads a segment before it adds it to the manifest, so in this
// order a new segment never looks missing.
func (t tieredPart) findMissing(ctx context.Context, partition string, found *findings) error {
	holds := func(e manifest.Entry) string {
		return fmt.Sprintf("offsets %d to %d of %s", e.Base, e.End-1, partition)
	}
	var entries []manifest.Entry
	for _, page := range t.within(t.manifest.Pages) {
		var listed []manifest.Entry
		err := t.Retry(ctx, func() (err error) { listed, err = t.folder.Page(ctx, page); return err })
		if err := found.add(t.folder.Prefix+page.PageKey(), holds(page), err); err != nil {
			return err
		}
		entries = append(entries, listed...)
	}
	objects, err := t.ListObjects(ctx, t.folder.Prefix, "")
	if err != nil {
		return err
	}
	sizes := map[string]int64{}
	for _, o := range objects {
		sizes[o.Key] = o.Size
	}
	for _, e := range t.within(append(entries, t.manifest.Entries...)) {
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

// within returns those of the sorted manifest entries that overlap the offsets from t.start to t.end.
func (t tieredPart) within(entries []manifest.Entry) []manifest.Entry {
	return slices.DeleteFunc(slices.Clone(manifest.Above(entries, t.start)), func(e manifest.Entry) bool { return e.Base >= t.end })
}

// findings collects the objects that cannot be read. Any goroutine may call it.
type findings struct {
	sync.Mutex
	byKey map[string][]string
}

// add records the object with the given key if err means that the object is missing or corrupt, and returns any other
// error. The parameter holds describes the offsets in the object, for the report.
func (f *findings) add(key, holds string, err error) error {
	if kind := classifyObjectError(err); kind != "" {
		f.note(key+" is "+kind, holds)
		return nil
	}
	return err
}

func classifyObjectError(err error) string {
	switch {
	case errors.Is(err, objectstore.ErrKey):
	case errors.Is(err, objectstore.ErrNotFound):
		return "missing"
	case errors.Is(err, catalog.ErrCorrupt), errors.Is(err, objectstore.ErrRange):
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

// print prints a line for each missing or corrupt object, and returns the number of these objects.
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
	consistent := slices.DeleteFunc(slices.Clone(s.listing.Points), func(n catalog.Name) bool { return !n.Consistent })
	if len(consistent) > 0 {
		fmt.Fprintf(out, "The store has %s from %s to %s, and %s.\n", units.Count(len(consistent), "consistent restore point"),
			formatTime(s.times[consistent[0]]), formatTime(s.times[consistent[len(consistent)-1]]), units.Count(len(s.listing.Points)-len(consistent), "inconsistent restore point"))
	}
}
