package plan

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strconv"

	"github.com/moldau-broker/moldau/internal/checkedread/position"
	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/plugin/tables/iceberg"
)

// These errors reject a change permanently. The caller must not delete the change's files, because an earlier attempt
// whose response was lost may have committed them.
var (
	ErrTaken    = errors.New("another commit has taken these offsets or files")
	ErrTooLate  = errors.New("upkeep has given this file up, because it came too late")
	ErrDiverged = errors.New("the topic has lost records that the table has")
	ErrDropped  = errors.New("the table was dropped")
)

// Table is a head with the content of its metadata.json, and of the manifest list of its current snapshot.
type Table struct {
	*Head
	Content   *iceberg.Metadata
	Manifests []iceberg.Manifest
}

// A Commit is the result of a change. The caller stores the objects, and then replaces the head.
type Commit struct {
	Table
	Objects []Object // The last is the metadata.json.
}

// Moment has the inputs of a change that a pure function cannot get itself, such as the time.
type Moment struct {
	Now        int64 // Unix milliseconds.
	SnapshotID int64 // Random and positive.
	Rules      Rules
	Backup     string // See Head.Backup.
	Settings   string // See Head.Settings. Only Append needs it.
}

// Create returns a table without rows. ends has the first position of some partitions, and the others begin at offset 0.
func Create(id Identity, generation int32, ends map[int32]position.End, schema iceberg.Schema, lastColumnID int32, m Moment) *Commit {
	t := Table{
		Head:    &Head{Format: format, Identity: id, Generation: generation, Ends: map[int32]position.End{}, MarkedAt: m.Now},
		Content: &iceberg.Metadata{UUID: id.ID, Location: id.Location(), LastColumnID: lastColumnID, Schemas: []iceberg.Schema{schema}},
	}
	maps.Copy(t.Ends, ends)
	return t.begin(m).finish()
}

// draft is a commit that is being made.
type draft struct {
	Commit
	Moment
}

func (t *Table) begin(m Moment) *draft {
	content := *t.Content
	content.Schemas, content.Snapshots = slices.Clone(content.Schemas), slices.Clone(content.Snapshots)
	if content.LastUpdatedMillis > m.Now+maxSkewMillis {
		setTimesBack(&content, m.Now)
	}
	content.LastUpdatedMillis = max(m.Now, content.LastUpdatedMillis+1) // Readers reject timestamps that decrease.
	d := &draft{Commit{Table: Table{t.next(), &content, slices.Clone(t.Manifests)}}, m}
	d.Version++
	d.UpdatedAt, d.Head.Backup = m.Now, m.Backup
	return d
}

func (d *draft) store(kind string, data []byte) Object {
	o := d.newObject(kind, data)
	d.Objects = append(d.Objects, o)
	return o
}

func (d *draft) finish() *Commit {
	d.Content.Properties = d.properties()
	expireSnapshots(d.Content, d.Now, d.Rules)
	d.HasHistory = len(d.Content.Snapshots) > 1
	o := d.store(kindMetadata, d.Content.Encode())
	d.Metadata = Ref{o.Key, int64(len(o.Data))}
	return &d.Commit
}

// Widen makes a schema the current one. It must be a descendant of the current one, with the next id.
func (t *Table) Widen(schema iceberg.Schema, lastColumnID int32, m Moment) (*Commit, error) {
	if schema.ID != t.Content.Schema().ID+1 {
		return nil, ErrTaken
	}
	d := t.begin(m)
	d.Content.Schemas, d.Content.LastColumnID = append(d.Content.Schemas, schema), lastColumnID
	return d.finish(), nil
}

// A Range is what a broker has read of a partition.
type Range struct {
	// From is the end that the table had. It is nil if the table had none.
	From *position.End
	To   position.End
	// Gaps lie between From and To. Only their Start, End and Compacted are used.
	Gaps []Gap
	// Losses counts the rows whose columns lack a part of their record.
	Losses columns.Losses
}

// CheckAppend returns the error that Append would return. It needs only the head.
func (h *Head) CheckAppend(ranges map[int32]Range, files []iceberg.DataFile) error {
	if h.Diverged != nil {
		return ErrDiverged
	}
	for p, r := range ranges {
		if end, ok := h.Ends[p]; ok != (r.From != nil) || ok && !end.Is(*r.From) {
			return ErrTaken
		}
	}
	return h.checkFloor(files)
}

func (h *Head) checkFloor(files []iceberg.DataFile) error {
	for _, f := range files {
		if s, ok := StampOf(f.Path); !ok || s.Generation != h.Generation || s.Serial < h.Floors[s.Generation] {
			return ErrTooLate
		}
	}
	return nil
}

