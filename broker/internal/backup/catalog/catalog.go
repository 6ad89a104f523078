package catalog

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sort"
	"time"
)

// Expected names a partition that a restore point must include, because the cluster metadata lists it. It also has the partition's
// leader according to that metadata.
type Expected struct {
	ID          ID
	Topic       string
	Leader      int32 // -1 for none.
	LeaderEpoch int32
}

// A Note holds the offsets that a partition's leader read during a backup round, all within one leader epoch.
type Note struct {
	ID          ID
	LeaderEpoch int32
	// Start is the local log start offset, LogStart is Kafka's log start offset, and End is the high watermark.
	Start, LogStart, End int64
	// Stable is the last stable offset, read just before End. A restore may abort transactions that have records at or after this offset.
	Stable int64
	Tiered bool `json:",omitzero"`
	// Epochs is the log's leader epoch cache. If the records below Start are tiered, it includes the epoch of Start-1.
	Epochs  []EpochStart `json:",omitempty"`
	LeftOut bool         `json:"-"`
	// Compaction is nil unless the log is compacted, or once was.
	Compaction *Compaction `json:",omitempty"`
	// OpenTxns lists the transactions that were open just after Start was read.
	OpenTxns []OpenTxn `json:",omitempty"`
}

// LeaveOut excludes the partition's records from the backup, but keeps its end offset. The restored partition is empty
// and continues at that offset, so the committed offsets of groups stay valid.
func (n *Note) LeaveOut() {
	*n = Note{ID: n.ID, LeaderEpoch: n.LeaderEpoch, Start: n.End, LogStart: n.End, End: n.End, LeftOut: true, OpenTxns: n.OpenTxns}
}

// EpochStart is a leader epoch and its first offset.
type EpochStart struct {
	Epoch int32
	Start int64
}

func (n *Note) epochAt(offset int64) int32 {
	if i := sort.Search(len(n.Epochs), func(i int) bool { return n.Epochs[i].Start > offset }); i > 0 {
		return n.Epochs[i-1].Epoch
	}
	return -1
}

// Compaction describes a compacted log.
type Compaction struct {
	Cleaning
	SizeBytes int64
}

// Cleaning describes the log cleaner's progress on a replica. It is zero if the log was never compacted.
type Cleaning struct {
	// Count tells whether the cleaner has run between two readings. It changes each time the cleaner removes batches, and is -1
	// during a removal. Each replica has its own count, so compare only counts from the same leader epoch.
	Count int64
	// Below is an offset. The log cleaner has compacted only records with lower offsets.
	Below int64
	// Removals works like Count, but changes only when the log cleaner removes expired tombstones or transaction markers.
	// All removed tombstones and markers had offsets below RemovedBelow.
	Removals, RemovedBelow int64
}

func (c Cleaning) isUnchangedSince(earlier Cleaning) bool {
	return c.Count >= 0 && c.Count == earlier.Count
}

// A Job asks a partition's leader to upload the batches from the offset From up to the offset To.
type Job struct {
	ID          ID
	Topic       string
	LeaderEpoch int32
	From, To    int64
	Kind        JobKind
}

// JobKind says whether the extents (ranges of batches) that a job uploads extend the partition's backup or replace existing extents.
type JobKind int8

// The kinds of jobs.
const (
	Append JobKind = iota // The uploaded extents are added after the partition's existing ones.
	Merge                 // The uploaded extents replace the partition's last, small extents, but only if the job finishes.
	Rebase                // The job uploads a compacted log again. The new copy replaces the old one when it has caught up.
)

// Result is the outcome of an upload job. Extents lists the uploaded ranges of batches, which begin at Job.From and may end before
// Job.To. The uploader leaves their Epoch unset, and Catalog.Apply fills it in.
type Result struct {
	Job      Job
	Extents  []Extent
	Cleaning Cleaning // The cleaner's progress after the job read its last batch.
	HasGaps  bool     // Some offsets in the uploaded range have no record, as after compaction.
	Overlaps bool     // The first batch begins below Job.From.
	Failure  string   // Why the job could not read the log up to Job.To, or empty.
}

// Catalog tracks which ranges of batches (extents) each partition has in the object store, including those that no
// restore point lists yet. It is not safe for concurrent use.
//
// In each backup round, call Observe, then Jobs and Apply until no job is left, then RestorePoint.
type Catalog struct {
	states  map[ID]*partitionState
	noted   time.Time // When the brokers read the offsets of this round.
	trouble string    // The first reason why the round cannot give a consistent restore point.
}

