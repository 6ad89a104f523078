package plan

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/plugin/tables/iceberg"
)

// maxRewrittenManifests bounds the memory of a merge after upkeep has failed for long.
const maxRewrittenManifests = 256

// An Excerpt holds some manifests of a table, with their live entries. A merge or the retention replaces those manifests.
type Excerpt struct {
	Manifests []string // URLs.
	Entries   []iceberg.Entry
}

// Add adds a manifest.
func (x *Excerpt) Add(url string, entries []iceberg.Entry) {
	x.Manifests = append(x.Manifests, url)
	for _, e := range entries {
		if e.Status != iceberg.Deleted {
			x.Entries = append(x.Entries, e)
		}
	}
}

// IsSealed reports whether a manifest has only files that are never merged.
func IsSealed(m iceberg.Manifest) bool { return strings.HasSuffix(m.Path, kindSealed) }

// OpenManifests returns the manifests for the Excerpt of a merge.
func (t *Table) OpenManifests() []iceberg.Manifest {
	open := slices.DeleteFunc(slices.Clone(t.Manifests), IsSealed)
	return open[:min(len(open), maxRewrittenManifests)]
}

// window returns the longest time between the commits of the rows in one merged file. Retention removes whole files, so
// a file that kept getting new rows would keep its old rows forever.
func (p Policy) window() int64 {
	if p.Retention < 0 {
		return 1 << 62
	}
	return max(p.Retention/4, 1)
}

// ChooseMerge returns the files of the next merge, the oldest first, and the origin of the result. It returns no
// files if no merge is due. It leaves out those for which isCorrupt is true.
func ChooseMerge(entries []iceberg.Entry, isCorrupt func(url string) bool, now int64, p Policy, r Rules) (files []iceberg.DataFile, result Origin) {
	type small struct {
		Origin
		window int64
		file   iceberg.DataFile
	}
	var all []small
	for _, e := range entries {
		if e.Status != iceberg.Deleted && e.File.Bytes < r.FileBytes/2 && !isCorrupt(e.File.Path) {
			o := originOf(e.File.Path)
			all = append(all, small{o, o.Born / p.window(), e.File})
		}
	}
	// A past window gets no more files, so merge its files regardless of their levels.
	group := func(s small) int {
		if s.window < now/p.window() {
			return -1
		}
		return min(s.Level, len(r.FanIn))
	}
	slices.SortStableFunc(all, func(a, b small) int {
		return cmp.Or(cmp.Compare(a.window, b.window), cmp.Compare(group(a), group(b)), cmp.Compare(a.Born, b.Born))
	})
	for len(all) > 0 {
		first, bytes, isFull := all[0], int64(0), false
		files, result = nil, first.Origin
		for ; len(all) > 0 && all[0].window == first.window && group(all[0]) == group(first); all = all[1:] {
			bytes += all[0].file.Bytes
			if isFull = isFull || bytes > r.FileBytes; !isFull {
				files, result.Level = append(files, all[0].file), max(result.Level, all[0].Level+1)
				result.Span = max(result.Span, all[0].Born+all[0].Span-result.Born)
			}
		}
		if g := group(first); len(files) > 1 && (isFull || g < 0 || len(files) >= r.FanIn[min(g, len(r.FanIn)-1)]) {
			return files, result
		}
	}
	return nil, Origin{}
}

// Merge replaces the manifests of an excerpt with fewer manifests. It also replaces the files in inputs with those in
// merged, which must have the same rows. Both lists may be empty. isCorrupt is as for ChooseMerge.
func (t *Table) Merge(x Excerpt, inputs, merged []iceberg.DataFile, isCorrupt func(string) bool, p Policy, m Moment) (*Commit, error) {
	if err := t.checkFloor(merged); err != nil {
		return nil, err
	}
	removed, rows := map[string]bool{}, int64(0)
	for _, f := range inputs {
		removed[f.Path], rows = true, rows+f.Rows
	}
	for _, f := range merged {
		rows -= f.Rows
	}
	if rows != 0 {
		return nil, fmt.Errorf("the merged file has %d rows fewer than its %d parts", rows, len(inputs))
	}
	d := t.begin(m)
	entries, err := d.rewrite("replace", x, func(f iceberg.DataFile) bool { return removed[f.Path] }, merged)
	if err != nil {
		return nil, err
	}
	next, _ := ChooseMerge(entries, isCorrupt, m.Now, p, m.Rules)
	d.MergeIsDue = len(next) > 0
	return d.finish(), nil
}

// IsExpired reports whether the retention removes a file.
func (p Policy) IsExpired(f iceberg.DataFile, now int64) bool {
	return p.Retention >= 0 && newestRow(f) < now-p.Retention
}

