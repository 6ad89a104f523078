package tablestest

import (
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/internal/checkedread/position"
	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/plugin/tables/iceberg"
	"github.com/moldau-broker/moldau/plugin/tables/keeper"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// checker has what the simulation knows besides the state of the cluster.
type checker struct {
	lineages [partitions][]*lineage
	leaders  map[leadership]*simLog
	models   map[*plan.Head]*model
	// neededUntil has when a head of the live cluster last named a file.
	neededUntil map[string]int64
	// unknown has the files that a cluster has committed, and that the cut of its successor does not name.
	unknown map[string]bool

	snapshots map[string]contents // By the manifest list.
	schemas   map[string]*digester
}

type leadership struct {
	partition int
	epoch     int32
}

// A model is what a head must be.
type model struct {
	metadata *iceberg.Metadata
	named    map[string]bool
	records  []*columns.Record
	// last is the newest batch that the table has of each partition. It is nil if that is unknown, as after a gap.
	last [partitions]*simBatch
	// read has the records that have given rows, without those behind a fork.
	read [partitions][]readRecord
	// passed is read for the records that compaction has kept from the table.
	passed [partitions][]readRecord
}

type readRecord struct {
	offset int64
	batch  *simBatch
	// isInGap says that the table has named the record as deleted.
	isInGap bool
}

// A digester gives the rows of records and of files under one schema.
type digester struct {
	schema    *columns.Schema
	converter *columns.Converter
	records   map[*columns.Record]columns.Row
	files     map[string][]columns.Row
}

func newChecker() checker {
	return checker{
		leaders: map[leadership]*simLog{}, models: map[*plan.Head]*model{}, neededUntil: map[string]int64{}, unknown: map[string]bool{},
		snapshots: map[string]contents{}, schemas: map[string]*digester{},
	}
}

func (s *sim) reader() reader { return reader{plainStore{sim: s}} }

func (s *sim) require(rule string, err error) {
	if err != nil {
		s.failf(rule, "%v", err)
	}
}

func (s *sim) checkError(err error) {
	if err != nil && keeper.CauseOf(err) == "" && !errors.Is(err, plan.ErrDropped) {
		s.failf("T5", "this error has no cause: %v", err)
	}
}

func (s *sim) contentsOf(snapshot *iceberg.Snapshot) contents {
	if snapshot == nil {
		return contents{}
	}
	c, ok := s.snapshots[snapshot.ManifestList]
	if !ok {
		var err error
		c, err = s.reader().snapshot(snapshot)
		s.require("T3", err)
		s.snapshots[snapshot.ManifestList] = c
	}
	return c
}

func (s *sim) digesterOf(m *iceberg.Metadata) *digester {
	d := s.schemas[string(m.Schema().JSON)]
	if d == nil {
		schema, err := schemaOf(m)
		s.require("T1", err)
		d = &digester{schema, columns.NewConverter(columns.ModeSchema), map[*columns.Record]columns.Row{}, map[string][]columns.Row{}}
		s.schemas[string(m.Schema().JSON)] = d
	}
	return d
}

// rowOf returns a row without a digest if the schema lacks a column.
func (d *digester) rowOf(r *columns.Record) columns.Row {
	if row, ok := d.records[r]; ok {
		return row
	}
	b := columns.NewBatch(d.schema)
	for need := d.converter.Append(b, r); need != nil; need = d.converter.Append(b, r) {
		if need.Wider != nil {
			return columns.Row{Partition: r.Partition, Offset: r.Offset}
		} else if found, err := findSchema(need.ID); err != nil {
			d.converter.Reject(need.ID, err.Error())
		} else {
			d.converter.Learn(need.ID, found)
		}
	}
	d.records[r] = slices.Collect(b.Rows())[0]
	return d.records[r]
}

// rowsOf counts the rows of the current snapshot.
func (s *sim) rowsOf(d *digester, m *iceberg.Metadata) map[columns.Row]int {
	counts := map[columns.Row]int{}
	for _, f := range s.contentsOf(m.Current()).files {
		if d.files[f.Path] == nil {
			rows, err := s.reader().rows(d.schema, f)
			s.require("T1", err)
			d.files[f.Path] = rows
		}
		for _, row := range d.files[f.Path] {
			counts[row]++
		}
	}
	return counts
}

// checkCommit checks a change of a head. Either may be nil.
func (s *sim) checkCommit(old, next *plan.Head) {
	before := s.models[old]
	if before == nil {
		old, before = new(plan.Head), new(model)
	}
	if next == nil {
		return
	}
	m := new(*before)
	s.models[next] = m
	if next.Dropped != nil {
		s.noteNeeded(before)
		m.named = nil
		return
	}
	if old.Dropped != nil || s.live.heads.Named("t") != next {
		s.failf("T1", "a dropped table is back, or a topic has two")
	}
	for _, p := range slices.Sorted(maps.Keys(next.Diverged)) {
		if next.Diverged[p].Is(old.Diverged[p]) {
			continue
		}
		if s.seen["a divergence"]++; old.Diverged != nil {
			s.seen["a fork of a table that has stopped"]++
		}
		if len(s.lineages[p]) == 1 || s.wasNeverLost(p, before.last[p]) && !s.mayHaveRevived(p, before) && !s.hasUnknownOutcome(next, p, before) {
			s.failf("T7", "partition %d stops, although its log up to %d has all of the table", p, s.live.logs[p].end())
		}
		s.checkCommon(next, p, before)
	}
	if next.Metadata == old.Metadata {
		if !maps.EqualFunc(next.Ends, old.Ends, position.End.Is) {
			s.failf("T2", "the ends have changed without the metadata")
		}
		return
	}
	var err error
	m.metadata, err = s.reader().metadata(next.Metadata.Key)
	s.require("T3", err)
	s.noteNeeded(before)
	s.findNamed(next, m)
	s.checkExists("T3", m)
	s.checkEnds(old, next, before, m)
	s.checkRows(old, next, before, m)
}

// checkCommon requires that the leader which has stopped a table has all rows below the place where it would go on.
func (s *sim) checkCommon(h *plan.Head, p int32, m *model) {
	common := h.Diverged[p]
	l := s.leaders[leadership{int(p), common.ReadEpoch}]
	s.checkPassed(p, m, l, common)
	for _, r := range m.read[p] {
		if r.offset < common.Offset && !slices.Contains(l.batches(), r.batch) {
			s.failf("T7", "partition %d would go on at %d, although its log has lost the record %d", p, common.Offset, r.offset)
		}
	}
}

// hasUnknownOutcome reports whether the table's last batch has lost its marker, and the leader which has stopped the table
// has deleted that batch since. The leader would answer alike if the new marker had the other outcome, so a table must stop.
func (s *sim) hasUnknownOutcome(h *plan.Head, p int32, m *model) bool {
	b, l := m.last[p], s.leaders[leadership{int(p), h.Diverged[p].ReadEpoch}]
	return l.start > b.BaseOffset() && slices.ContainsFunc(l.truncations, func(t metadata.Truncation) bool {
		return t.FirstOpen == b.BaseOffset() && t.End == b.NextOffset()
	})
}

// wasNeverLost reports whether all lineages have a batch, from the first one on that has it.
func (s *sim) wasNeverLost(p int32, b *simBatch) bool {
	has := func(l *lineage) bool { return slices.Contains(l.batches, b) }
	first := slices.IndexFunc(s.lineages[p], has)
	return first >= 0 && !slices.ContainsFunc(s.lineages[p][first:], func(l *lineage) bool { return !has(l) })
}

func (s *sim) noteNeeded(m *model) {
	for key := range m.named {
		s.neededUntil[key] = s.now
	}
}

func (s *sim) findNamed(h *plan.Head, m *model) {
	m.named = map[string]bool{h.Metadata.Key: true}
	for _, snapshot := range m.metadata.Snapshots {
		c := s.contentsOf(&snapshot)
		m.named[keyOf(snapshot.ManifestList)] = true
		for _, manifest := range c.manifests {
			if m.named[keyOf(manifest.Path)] = true; plan.IsSealed(manifest) {
				s.seen["a sealed manifest"]++
			}
		}
		for _, f := range c.files {
			m.named[keyOf(f.Path)] = true
		}
	}
}

func (s *sim) checkExists(rule string, m *model) {
	for key := range m.named {
		if _, ok := s.objects[key]; !ok {
			s.failf(rule, "the table names %s, which does not exist", key)
		}
	}
}

func (s *sim) checkEnds(old, next *plan.Head, before, m *model) {
	ends, property := map[int32]int64{}, map[int32]int64{}
	for p, end := range next.Ends {
		ends[p] = end.Offset
	}
	for p, end := range old.Ends {
		if _, hadDiverged := old.Diverged[p]; hadDiverged && next.Diverged == nil {
			isBehind := func(r readRecord) bool { return r.offset >= ends[p] }
			m.last[p], m.read[p] = nil, slices.DeleteFunc(slices.Clone(m.read[p]), isBehind)
			m.passed[p] = slices.DeleteFunc(slices.Clone(m.passed[p]), isBehind)
			if n := len(m.read[p]); n > 0 && m.read[p][n-1].batch.NextOffset() >= ends[p] {
				m.last[p] = m.read[p][n-1].batch
			}
		} else if ends[p] < end.Offset {
			s.failf("T2", "the end of partition %d falls from %d to %d", p, end.Offset, ends[p])
		} else if ends[p] > end.Offset && old.Diverged != nil {
			s.failf("T7", "a table goes on that has diverged")
		}
	}
	s.require("T2", json.Unmarshal([]byte(m.metadata.Properties[plan.EndsProperty]), &property))
	isNew := before.metadata != nil && m.metadata.LastSequenceNumber != before.metadata.LastSequenceNumber
	if !maps.Equal(property, ends) || isNew && !maps.Equal(s.contentsOf(m.metadata.Current()).ends, ends) {
		s.failf("T2", "the head has the ends %v, the metadata %v, and the snapshot %v", ends, property, s.contentsOf(m.metadata.Current()).ends)
	}
}

// checkRows requires the rows of the head before, and the records between the old and the new ends.
func (s *sim) checkRows(old, next *plan.Head, before, m *model) {
	d, rule, operation := s.digesterOf(m.metadata), "T1", ""
	if before.metadata != nil && before.metadata.LastSequenceNumber != m.metadata.LastSequenceNumber {
		operation = m.metadata.Current().Summary["operation"]
		s.seen[map[string]string{"append": "an append", "replace": "a rewrite", "delete": "an expiry of rows"}[operation]]++
	} else if before.metadata != nil && before.metadata.Schema().ID != m.metadata.Schema().ID {
		s.seen["a wider schema"]++
	}
	if operation == "replace" {
		if rule = "T4"; next.Totals.Files < old.Totals.Files {
			s.seen["a merge"]++
		}
	}
	left := s.rowsOf(d, m.metadata)
	m.records = slices.DeleteFunc(slices.Clone(before.records), func(r *columns.Record) bool {
		if left[d.rowOf(r)]--; left[d.rowOf(r)] >= 0 {
			return false
		}
		if left[d.rowOf(r)] = 0; operation != "delete" || r.Timestamp >= s.now-s.policy.Retention {
			s.failf(rule, "the row %d:%d is gone, or has changed", r.Partition, r.Offset)
		}
		return true
	})
	maps.DeleteFunc(left, func(_ columns.Row, n int) bool { return n == 0 })
	for p := range int32(partitions) {
		switch end := next.Ends[p].Offset; {
		case end <= old.Ends[p].Offset:
		case before.metadata != nil:
			s.checkRange(d, old, next, p, m, left)
		case !slices.ContainsFunc(s.lineages[p], func(l *lineage) bool { return l.start >= end }):
			s.failf("T1", "the table begins behind the first record of partition %d", p)
		}
	}
	for row := range left {
		s.failf(rule, "the row %d:%d is there twice, or has no committed record", row.Partition, row.Offset)
	}
	if next.Totals.Rows != int64(len(m.records)) {
		s.failf("T1", "the table counts %d rows, and has %d", next.Totals.Rows, len(m.records))
	}
}

// checkRange finds a lineage whose committed records are the new rows of a partition, and takes them out of rows.
func (s *sim) checkRange(d *digester, old, next *plan.Head, p int32, m *model, rows map[columns.Row]int) {
	from, to := old.Ends[p].Offset, next.Ends[p]
	namesGapOfKind := func(h *plan.Head, offset int64, isCompacted bool) bool {
		return slices.ContainsFunc(h.Gaps, func(g plan.Gap) bool {
			return !g.IsFork && g.Compacted > 0 == isCompacted && g.Partition == p && offset >= g.Start && offset < g.End
		})
	}
	namesGap := func(h *plan.Head, offset int64) bool { return namesGapOfKind(h, offset, false) }
	isInGap := func(offset int64) bool { return namesGap(next, offset) }
	count := 0
	if next.Totals.GapOffsets > old.Totals.GapOffsets && isInGap(from) {
		s.seen["a gap"]++
	}
	for row, n := range rows {
		if row.Partition == p {
			count += n
		}
	}
	rule := "T1"
	for _, l := range s.lineages[p] {
		var found []*columns.Record
		var last *simBatch
		var read, passed []readRecord
		var isShort, hasSilentGap bool
		for _, b := range l.batches {
			if b.BaseOffset() < to.Offset && to.Offset <= b.NextOffset() {
				last = b
			}
			for _, r := range b.records {
				switch {
				case r.Offset < from || r.Offset >= to.Offset:
				case rows[d.rowOf(r)] > 0:
					found, read = append(found, r), append(read, readRecord{offset: r.Offset, batch: b})
				case r.Offset >= l.start && isInGap(r.Offset) && !namesGap(old, r.Offset): // Only a deletion explains a new gap.
					isShort = true
				case len(b.lackedAt) > 0 && isReplaced(b, l.batches):
					passed = append(passed, readRecord{r.Offset, b, r.Offset < l.start && isInGap(r.Offset)})
					hadRow := r.Offset < to.Baseline.End // Before a resume.
					hasSilentGap = hasSilentGap || !hadRow && !isInGap(r.Offset) && !namesGapOfKind(next, r.Offset, true)
				case r.Offset >= l.start:
					isShort = true
				case !isInGap(r.Offset):
					hasSilentGap = true
				}
			}
		}
		switch {
		case isShort || len(found) != count || last == nil || to.Epoch >= 0 && last.LeaderEpoch() != to.Epoch:
		case hasSilentGap:
			rule = "T6"
		case m.last[p] != nil && !slices.Contains(l.batches, m.last[p]):
			rule = "T7"
		default:
			m.read[p], m.passed[p] = slices.Concat(m.read[p], read), slices.Concat(m.passed[p], passed)
			if m.records, m.last[p] = append(m.records, found...), last; to.Epoch < 0 {
				m.last[p] = nil
			}
			maps.DeleteFunc(rows, func(row columns.Row, _ int) bool { return row.Partition == p })
			return
		}
	}
	s.failf(rule, "the %d new rows of partition %d are not its committed records from %d to %d, behind those before", count, p, from, to.Offset)
}

func (s *sim) noteRestore(old, g *generation) {
	for _, h := range old.heads {
		s.noteNeeded(s.models[h])
	}
	for key, until := range s.neededUntil {
		s.unknown[key] = s.unknown[key] || until > g.cutAt
	}
	clear(s.neededUntil) // The queries of the old cluster are not protected.
	for _, h := range g.heads {
		s.checkExists("T8", s.models[h])
		maps.DeleteFunc(s.unknown, func(key string, _ bool) bool { return s.models[h].named[key] })
	}
}

func (s *sim) checkDeletion(by *generation, key string) {
	s.seen["a deletion"]++
	isDropped := false
	for _, h := range s.live.heads {
		isDropped = isDropped || h.Dropped != nil && strings.HasPrefix(key, h.Folder())
		if s.models[h].named[key] {
			s.failf(map[bool]string{true: "T3", false: "T8"}[by == s.live], "%s is deleted, which the table names", key)
		}
	}
	const slack = grace / 60
	if s.unknown[key] && by == s.live && !isDropped {
		s.failf("T8", "%s is deleted, which the old cluster wrote after the cut", key)
	}
	switch until, wasNeeded := s.neededUntil[key]; {
	case !wasNeeded || by != s.live:
	case s.now-until < grace-slack && !isDropped:
		s.failf("T3", "%s is deleted, which a query of %d ms ago needs", key, s.now-until)
	case s.now-until < s.policy.BackupReach:
		s.failf("T8", "%s is deleted, which a cut of %d ms ago needs", key, s.now-until)
	}
}

// checkCaughtUp is the check of liveness.
func (s *sim) checkCaughtUp() {
	h := s.live.heads.Named("t")
	if h == nil {
		s.failf("T5", "there is no table")
	}
	for p, l := range s.live.logs {
		if end := h.Ends[int32(p)].Offset; end != l.end() {
			s.failf("T5", "partition %d ends at %d, and its table at %d", p, l.end(), end)
		}
		s.checkPassed(int32(p), s.models[h], l, h.Ends[int32(p)])
		if last := s.models[h].last[p]; last != nil && last.NextOffset() >= l.start && !slices.Contains(l.batches(), last) {
			s.failf("T7", "partition %d has lost the table's last batch, and the table does not know", p)
		}
	}
}

// checkTidy is the check of liveness for upkeep.
func (s *sim) checkTidy() {
	h, p := s.live.heads.Named("t"), s.policy
	p.Generation = s.live.number
	m := s.models[h]
	if due := h.Due(s.now+100*grace, p, simRules()); len(due) > 0 || len(s.live.heads) > 1 || len(m.metadata.Snapshots) > 1 {
		s.failf("liveness", "upkeep does not end: %v is due, and there are %d heads and %d snapshots", due, len(s.live.heads), len(m.metadata.Snapshots))
	}
	if p.Retention >= 0 && h.Totals.Rows > 0 {
		s.failf("liveness", "%d rows outlive the retention", h.Totals.Rows)
	}
	if byPath, err := s.reader().byPath(h.Location()); err != nil || byPath.LastUpdatedMillis != m.metadata.LastUpdatedMillis {
		s.failf("liveness", "the hint does not lead to the newest metadata: %v", err)
	}
	for key := range s.objects {
		if stamp, ok := plan.StampOf(key); ok && stamp.Generation == h.Generation && strings.HasPrefix(key, h.Folder()) && !m.named[key] {
			s.failf("liveness", "%s is never deleted", key)
		}
	}
}
