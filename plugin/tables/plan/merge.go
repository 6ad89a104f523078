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

// maxRewrittenManifests limits the manifests that one merge holds in memory. Very many pile up if merges fail for a long time.
const maxRewrittenManifests = 256

// An Excerpt holds the manifests that Table.Merge or Table.Retain will replace, and their entries except those of deleted files.
type Excerpt struct {
	// Manifests has the full URL of each manifest.
	Manifests []string
	Entries   []iceberg.Entry
}

// Add adds the manifest at url to the excerpt, with its entries except those of deleted files.
func (x *Excerpt) Add(url string, entries []iceberg.Entry) {
	x.Manifests = append(x.Manifests, url)
	for _, e := range entries {
		if e.Status != iceberg.Deleted {
			x.Entries = append(x.Entries, e)
		}
	}
}

// IsSealed reports whether a manifest is full and lists only large data files, so that merges can skip it.
func IsSealed(m iceberg.Manifest) bool { return strings.HasSuffix(m.Path, kindSealed) }

// OpenManifests returns the manifests that the next merge reads and replaces: those that may list small files, up to a limit.
func (t *Table) OpenManifests() []iceberg.Manifest {
	open := slices.DeleteFunc(slices.Clone(t.Manifests), IsSealed)
	return open[:min(len(open), maxRewrittenManifests)]
}

// window returns a period in milliseconds. A merge joins only files whose rows were first committed in the same period. Without
// that limit, a file could keep getting new rows, and would keep its old rows forever, because retention removes only whole files.
func (p Policy) window() int64 {
	if p.Retention < 0 {
		return 1 << 62
	}
	return max(p.Retention/4, 1)
}

// ChooseMerge returns the data files to merge next, the oldest first, and the Origin for the name of the merged file. It
// returns no files if no merge is due. It skips the files for which isCorrupt is true.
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
	// Group the files by how often they were merged. A past time window gets no more files, so all its files form one group, -1.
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

// Merge replaces the manifests in x with fewer manifests. It also replaces the data files in inputs with those in merged,
// which must have the same rows. Both lists may be empty. Files for which isCorrupt is true do not make another merge due.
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

// IsExpired reports whether even the newest row of a file is older than the table's retention.
func (p Policy) IsExpired(f iceberg.DataFile, now int64) bool {
	return p.Retention >= 0 && newestRow(f) < now-p.Retention
}

// Retention collects the expired files of a table.
type Retention struct {
	// Excerpt has the manifests that list at least one expired file.
	Excerpt

	serial    int64
	firstToGo int64
	isPartial bool
}

// BeginRetention starts a search for the table's expired files. Pass the manifests to Retention.See, and the result to Table.Retain.
func (h *Head) BeginRetention() *Retention { return &Retention{serial: h.Serial} }

// See adds a manifest to r if it lists an expired file. Call it for each manifest of the table, until it returns false.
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

// Retain removes the expired files that r has collected from the table. now must be the time that was passed to Retention.See.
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
		// Update FirstToGo only if the table has not changed since the scan, because a newer file may have older rows.
		if t.Serial == r.serial {
			d.FirstToGo = r.firstToGo
		}
	}
	return d.finish(), nil
}

// rewrite replaces the manifests in x with new ones, which also list the added files and mark the removed ones. It returns their entries.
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
	// Put the new manifests first. A merge reads only the first few hundred, and the next one must find the small files that they
	// list.
	d.Manifests, d.Unmerged = append(d.Manifests, untouched...), 0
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

// newestRow returns the Unix milliseconds of a file's newest row, at least 1. A row without a timestamp gets the time of its commit.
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