// Append adds the files with all committed records of the ranges, and moves the ends in the same step. There may be
// no files, because a range may have only markers and aborted records.
func (t *Table) Append(ranges map[int32]Range, files []iceberg.DataFile, mode columns.Mode, m Moment) (*Commit, error) {
	if err := t.CheckAppend(ranges, files); err != nil {
		return nil, err
	}
	d := t.begin(m)
	d.Head.Settings = m.Settings
	for _, p := range slices.Sorted(maps.Keys(ranges)) {
		d.Ends[p] = shrink(ranges[p].To, max(len(t.Ends), len(ranges)))
		d.Losses.Add(ranges[p].Losses)
		for _, g := range ranges[p].Gaps {
			d.Totals.GapOffsets += g.Offsets()
			d.addGap(Gap{Partition: p, Start: g.Start, End: g.End, At: m.Now, Compacted: g.Compacted})
		}
	}
	if len(files) > 0 {
		if !slices.Contains(d.Modes, mode) {
			d.Modes = append(slices.Clip(d.Modes), mode)
		}
		s := d.newSnapshot()
		entries := addedEntries(s, files)
		d.addManifest(kindAdded, s, entries)
		d.Unmerged++
		d.addSnapshot(s, "append", entries)
	}
	return d.finish(), nil
}

func (h *Head) addGap(g Gap) {
	for i, before := range slices.Backward(h.Gaps) {
		if before.Partition == g.Partition && before.End == g.Start && !before.IsFork && !g.IsFork && (before.Compacted > 0) == (g.Compacted > 0) {
			g, h.Gaps = before.Join(g), slices.Delete(h.Gaps, i, i+1)
			break
		}
	}
	if h.Gaps = append(h.Gaps, g); len(h.Gaps) > h.maxGaps() { // Drop the oldest gap that is not a fork, because Totals does not count forks.
		i := max(slices.IndexFunc(h.Gaps, func(g Gap) bool { return !g.IsFork }), 0)
		h.Gaps = slices.Delete(h.Gaps, i, i+1)
	}
}

func (d *draft) newSnapshot() *iceberg.Snapshot {
	d.Content.LastSequenceNumber++
	s := &iceberg.Snapshot{
		ID: d.SnapshotID, SequenceNumber: d.Content.LastSequenceNumber, TimestampMillis: d.Content.LastUpdatedMillis, SchemaID: d.Content.Schema().ID,
	}
	if parent := d.Content.Current(); parent != nil {
		s.ParentID = parent.ID
	}
	return s
}

func addedEntries(s *iceberg.Snapshot, files []iceberg.DataFile) (entries []iceberg.Entry) {
	for _, f := range files {
		entries = append(entries, iceberg.Entry{Status: iceberg.Added, SnapshotID: s.ID, SequenceNumber: s.SequenceNumber, File: f})
	}
	return entries
}

func (d *draft) addManifest(kind string, s *iceberg.Snapshot, entries []iceberg.Entry) {
	o := d.store(kind, iceberg.EncodeManifest(d.Content.Schema(), entries))
	d.Manifests = append(d.Manifests, iceberg.Summarize(d.URL(o.Key), int64(len(o.Data)), s, entries))
}

// addSnapshot counts the entries that are added or deleted, and makes the snapshot the current one.
func (d *draft) addSnapshot(s *iceberg.Snapshot, operation string, entries []iceberg.Entry) {
	var by [3]Totals
	for _, e := range entries {
		t := &by[e.Status]
		t.Files, t.Rows, t.Bytes, t.ErrorRows = t.Files+1, t.Rows+e.File.Rows, t.Bytes+e.File.Bytes, t.ErrorRows+errorRows(e.File)
		if e.Status == iceberg.Added {
			d.FirstToGo = min(cmp.Or(d.FirstToGo, newestRow(e.File)), newestRow(e.File))
		}
	}
	added, deleted, t := by[iceberg.Added], by[iceberg.Deleted], &d.Totals
	t.Files, t.Rows = t.Files+added.Files-deleted.Files, t.Rows+added.Rows-deleted.Rows
	t.Bytes, t.ErrorRows = t.Bytes+added.Bytes-deleted.Bytes, t.ErrorRows+added.ErrorRows-deleted.ErrorRows

	s.Summary = map[string]string{"operation": operation, "total-delete-files": "0", "total-position-deletes": "0", "total-equality-deletes": "0"}
	note := func(t Totals, files, rows, bytes string) {
		for name, n := range map[string]int64{files: t.Files, rows: t.Rows, bytes: t.Bytes} {
			s.Summary[name] = strconv.FormatInt(n, 10)
		}
	}
	note(*t, "total-data-files", "total-records", "total-files-size")
	if added.Files > 0 {
		note(added, "added-data-files", "added-records", "added-files-size")
	}
	if deleted.Files > 0 {
		note(deleted, "deleted-data-files", "deleted-records", "removed-files-size")
	}
	s.ManifestList = d.URL(d.store(kindList, iceberg.EncodeList(s, d.Manifests, map[string]string{EndsProperty: d.endsText()})).Key)
	d.Content.Snapshots = append(d.Content.Snapshots, *s)
}

