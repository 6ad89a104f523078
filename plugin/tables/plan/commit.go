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

// These errors mean that a change of a table is rejected, and that a retry would fail too. The caller must not delete the
// change's files, because an earlier attempt whose response was lost may have committed them.
var (
	ErrTaken    = errors.New("another commit has taken these offsets or files")
	ErrTooLate  = errors.New("upkeep has given this file up, because it came too late")
	ErrDiverged = errors.New("the topic has lost records that the table has")
	ErrDropped  = errors.New("the table was dropped")
)

// Table is a table's Head, together with its decoded metadata.json and the manifest list of its current snapshot.
type Table struct {
	*Head
	Content   *iceberg.Metadata
	Manifests []iceberg.Manifest
}

// A Commit is a planned change of a table. To apply it, the caller uploads Objects, and then replaces the stored Head with the new one.
type Commit struct {
	Table
	// Objects are the files to upload. The last one is the new metadata.json.
	Objects []Object
}

// Moment has the inputs of a change that a pure function cannot get itself, such as the time.
type Moment struct {
	// Now is the broker's clock, in Unix milliseconds.
	Now int64
	// ClockLead is how many milliseconds Now is ahead of the true time, as far as the broker can tell. It is negative for a slow clock.
	// The times in Iceberg's metadata are corrected by it, because query engines compare them with their own clocks.
	ClockLead int64
	// SnapshotID is a random positive number. It becomes the id of the Iceberg snapshot that the change may add.
	SnapshotID int64
	Rules      Rules
	// Backup and Settings are stored in the Head's fields of the same names. Only Append needs Settings.
	Backup, Settings string
}

// Create plans a table without rows. ends says where the table begins to read each partition; the default is offset 0.
func Create(id Identity, generation int32, ends map[int32]position.End, schema iceberg.Schema, lastColumnID int32, m Moment) *Commit {
	t := Table{
		Head:    &Head{Format: format, Identity: id, Generation: generation, Ends: map[int32]position.End{}, MarkedAt: m.Now},
		Content: &iceberg.Metadata{UUID: id.ID, Location: id.Location(), LastColumnID: lastColumnID, Schemas: []iceberg.Schema{schema}},
	}
	maps.Copy(t.Ends, ends)
	return t.begin(m).finish()
}

// draft is a Commit under construction. Table.begin creates it, and finish completes it.
type draft struct {
	Commit
	Moment
}

func (t *Table) begin(m Moment) *draft {
	content := *t.Content
	content.Schemas, content.Snapshots = slices.Clone(content.Schemas), slices.Clone(content.Snapshots)
	now := m.Now - m.ClockLead
	if content.LastUpdatedMillis > now+maxSkewMillis {
		setTimesBack(&content, now)
	}
	content.LastUpdatedMillis = max(now, content.LastUpdatedMillis+1) // Readers reject timestamps that decrease.
	d := &draft{Commit{Table: Table{t.next(), &content, slices.Clone(t.Manifests)}}, m}
	d.Version++
	d.UpdatedAt, d.Head.Backup = now, m.Backup
	return d
}

func (d *draft) store(kind string, data []byte) Object {
	o := d.newObject(kind, data)
	d.Objects = append(d.Objects, o)
	return o
}

func (d *draft) finish() *Commit {
	d.Content.Properties = d.properties()
	expireSnapshots(d.Content, d.UpdatedAt, d.Rules)
	d.HasHistory = len(d.Content.Snapshots) > 1
	o := d.store(kindMetadata, d.Content.Encode())
	d.Metadata = Ref{o.Key, int64(len(o.Data))}
	return &d.Commit
}

// Widen makes schema the table's current schema, which it must extend. It returns ErrTaken unless schema has the next schema id.
func (t *Table) Widen(schema iceberg.Schema, lastColumnID int32, m Moment) (*Commit, error) {
	if schema.ID != t.Content.Schema().ID+1 {
		return nil, ErrTaken
	}
	d := t.begin(m)
	d.Content.Schemas, d.Content.LastColumnID = append(d.Content.Schemas, schema), lastColumnID
	return d.finish(), nil
}

// A Range is the part of a partition that a broker has read for one commit.
type Range struct {
	// From is how far the table had read the partition before. It is nil if Head.Ends had no entry for the partition.
	From *position.End
	To   position.End
	// Gaps are the offsets between From and To whose records were already gone. Only the fields Start, End and Compacted are used.
	Gaps []Gap
	// Losses counts the rows whose columns lack a part of their record.
	Losses columns.Losses
}

// CheckAppend returns the error that Table.Append would return, without the need to load the table's metadata files.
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

