package keeper

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/moldau-broker/moldau/internal/checkedread"
	"github.com/moldau-broker/moldau/internal/checkedread/position"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/rows/datafile"
	"github.com/moldau-broker/moldau/plugin/tables/iceberg"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
)

const maxProblems = 20

// Report is the result of Verify.
type Report struct {
	Files int64 `json:"files"`
	Rows  int64 `json:"rows"`
	// Equal counts the rows that match their records.
	Equal int64 `json:"equal"`
	// Undecoded counts the rows whose record exists, but cannot be decoded now, and those that are too large to compare.
	Undecoded int64 `json:"undecoded"`
	// Outlived counts the rows whose record the topic no longer has, because of retention, compaction or a log truncation.
	Outlived int64 `json:"outlived"`
	// UnreadOffsets counts the committed offsets that the table has not read yet. GapOffsets counts those that never get a row.
	UnreadOffsets int64 `json:"unread_offsets"`
	GapOffsets    int64 `json:"gap_offsets"`
	// IsTopicDeleted means that the topic no longer exists, so Verify has checked only the table's files.
	IsTopicDeleted bool `json:"is_topic_deleted"`
	// Forgotten lists the folders of earlier tables of this topic that the cluster no longer knows; see plan.Head.Forgotten.
	Forgotten []string `json:"forgotten,omitempty"`

	ProblemCount int64 `json:"problem_count"`
	// Problems describes the first maxProblems differences.
	Problems []string `json:"problems"`
}

// Verification says what Verify compares.
type Verification struct {
	Head *plan.Head
	// Source is the topic, with all its partitions in Leaders. It is nil if the topic is deleted; then only the table's files are checked.
	Source      *Source
	IsCompacted bool
	// Newest, if not nil, returns the table's current state. Verify uses it to tell a lost file from one that maintenance has just removed.
	Newest func(context.Context) (*plan.Head, error)
	// Progress, if not nil, is called after each data file, with the number of files and bytes checked so far.
	Progress func(files, bytes int64)
}

// Verify compares each row of a table's current snapshot with its record, and reads the topic again to find records without a
// row. Differences go into the Report; an error means that Verify could not finish. It needs one bit of memory for each offset.
// It uses only the Keeper's fields Store, Log, FetchSchema, NewFile and Sleep.
func (k *Keeper) Verify(ctx context.Context, of Verification) (Report, error) {
	v := &verifier{Keeper: k, Verification: of, seen: map[offsetBlock]*[blockOffsets / 64]uint64{}, report: Report{Problems: []string{}}}
	v.report.GapOffsets, v.report.Forgotten, v.report.IsTopicDeleted = v.Head.Totals.GapOffsets, v.Head.Forgotten, v.Source == nil
	err := v.checkFiles(ctx)
	if isCorruption(err) {
		v.problemf("%v", err)
		return v.report, nil
	}
	if err == nil && v.Source != nil {
		err = v.findMissingRows(ctx)
	}
	return v.report, err
}

const blockOffsets = 4096

type offsetBlock struct {
	partition int32
	number    int64
}

type verifier struct {
	*Keeper
	Verification
	schema *columns.Schema
	// makers has one converter for each mode in which the table has ever made rows.
	makers []*rowMaker
	seen   map[offsetBlock]*[blockOffsets / 64]uint64
	report Report
}

func (v *verifier) problemf(format string, args ...any) {
	if v.report.ProblemCount++; v.report.ProblemCount <= maxProblems {
		v.report.Problems = append(v.report.Problems, fmt.Sprintf(format, args...))
	}
}

// see records that an offset has a row, and reports whether it was already called for that offset.
func (v *verifier) see(partition int32, offset int64) (again bool) {
	block := offsetBlock{partition, offset / blockOffsets}
	if v.seen[block] == nil {
		v.seen[block] = new([blockOffsets / 64]uint64)
	}
	word, bit := &v.seen[block][uint64(offset)%blockOffsets/64], uint64(1)<<(uint64(offset)%64)
	again = *word&bit != 0
	*word |= bit
	return again
}

func (v *verifier) isInFork(partition int32, offset int64) bool {
	common, hasDiverged := v.Head.Diverged[partition]
	return hasDiverged && offset >= common.Offset || slices.ContainsFunc(v.Head.Gaps, func(g plan.Gap) bool {
		return g.IsFork && g.Partition == partition && offset >= g.Start && offset < g.End
	})
}