type partitionState struct {
	Partition // Its fields Extents, Unfinished, HasGaps and NeedsLater are unused; the field main has their current values.

	main   logCopy
	rebase *logCopy // Nil unless a smaller copy of a compacted log is being uploaded.

	at        Expected
	note      *Note // The offsets that the leader reported in this round. Nil if the partition gets no more upload jobs.
	mergeFrom int64 // Small extents below this offset are not merged, because a merge of them has failed.
}

type logCopy struct {
	extents    []Extent // Restore points share this array, so never modify an element or append in place.
	unfinished bool
	hasGaps    bool // Compaction had removed records from the uploaded ranges.
	needsLater bool // Compaction may have removed values whose newer replacements are not uploaded yet.
	// tail holds uploaded ranges that are separated from the field extents by a gap. For example, extents ends at offset 50 and tail
	// begins at 80. Once the offsets 50-79 are uploaded, tail is appended to extents.
	tail []Extent
	// leaderEpoch and cleaning are the leader's epoch and compaction progress when this copy began, or last caught up with the high
	// watermark. extend compares them with the current values to detect that tombstones may have been removed since.
	leaderEpoch int32
	cleaning    Cleaning
}

// New returns a catalog with the extents of a restore point, or an empty one if from is nil.
func New(from *RestorePoint) *Catalog {
	c := &Catalog{states: map[ID]*partitionState{}}
	if from != nil {
		for id, p := range from.Partitions {
			c.states[id] = &partitionState{Partition: p, main: logCopy{extents: p.Extents, unfinished: p.Unfinished, hasGaps: p.HasGaps, needsLater: p.NeedsLater, leaderEpoch: -1}}
		}
	}
	return c
}

// FindMissingNote checks that notes has offsets from the current leader of each expected partition. It returns a message about the
// first partition that lacks them, or "" if none does.
func FindMissingNote(expected []Expected, notes map[ID]*Note) string {
	for _, e := range expected {
		switch n := notes[e.ID]; {
		case e.Leader < 0:
			return fmt.Sprintf("%s-%d has no leader", e.Topic, e.ID.Index)
		case n == nil || n.LeaderEpoch != e.LeaderEpoch:
			return fmt.Sprintf("%s-%d is offline, or its leader is new", e.Topic, e.ID.Index)
		}
	}
	return ""
}

// Observe begins a backup round. expected lists the cluster's partitions, and notes holds the offsets that their leaders
// read at the given time. If trouble is not empty, it says why those offsets may be inconsistent with each other.
func (c *Catalog) Observe(noted time.Time, expected []Expected, notes map[ID]*Note, trouble string) {
	old := c.states
	c.states, c.noted, c.trouble = make(map[ID]*partitionState, len(expected)), noted, cmp.Or(trouble, FindMissingNote(expected, notes))
	for _, e := range expected {
		t := cmp.Or(old[e.ID], &partitionState{LeaderEpoch: -1})
		c.states[e.ID], t.at, t.note = t, e, nil
		if n := notes[e.ID]; n != nil && n.LeaderEpoch == e.LeaderEpoch {
			t.observe(n)
		}
	}
}