// A Fork says that a partition's leader has rejected the table's end From. The table and the log agree only up to Common.
type Fork struct {
	Partition, LeaderEpoch int32
	From, Common           position.End
}

// Diverge stops a table, or adds forks to a stopped table. It returns ErrTaken if no fork is both valid and new.
func (h *Head) Diverge(forks []Fork) (*Head, error) {
	news := map[int32]position.End{}
	for _, f := range forks {
		// Ignore the fork of a replaced leader, which lacks the records that its successor has committed.
		if shared, ok := h.Shared(f.Partition); !ok || !shared.Is(f.From) || f.LeaderEpoch < max(shared.ReadEpoch, h.Diverged[f.Partition].ReadEpoch) {
			continue
		}
		common := shrink(f.Common, len(h.Ends))
		common.ReadEpoch = f.LeaderEpoch
		if !common.Is(h.Diverged[f.Partition]) {
			news[f.Partition] = common
		}
	}
	if len(news) == 0 {
		return nil, ErrTaken
	}
	n := h.next()
	n.Diverged = map[int32]position.End{}
	maps.Copy(n.Diverged, h.Diverged)
	maps.Copy(n.Diverged, news)
	return n, nil
}

// DivergeBeyond stops a table that has read partitions which its topic no longer has, as after a loss of metadata. If
// such a partition were added again, it would reuse offsets and leader epochs, and no fetch could show the fork. It
// returns ErrTaken if no partition is missing.
func (h *Head) DivergeBeyond(partitions int) (*Head, error) {
	forks, isNew := map[int32]position.End{}, false
	maps.Copy(forks, h.Diverged)
	for p := range h.Ends {
		if end, _ := h.Shared(p); int(p) >= partitions && (end.Offset > 0 || end.ReadEpoch > 0) {
			forks[p], isNew = position.End{Epoch: -1}, true
		}
	}
	if !isNew {
		return nil, ErrTaken
	}
	n := h.next()
	n.Diverged = forks
	return n, nil
}

// HasUnplacedFork reports whether Resume would read a partition from its start, because its fork is not found yet.
func (h *Head) HasUnplacedFork() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(h.Diverged)), func(at position.End) bool { return at.Denied != nil })
}

// Resume lets a diverged table go on from the offsets up to which it agrees with its topic. It keeps all rows. No other
// change lowers an end.
func (t *Table) Resume(m Moment) (*Commit, error) {
	if t.Diverged == nil {
		return nil, ErrTaken
	}
	d := t.begin(m)
	for _, p := range slices.Sorted(maps.Keys(t.Diverged)) {
		d.addGap(Gap{Partition: p, Start: t.Diverged[p].Offset, End: t.Ends[p].Offset, At: m.Now, IsFork: true})
		end := t.Diverged[p]
		end.Denied = nil
		// The table had read these offsets, so their compaction is no gap.
		end.Baseline = position.Baseline{CompactedEnd: d.Ends[p].Offset, End: d.Ends[p].Offset}
		d.Ends[p] = end
	}
	d.Diverged = nil
	return d.finish(), nil
}

// versionGap separates the vN.metadata.json files of a restored cluster from those that the old cluster wrote after the
// restore point. Readers probe for vN+1 until none exists. Java limits N to 31 bits.
const versionGap = 1_000_000

// Adopt is a restored cluster's first change of a table. The floors of older generations stop rising, so no sweep
// deletes the files that the old cluster wrote after the restore point. All marks are dropped, which delays the next
// sweep, so that the restore can still be undone.
func (t *Table) Adopt(generation int32, m Moment) (*Commit, error) {
	if generation <= t.Generation {
		return nil, ErrTaken
	}
	d := t.begin(m)
	d.Version += versionGap * int64(generation-t.Generation)
	d.Generation, d.FirstVersion, d.Marks, d.MarkedAt = generation, d.Version, nil, m.Now
	return d.finish(), nil
}

// Cede records that a cluster with another backup store has claimed the table.
func (h *Head) Cede(backup string) *Head {
	n := h.next()
	n.Backup = backup
	return n
}

// Overtake raises a table's version above one that the store already has. If the journal has lost commits, readers that
// probe for vN+1 would otherwise end at a lost version.
func (t *Table) Overtake(version int64, m Moment) (*Commit, error) {
	if t.Version >= version {
		return nil, ErrTaken
	}
	d := t.begin(m)
	d.Version = version + 1
	return d.finish(), nil
}

// Drop hides a table from its readers.
func (h *Head) Drop(now, metadataOffset int64) *Head {
	n := h.next()
	n.Dropped = &Drop{At: now, MetadataOffset: metadataOffset}
	return n
}