var errNoColumn = errors.New("the table has no column for this record")

func (v *verifier) checkFiles(ctx context.Context) error {
	t, err := v.load(ctx, v.Head)
	if err != nil {
		return err
	}
	if v.schema, err = columnsOf(t.Content); err != nil {
		return err
	}
	for _, mode := range v.Head.Modes {
		m := v.newRowMaker(cmp.Or(v.Source, new(Source)), mode, v.schema)
		m.widen = func(context.Context, *columns.Schema) error { return errNoColumn }
		v.makers = append(v.makers, m)
	}
	var files []iceberg.DataFile
	for _, m := range t.Manifests { // Read all manifests first, because upkeep may soon delete some.
		entries, err := v.readManifest(ctx, v.Head, m)
		if err != nil {
			return err
		}
		for _, e := range entries {
			if e.Status != iceberg.Deleted {
				files = append(files, iceberg.DataFile{Path: e.File.Path, Bytes: e.File.Bytes})
			}
		}
	}
	// Check the small files first, because a merge may soon replace them.
	slices.SortStableFunc(files, func(a, b iceberg.DataFile) int { return cmp.Compare(a.Bytes, b.Bytes) })
	var bytes int64
	for _, f := range files {
		err := v.checkFile(ctx, f)
		if errors.Is(err, objectstore.ErrNotFound) && v.Newest != nil && v.report.ProblemCount == 0 {
			err = cmp.Or(v.checkStillNamed(ctx, f.Path), err)
		}
		if isCorruption(err) {
			v.problemf("%v", err)
		} else if err != nil {
			return err
		}
		if v.report.Files, bytes = v.report.Files+1, bytes+f.Bytes; v.Progress != nil {
			v.Progress(v.report.Files, bytes)
		}
	}
	if v.report.Rows != v.Head.Totals.Rows {
		v.problemf("the files have %d rows, and the table counts %d", v.report.Rows, v.Head.Totals.Rows)
	}
	return nil
}

func (v *verifier) checkStillNamed(ctx context.Context, url string) error {
	h, err := v.Newest(ctx)
	if err != nil {
		return err
	}
	named, err := v.namedBy(ctx, h, h.Metadata, 1, nil)
	if err == nil && !named[v.Head.Key(url)] {
		return fmt.Errorf("table maintenance has removed %s since this check began, which is not corruption; run it again, closer to the bucket", url)
	}
	return err
}

func (v *verifier) checkFile(ctx context.Context, f iceberg.DataFile) error {
	in := v.newSpool()
	defer in.close()
	got, err := v.download(ctx, v.Head, f, in)
	if err != nil {
		return err
	}
	for b, err := range datafile.Read(got.File, v.schema) {
		// The error ErrTooLarge means that the row is intact, but too large to read into the table's current columns, so it cannot
		// be compared.
		isTooLarge := b != nil && errors.Is(err, columns.ErrTooLarge)
		if err != nil && !isTooLarge {
			return fmt.Errorf("%s: %w", f.Path, err)
		}
		rows := map[int32]map[int64]columns.Row{}
		for row := range b.Rows() {
			v.report.Rows++
			switch again := v.see(row.Partition, row.Offset); {
			case v.isInFork(row.Partition, row.Offset):
				v.report.Outlived++
			case again:
				v.problemf("partition %d, offset %d: there is more than one row", row.Partition, row.Offset)
			case row.Offset >= v.Head.Ends[row.Partition].Offset:
				v.problemf("partition %d, offset %d: the row is beyond the end of the table", row.Partition, row.Offset)
			case v.Source == nil:
				v.report.Outlived++
			case isTooLarge:
				v.report.Undecoded++
			case rows[row.Partition] == nil:
				rows[row.Partition] = map[int64]columns.Row{row.Offset: row}
			default:
				rows[row.Partition][row.Offset] = row
			}
		}
		for _, partition := range slices.Sorted(maps.Keys(rows)) {
			if err := v.compare(ctx, partition, rows[partition]); err != nil {
				return err
			}
		}
	}
	return nil
}