func (t *partitionState) observe(n *Note) {
	// Compaction on the old leader removed values because newer records replaced them. A new leader may lack those newer
	// records. The old values are then current again, so the backup needs them.
	// The new leader may not know that the log was ever compacted, because the topic's cleanup.policy may have changed since.
	wasCompacted := n.Compaction != nil || t.main.hasGaps || t.rebase != nil
	mayUndoCleaning := wasCompacted && n.LeaderEpoch != t.LeaderEpoch
	if mayUndoCleaning && t.rebase != nil && t.rebase.needsLater {
		t.rebase = nil
	}
	tail := t.main.tail
	if n.LeaderEpoch != t.LeaderEpoch {
		tail = nil
	}
	t.note, t.LeaderEpoch, t.HighWatermark = n, n.LeaderEpoch, n.End
	// Drop the last extents if the log no longer has their records. An unclean election or a power cut can replace records that were uploaded.
	extents := t.main.extents
	for len(extents) > 0 {
		if last := extents[len(extents)-1]; last.End <= n.Start || last.End <= n.End && last.Epoch == n.epochAt(last.End-1) {
			break
		}
		extents = extents[:len(extents)-1]
	}
	diverged := len(extents) < len(t.main.extents)
	if diverged {
		t.rebase, t.mergeFrom = nil, 0
	}
	// A crash can move the log start offset back, so that deleted records reappear, and the backup may never have uploaded them.
	// It must upload them now, because a group that lost its offset commit in the same crash will read them again. It cannot
	// rely on tiered storage for these records, because a later tiered upload may record other outcomes for their transactions.
	isDeletionUndone := n.Start < t.LogStart
	// Keep what is already uploaded, because even a plain kill of the broker can move the start offset back.
	if isDeletionUndone && len(extents) > 0 && !t.main.needsLater {
		tail = extents[1:] // Drop the first extent, because its base offset may be inside a batch.
	}
	if endOf(extents, -1) <= n.Start || diverged && wasCompacted || isDeletionUndone || mayUndoCleaning && t.main.needsLater {
		t.begin(n)
	} else {
		// Never move t.Start back. A new leader may have older records on its disk, but tiered storage already has those.
		t.Start = max(t.Start, n.Start)
		t.main.extents = extents[sort.Search(len(extents), func(i int) bool { return extents[i].End > t.Start }):]
	}
	if t.main.tail = nil; len(tail) > 0 && n.Compaction == nil && t.end() < tail[0].Base && endOf(tail, 0) <= n.End {
		t.main.tail = tail
	}
	if t.LogStart, t.Tiered, t.LeftOut = n.LogStart, n.Tiered, n.LeftOut; !n.Tiered {
		t.LogStart = t.Start
	}
	t.OpenTxns = slices.DeleteFunc(slices.Clone(n.OpenTxns), func(txn OpenTxn) bool { return txn.First >= t.LogStart })
	t.noteTieredEpoch(n)
	t.noteProgress(false)
}

// begin discards what was uploaded of the partition, so that the next upload reads the log from its start.
func (t *partitionState) begin(n *Note) {
	t.Start, t.LogStart, t.main, t.rebase = n.Start, n.LogStart, newLogCopy(n), nil
	t.noteTieredEpoch(n)
}

func (t *partitionState) noteTieredEpoch(n *Note) {
	if t.TieredEpoch = 0; n.Tiered {
		t.TieredEpoch = n.epochAt(t.Start - 1)
	}
}

func newLogCopy(n *Note) logCopy {
	c := logCopy{unfinished: true}
	c.noteReplica(n)
	return c
}

func (c *logCopy) noteReplica(n *Note) {
	if c.leaderEpoch = n.LeaderEpoch; n.Compaction != nil {
		c.cleaning = n.Compaction.Cleaning
	}
}

func (t *partitionState) end() int64 { return endOf(t.main.extents, t.Start) }

func (t *partitionState) noteProgress(hasCleanerPassed bool) {
	if t.end() == t.HighWatermark {
		t.main.unfinished = false
		t.main.needsLater = t.main.needsLater && hasCleanerPassed
		t.main.noteReplica(t.note)
	}
}

func (t *partitionState) job(kind JobKind, from int64) Job {
	to := t.HighWatermark
	if len(t.main.tail) > 0 {
		to = t.main.tail[0].Base
	}
	return Job{ID: t.at.ID, Topic: t.at.Topic, LeaderEpoch: t.LeaderEpoch, From: from, To: to, Kind: kind}
}

func (c *Catalog) withNotes() []*partitionState {
	states := slices.DeleteFunc(slices.Collect(maps.Values(c.states)), func(t *partitionState) bool { return t.note == nil })
	slices.SortFunc(states, func(a, b *partitionState) int { return a.at.ID.Compare(b.at.ID) })
	return states
}

// Jobs returns the uploads that are still needed to back up each partition up to the high watermark that Observe was given. The
// map's key is the id of the broker that must run them.
func (c *Catalog) Jobs() map[int32][]Job {
	jobs := map[int32][]Job{}
	for _, t := range c.withNotes() {
		if t.end() < t.HighWatermark {
			jobs[t.at.Leader] = append(jobs[t.at.Leader], t.job(Append, t.end()))
		}
	}
	for _, list := range jobs {
		// Small jobs go first, because their records could expire or be compacted during a large upload.
		slices.SortStableFunc(list, func(a, b Job) int { return cmp.Compare(a.To-a.From, b.To-b.From) })
	}
	return jobs
}

// GiveUp cancels a broker's remaining jobs of this backup round. If records remain to be uploaded, the restore point
// becomes inconsistent, with the parameter why as the reason.
func (c *Catalog) GiveUp(node int32, why string) {
	for _, t := range c.states {
		if t.at.Leader == node && t.note != nil {
			if t.note = nil; t.end() < t.HighWatermark {
				c.trouble = cmp.Or(c.trouble, why)
			}
		}
	}
}