// Append adds the files, which hold all committed records of the ranges. The same commit moves each partition's position in
// Head.Ends to the end of its range. files may be empty, because a range may have only transaction markers and aborted records.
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
	if h.Gaps = append(h.Gaps, g); len(h.Gaps) > h.maxGaps() {
		// The list is full, so drop its oldest gap. Keep the entries with IsFork if possible, because nothing else records them.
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

// A Fork says that a partition's log has diverged from the table. From is the table's position, which the leader with the epoch
// LeaderEpoch has rejected. Common is the earlier position up to which the log and the table still agree.
type Fork struct {
	Partition, LeaderEpoch int32
	From, Common           position.End
}

// Diverge records in Head.Diverged where logs have diverged, which stops the table. It returns ErrTaken if all forks are outdated or known.
func (h *Head) Diverge(forks []Fork) (*Head, error) {
	news := map[int32]position.End{}
	for _, f := range forks {
		// Ignore an outdated fork. A replaced leader may report one only because it lacks the records that its successor has committed.
		if shared, ok := h.Shared(f.Partition); !ok || !shared.Is(f.From) || f.LeaderEpoch < max(shared.ReadEpoch, h.Diverged[f.Partition].ReadEpoch) {
			continue
		}
		common := shrink(f.Common, len(h.Ends))
		common.ReadEpoch = f.LeaderEpoch
		if !common.Is(h.Diverged[f.Partition]) {
			news[f.Partition] = common
		}
	}
	return h.withDiverged(news)
}

// withDiverged adds positions to Head.Diverged. It returns ErrTaken if there are none.
func (h *Head) withDiverged(news map[int32]position.End) (*Head, error) {
	if len(news) == 0 {
		return nil, ErrTaken
	}
	n := h.next()
	n.Diverged = map[int32]position.End{}
	maps.Copy(n.Diverged, h.Diverged)
	maps.Copy(n.Diverged, news)
	return n, nil
}

// DivergeBeyond stops a table that has read partitions which its topic no longer has, as after a loss of cluster metadata.
// If such a partition were added again, it would reuse offsets and leader epochs, so no fetch could show that it has other
// records. The error is ErrTaken if no partition is missing.
func (h *Head) DivergeBeyond(partitions int) (*Head, error) {
	news := map[int32]position.End{}
	for p := range h.Ends {
		if end, _ := h.Shared(p); int(p) >= partitions && (end.Offset > 0 || end.ReadEpoch > 0) {
			news[p] = position.End{Epoch: -1}
		}
	}
	return h.withDiverged(news)
}

// HasUnplacedFork reports whether a log has diverged from the table at an offset not found yet. Resume would read that log from its start.
func (h *Head) HasUnplacedFork() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(h.Diverged)), func(at position.End) bool { return at.Denied != nil })
}

// Resume restarts a table that has stopped because its topic lost records. It keeps all rows, and reads on from the
// offsets up to which table and topic agree. No other change lowers an offset in Head.Ends.
func (t *Table) Resume(m Moment) (*Commit, error) {
	if t.Diverged == nil {
		return nil, ErrTaken
	}
	d := t.begin(m)
	for _, p := range slices.Sorted(maps.Keys(t.Diverged)) {
		d.addGap(Gap{Partition: p, Start: t.Diverged[p].Offset, End: t.Ends[p].Offset, At: m.Now, IsFork: true})
		end := t.Diverged[p]
		end.Denied = nil
		// The table has read up to its old end once. So if compaction removes records below that offset, do not report them as missed.
		end.Baseline = position.Baseline{CompactedEnd: d.Ends[p].Offset, End: d.Ends[p].Offset}
		d.Ends[p] = end
	}
	d.Diverged = nil
	return d.finish(), nil
}

// versionGap is added to the N of vN.metadata.json after a restore, to skip the versions that the old cluster wrote after the
// backup. For example, the backup has version 40, and the old cluster went on to 45. The restored cluster continues at 1,000,041.
//
// Query engines find the newest version by trying N+1 until a file is missing, so they never cross from one cluster's versions to
// the other's. Before you raise the gap, note that Iceberg's Java library limits N to 31 bits.
const versionGap = 1_000_000

// Adopt takes a table over for a cluster that was restored from a backup, and must be that cluster's first change to the table.
// generation is the restored cluster's number, which is higher than the old cluster's.
//
// An operator can still undo the restore afterwards, for two reasons. The files that the old cluster wrote after the backup are
// never deleted as unused, because its entry in Head.Floors stops rising. And all other deletions are delayed, because Adopt clears
// Head.Marks.
func (t *Table) Adopt(generation int32, m Moment) (*Commit, error) {
	if generation <= t.Generation {
		return nil, ErrTaken
	}
	d := t.begin(m)
	d.Version += versionGap * int64(generation-t.Generation)
	d.Generation, d.FirstVersion, d.Marks, d.MarkedAt = generation, d.Version, nil, m.Now
	return d.finish(), nil
}

// Cede sets Head.Backup, to record that another cluster, which has a different backup store, has taken the table over.
func (h *Head) Cede(backup string) *Head {
	n := h.next()
	n.Backup = backup
	return n
}

// Overtake raises the table's version above the given one, which the object store has from a commit that the cluster has
// lost. Query engines that look for the highest vN.metadata.json would otherwise read the lost commit.
func (t *Table) Overtake(version int64, m Moment) (*Commit, error) {
	if t.Version >= version {
		return nil, ErrTaken
	}
	d := t.begin(m)
	d.Version = version + 1
	return d.finish(), nil
}

// Drop returns a head that marks the table as dropped, so that the catalog no longer lists it. The files are deleted later.
func (h *Head) Drop(now, metadataOffset int64) *Head {
	n := h.next()
	n.Dropped = &Drop{At: now, MetadataOffset: metadataOffset}
	return n
}