func (v *verifier) compare(ctx context.Context, partition int32, rows map[int64]columns.Row) error {
	offsets := slices.Sorted(maps.Keys(rows))
	l, err := v.Source.leaderOf(partition)
	if err != nil {
		return err
	}
	start, err := v.scanBatches(ctx, v.Source, l, offsets[0], offsets[len(offsets)-1]+1, func(b client.FetchedBatch, first int64) error {
		// Aborted records and markers must never have a row. Unlike a missing record, compaction cannot explain this.
		if b.IsAborted || b.IsControl() {
			for i, _ := slices.BinarySearch(offsets, first); i < len(offsets) && offsets[i] < b.NextOffset(); i++ {
				if offsets[i] >= b.BaseOffset() {
					v.problemf("partition %d, offset %d: the row is that of an aborted record, or of one that the topic has lost", partition, offsets[i])
					delete(rows, offsets[i])
				}
			}
		}
		return eachRecord(b, partition, first, func(r *columns.Record) error {
			row, ok := rows[r.Offset]
			if delete(rows, r.Offset); !ok {
				return nil
			}
			return v.compareRow(ctx, r, row)
		})
	})
	if err != nil {
		return err
	}
	left, isInGap := slices.Sorted(maps.Keys(rows)), false
	// Some rows have no record. If the log goes on after them, corruption or an earlier cleanup.policy may have removed the records.
	if n := len(left); n > 0 && left[n-1] >= start && !v.IsCompacted {
		f, err := v.reader(v.Source, l).FetchAt(ctx, left[n-1], checkedread.OneBatch)
		if isInGap = len(f.Batches) > 0; err != nil || f.HoldsBack(left[n-1]) {
			return cmp.Or(err, checkedread.ErrNoRecords)
		}
	}
	for _, offset := range left {
		if offset < start || v.IsCompacted || isInGap {
			v.report.Outlived++
		} else {
			v.problemf("partition %d, offset %d: the row has no committed record", partition, offset)
		}
	}
	return nil
}

func (v *verifier) compareRow(ctx context.Context, r *columns.Record, row columns.Row) error {
	isUndecoded := false
	for i, m := range v.makers {
		m.batch.Clear()
		if err := m.add(ctx, r); err != nil && !errors.Is(err, errNoColumn) {
			return err
		}
		for made := range m.batch.Rows() {
			if made.Digest == row.Digest {
				v.report.Equal++
				return nil
			}
			// Only in the mode "schema" can a record that was once decoded fail now, because the registry may have lost its schema.
			isUndecoded = isUndecoded || made.Error != "" && v.Head.Modes[i] == columns.ModeSchema
		}
	}
	switch {
	case isUndecoded:
		v.report.Undecoded++
	case row.Error != "":
		v.problemf("partition %d, offset %d: the record can be decoded now, but its row has only its bytes, because: %.200s", r.Partition, r.Offset, row.Error)
	default:
		v.problemf("partition %d, offset %d: the row differs from the record", r.Partition, r.Offset)
	}
	return nil
}

// checkEnd reports a problem if a partition's log has diverged from the table, and returns the last stable offset. Append jobs check that
// too, but only while the table is turned on. Comparing rows with records would not show it, because lost records look like compacted ones.
func (v *verifier) checkEnd(ctx context.Context, l checkedread.Leader) (stable int64, _ error) {
	c := newCursor(v.Head, l)
	f, err := v.reader(v.Source, l).Fetch(ctx, c.To, checkedread.OneBatch)
	if err == nil && f.Fork != nil {
		v.problemf("partition %d: the topic has lost records below the table's end %d, or the marker of a transaction among them, or a record for which compaction had removed one", l.Partition, c.To.Offset)
	}
	return f.Stable, c.explain(err)
}