// Apply adds the extents that a job has uploaded to the catalog.
func (c *Catalog) Apply(r Result) {
	t := c.states[r.Job.ID]
	if t == nil || t.note == nil {
		return
	}
	for i, e := range r.Extents {
		r.Extents[i].Epoch = t.note.epochAt(e.End - 1)
	}
	switch r.Job.Kind {
	case Merge:
		t.applyMerge(r)
	case Rebase:
		t.applyRebase(r)
	case Append:
		if why := t.applyAppend(r); why != "" {
			c.trouble = cmp.Or(c.trouble, fmt.Sprintf("%s-%d: %s", t.at.Topic, t.at.ID.Index, why))
		}
	}
}

func (t *partitionState) applyAppend(r Result) (trouble string) {
	n := t.note
	if !t.main.extend(n, r) {
		t.begin(n)
		t.note = nil
		return "compaction has overtaken the backup, or the log has diverged from it, so the partition is copied again"
	}
	t.noteProgress(r.hasCleanerPassed(n))
	if r.Failure != "" {
		t.note = nil
		return r.Failure
	}
	if r.hasCleanerPassed(n) {
		return "compaction has passed the restore point"
	}
	return ""
}

// hasCleanerPassed reports whether compaction may have removed a value that the restore point needs. That is so if the log cleaner
// has run since the offsets in n were read, and has compacted beyond n.Stable.
//
// For example, n.Stable is 100, and a key has values at the offsets 90 and 105. The cleaner removes offset 90. Offset 105 is not
// committed in the restore point, so a restore would have no value for the key.
func (r Result) hasCleanerPassed(n *Note) bool {
	isUnchanged := n.Compaction != nil && r.Cleaning.isUnchangedSince(n.Compaction.Cleaning)
	return !isUnchanged && r.Cleaning.Below > n.Stable
}

// extend appends the ranges that a job has uploaded to the copy c. It returns false if they cannot safely follow the earlier ones,
// and the caller must then discard c. There are two such cases:
//
//   - The log has diverged from c.
//   - The log cleaner may have removed a tombstone or a transaction marker before the job uploaded it. Then c would keep
//     a deleted key or aborted records forever.
//
// extend detects a removal by the cleaner's counters and not by timestamps, because delete.retention.ms may have changed.
func (c *logCopy) extend(n *Note, r Result) bool {
	if len(r.Extents) == 0 {
		return true
	}
	if r.Overlaps && len(c.extents) > 0 { // The batch boundaries differ, so the log has diverged from the copy.
		return false
	}
	if isCompacted := n.Compaction != nil || r.Cleaning.Below > 0; isCompacted && r.HasGaps {
		noneRemoved := r.Cleaning.Removals >= 0 && r.Cleaning.Removals == c.cleaning.Removals
		if c.leaderEpoch != n.LeaderEpoch || !noneRemoved && r.Cleaning.RemovedBelow > r.Job.From {
			return false
		}
		c.hasGaps, c.needsLater = true, true
	}
	c.extents = slices.Concat(c.extents, r.Extents)
	if len(c.tail) > 0 && c.tail[0].Base == endOf(c.extents, -1) {
		c.extents, c.tail = slices.Concat(c.extents, c.tail), nil
	}
	return true
}

// RestorePoint returns a restore point that lists the extents uploaded so far. The caller must set its Name and its Metadata.
func (c *Catalog) RestorePoint() *RestorePoint {
	point := &RestorePoint{Time: c.noted, Trouble: c.trouble, Partitions: make(map[ID]Partition, len(c.states))}
	for id, t := range c.states {
		p := t.Partition
		p.Extents, p.Unfinished, p.HasGaps, p.NeedsLater = t.main.extents, t.main.unfinished, t.main.hasGaps, t.main.needsLater
		if point.Partitions[id] = p; !p.isValid() {
			panic(fmt.Sprintf("BUG: the backup of %s-%d is %+v", t.at.Topic, id.Index, p))
		}
		if p.End() != p.HighWatermark {
			point.Trouble = cmp.Or(point.Trouble, "the upload has not caught up yet")
		}
		pending := t.main.tail
		if t.rebase != nil {
			pending = slices.Concat(pending, t.rebase.extents)
		}
		for _, e := range pending {
			point.Pending = append(point.Pending, e.Pack)
		}
	}
	slices.Sort(point.Pending)
	point.Pending = slices.Compact(point.Pending)
	return point
}