// Retention collects the expired files of a table.
type Retention struct {
	Excerpt // The manifests that have expired files.

	serial    int64
	firstToGo int64
	isPartial bool
}

// BeginRetention returns a Retention that has seen no manifest.
func (h *Head) BeginRetention() *Retention { return &Retention{serial: h.Serial} }

// See adds the expired files of a manifest. Call it for each manifest of the table, until it returns false.
func (r *Retention) See(url string, entries []iceberg.Entry, now int64, p Policy, rules Rules) (wantsMore bool) {
	hasExpired := false
	for _, e := range entries {
		switch {
		case e.Status == iceberg.Deleted:
		case p.IsExpired(e.File, now):
			hasExpired = true
		default:
			r.firstToGo = min(cmp.Or(r.firstToGo, newestRow(e.File)), newestRow(e.File))
		}
	}
	if hasExpired {
		r.Add(url, entries)
	}
	r.isPartial = len(r.Entries) >= 8*rules.SealedFiles // Stop early, to limit the memory.
	return !r.isPartial
}

// Retain removes the files that have expired. now must be the time that was passed to See.
func (t *Table) Retain(r *Retention, now int64, p Policy, m Moment) (*Commit, error) {
	d := t.begin(m)
	if len(r.Manifests) > 0 {
		entries, err := d.rewrite("delete", r.Excerpt, func(f iceberg.DataFile) bool { return p.IsExpired(f, now) }, nil)
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			if e.Status == iceberg.Deleted {
				d.Totals.ExpiredRows += e.File.Rows
				d.Totals.ExpiredUpTo = max(d.Totals.ExpiredUpTo, newestRow(e.File))
			}
		}
	}
	if !r.isPartial {
		d.RetainedAt = m.Now
		if t.Serial == r.serial { // Otherwise a file that was committed since may have older rows.
			d.FirstToGo = r.firstToGo
		}
	}
	return d.finish(), nil
}

// rewrite replaces the manifests of an excerpt, and returns the entries of the new ones.
func (d *draft) rewrite(operation string, x Excerpt, isRemoved func(iceberg.DataFile) bool, added []iceberg.DataFile) ([]iceberg.Entry, error) {
	before := len(d.Manifests)
	d.Manifests = slices.DeleteFunc(d.Manifests, func(m iceberg.Manifest) bool { return slices.Contains(x.Manifests, m.Path) })
	if before-len(d.Manifests) != len(x.Manifests) {
		return nil, ErrTaken
	}
	s := d.newSnapshot()
	entries := addedEntries(s, added)
	for _, e := range x.Entries {
		if e.Status = iceberg.Existing; isRemoved(e.File) {
			e.Status, e.SnapshotID = iceberg.Deleted, s.ID
		}
		entries = append(entries, e)
	}
	slices.SortStableFunc(entries, func(a, b iceberg.Entry) int {
		return cmp.Compare(originOf(a.File.Path).Born, originOf(b.File.Path).Born)
	})

	untouched := d.Manifests
	d.Manifests = nil
	var open, large []iceberg.Entry
	for _, e := range entries {
		if e.Status == iceberg.Deleted || e.File.Bytes < d.Rules.FileBytes/2 {
			open = append(open, e)
		} else if large = append(large, e); len(large) == d.Rules.SealedFiles {
			d.addManifest(kindSealed, s, large)
			large = nil
		}
	}
	if len(large)+len(open) > 0 {
		d.addManifest(kindOpen, s, append(large, open...))
	}
	d.Manifests, d.Unmerged = append(d.Manifests, untouched...), 0 // Put the open manifest first, so that the next merge finds it.
	for _, m := range untouched {
		if strings.HasSuffix(m.Path, kindAdded) {
			d.Unmerged++
		}
	}
	d.addSnapshot(s, operation, entries)
	return entries, nil
}

func columnOf(f iceberg.DataFile, id int32) iceberg.Column {
	if i := slices.IndexFunc(f.Columns, func(c iceberg.Column) bool { return c.ID == id }); i >= 0 {
		return f.Columns[i]
	}
	return iceberg.Column{}
}

func errorRows(f iceberg.DataFile) int64 {
	c := columnOf(f, columns.ErrorID)
	return c.Values - c.Nulls
}

// newestRow returns the time of a file's newest row, which is at least 1. Rows without a time count from their commit.
func newestRow(f iceberg.DataFile) (millis int64) {
	c := columnOf(f, columns.TimestampID)
	if len(c.Upper) == 8 {
		millis = int64(binary.LittleEndian.Uint64(c.Upper)) / 1000
	}
	if len(c.Upper) != 8 || c.Nulls > 0 {
		o := originOf(f.Path)
		millis = max(millis, o.Born+o.Span)
	}
	return max(millis, 1)
}