func (v *verifier) findMissingRows(ctx context.Context) error {
	partitions := slices.Collect(maps.Keys(v.Head.Ends))
	// Include partitions that the table has never read, such as those added while it was turned off.
	for _, l := range v.Source.Leaders {
		partitions = append(partitions, l.Partition)
	}
	slices.Sort(partitions)
	for _, partition := range slices.Compact(partitions) {
		l, err := v.Source.leaderOf(partition)
		if err != nil {
			return err
		}
		var stable int64
		end := v.Head.Ends[partition].Offset
		if common, hasDiverged := v.Head.Diverged[partition]; hasDiverged {
			end = common.Offset
			v.problemf("partition %d: the table has diverged from offset %d on; to keep its rows, see: moldau tables resume %s", partition, end, v.Head.Topic)
		} else if stable, err = v.checkEnd(ctx, l); err != nil {
			return err
		}
		v.report.UnreadOffsets += max(stable-end, 0)
		if err := v.findMissingRowsIn(ctx, l, end, max(end, stable)); err != nil {
			return err
		}
	}
	return nil
}

// maxLackingKeys limits how many keys of records without a row are kept in memory, while Verify looks for later records
// with the same keys. If there are more such records, Verify reports them as problems at once.
const maxLackingKeys = 1 << 20

// findMissingRowsIn reports the partition's records below the offset end that have no row. stable is the partition's last stable
// offset.
//
// In a compacted topic, the table may have read from a replica that had removed more records than the one that is read now. So a
// record of such a topic needs no row if it is a tombstone, or if a later record below stable has the same key.
func (v *verifier) findMissingRowsIn(ctx context.Context, l checkedread.Leader, end, stable int64) error {
	partition := l.Partition
	// lacking has the offsets of records without a row, by the hash of the record's key.
	lacking := map[[sha256.Size]byte]int64{}
	report := func(offset int64) { v.problemf("partition %d, offset %d: the record has no row", partition, offset) }
	// Also consult the table's own notes of compaction, because the topic may have been compacted in the past.
	mayBeReplaced := func(offset int64) bool {
		return v.IsCompacted || slices.ContainsFunc(v.Head.Ends[partition].Compacted, func(t position.CompactedRange) bool { return t.First <= offset && offset < t.HighWatermark })
	}
	replace := func(r *columns.Record) error {
		if len(lacking) > 0 && r.Key != nil {
			delete(lacking, sha256.Sum256(r.Key))
		}
		return nil
	}
	err := v.scan(ctx, v.Source, l, 0, end, func(r *columns.Record) error {
		_ = replace(r)
		mayHaveExpired := v.Head.Totals.ExpiredRows > 0 && (!r.HasTime() || r.Timestamp <= v.Head.Totals.ExpiredUpTo)
		switch {
		case v.see(partition, r.Offset), mayHaveExpired:
		case !mayBeReplaced(r.Offset) || r.Key == nil || len(lacking) == maxLackingKeys:
			report(r.Offset)
		case r.Value != nil:
			lacking[sha256.Sum256(r.Key)] = r.Offset
		}
		return nil
	})
	if err == nil && len(lacking) > 0 {
		err = v.scan(ctx, v.Source, l, end, stable, replace)
	}
	if err == nil {
		for _, offset := range slices.Sorted(maps.Values(lacking)) {
			report(offset)
		}
	}
	return err
}

func (s *Source) leaderOf(partition int32) (checkedread.Leader, error) {
	i := slices.IndexFunc(s.Leaders, func(l checkedread.Leader) bool { return l.Partition == partition })
	if i < 0 {
		return checkedread.Leader{}, blamef(CauseLog, "partition %d has no leader", partition)
	}
	return s.Leaders[i], nil
}

// scan calls use for the committed records of a partition from an offset up to an end.
func (k *Keeper) scan(ctx context.Context, s *Source, l checkedread.Leader, from, end int64, use func(*columns.Record) error) error {
	_, err := k.scanBatches(ctx, s, l, from, end, func(b client.FetchedBatch, first int64) error {
		return eachRecord(b, l.Partition, first, func(r *columns.Record) error {
			if r.Offset >= end {
				return nil
			}
			return use(r)
		})
	})
	return err
}

// scanBatches calls visit for each batch in the offsets [from, end), including markers and aborted batches. It returns the log start offset.
func (k *Keeper) scanBatches(ctx context.Context, s *Source, l checkedread.Leader, from, end int64, visit checkedread.Visitor) (start int64, _ error) {
	start, err := k.reader(s, l).Scan(ctx, from, end, visit)
	if failed, ok := errors.AsType[*checkedread.ScanError](err); ok {
		err = explainRead(l.Partition, failed.Offset, failed.Err)
	}
	return start, err
}
