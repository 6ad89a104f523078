package catalog

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sort"
	"time"
)

// Expected is a partition as the metadata has it at the end of a round.
type Expected struct {
	ID          ID
	Topic       string
	Leader      int32 // -1 for none.
	LeaderEpoch int32
}

// Note is what a leader has noted about a partition during a round. It has led in one epoch all that time.
type Note struct {
	ID          ID
	LeaderEpoch int32
	// Start is the first offset on the disk that consumers may read, LogStart is Kafka's log start offset, and End
	// is the high watermark.
	Start, LogStart, End int64
	// Stable is the last stable offset that belongs to End, or a lower one. A restore aborts the transactions from there on.
	Stable  int64
	Tiered  bool         `json:",omitzero"`
	Epochs  []EpochStart `json:",omitempty"` // From Start-1 on, if the topic is tiered.
	LeftOut bool         `json:"-"`
	// Compaction is nil unless the log is compacted, or once was.
	Compaction *Compaction `json:",omitempty"`
}

// LeaveOut makes the note say that the partition is empty at its end. A restored topic then goes on with its offsets,
// and no group is ahead of it.
func (n *Note) LeaveOut() {
	*n = Note{ID: n.ID, LeaderEpoch: n.LeaderEpoch, Start: n.End, LogStart: n.End, End: n.End, LeftOut: true}
}

// EpochStart is a leader epoch and its first offset.
type EpochStart struct {
	Epoch int32
	Start int64
}

// epochAt returns the leader epoch of an offset, or -1.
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

// Cleaning tells what the cleaner may have done to a replica. It is zero if the log was never compacted.
type Cleaning struct {
	// Count changes when batches are removed. It is -1 while that happens, and counts only within a leader epoch.
	Count int64
	// Below is an offset that the cleaner has not passed.
	Below int64
	// Removals is like Count, but changes only when tombstones or markers expire. Those were below RemovedBelow.
	Removals, RemovedBelow int64
}

func (c Cleaning) isAsAt(earlier Cleaning) bool { return c.Count >= 0 && c.Count == earlier.Count }

// Job asks a leader to upload the batches from From to To.
type Job struct {
	ID          ID
	Topic       string
	LeaderEpoch int32
	From, To    int64
	Kind        JobKind
}

// JobKind says what the extents of a job are for.
type JobKind int8

// The kinds of jobs.
const (
	Append JobKind = iota // They follow the partition's extents.
	Merge                 // They replace its last extents. A part of them is of no use.
	Rebase                // They replace all its extents, as soon as they have caught up.
)

// Result is the outcome of a job. The extents begin at Job.From, may end before Job.To, and lack their epochs.
type Result struct {
	Job      Job
	Extents  []Extent
	Cleaning Cleaning // After the last read.
	HasGaps  bool     // Some of the offsets have no record.
	Overlaps bool     // The first batch begins below Job.From.
	Failure  string   // Why the log could not be read further.
}

// Catalog is what the backup has now, including uploads that are in no restore point yet. Only its owner may call it.
//
// A round is Observe, then Jobs and Apply until no job is left, then RestorePoint.
type Catalog struct {
	tracks  map[ID]*track
	noted   time.Time // Of the round.
	trouble string    // The first reason why the round cannot give a consistent restore point.
}

// track follows one partition.
type track struct {
	Partition // Without Extents, Unfinished and NeedsLater, which are in main.

	main   chain
	rebase *chain // Nil unless a smaller copy of a compacted log is being uploaded.

	at        Expected
	note      *Note // Nil if this round can do nothing more for the partition.
	mergeFrom int64 // A merge below this offset has failed.
}

// chain is a copy of a log.
type chain struct {
	extents    []Extent // Restore points share the array, so never change an element, and clip before an append.
	unfinished bool
	needsLater bool // See Partition.NeedsLater.
	// tail has extents of an earlier copy of this log. They join the others as soon as the offsets before them are uploaded.
	tail []Extent
	// leaderEpoch and cleaning describe the replica when the chain was begun, or last reached its high watermark.
	leaderEpoch int32
	cleaning    Cleaning
}

// New returns a catalog that continues a restore point, which may be nil.
func New(from *RestorePoint) *Catalog {
	c := &Catalog{tracks: map[ID]*track{}}
	if from != nil {
		for id, p := range from.Partitions {
			c.tracks[id] = &track{Partition: p, main: chain{extents: p.Extents, unfinished: p.Unfinished, needsLater: p.NeedsLater, leaderEpoch: -1}}
		}
	}
	return c
}

// Missing returns why notes do not show the partitions at one moment, or "".
func Missing(expected []Expected, notes map[ID]*Note) string {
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

// Observe begins a round with the notes that were taken at the given time. trouble is not empty if they do not show
// one moment.
func (c *Catalog) Observe(noted time.Time, expected []Expected, notes map[ID]*Note, trouble string) {
	old := c.tracks
	c.tracks, c.noted, c.trouble = make(map[ID]*track, len(expected)), noted, cmp.Or(trouble, Missing(expected, notes))
	for _, e := range expected {
		t := cmp.Or(old[e.ID], &track{LeaderEpoch: -1})
		c.tracks[e.ID], t.at, t.note = t, e, nil
		if n := notes[e.ID]; n != nil && n.LeaderEpoch == e.LeaderEpoch {
			t.observe(n)
		}
	}
}

func (t *track) observe(n *Note) {
	// A new leader may lack the records for which the old one has removed values. These values then count again.
	mayUndoCleaning := n.Compaction != nil && n.LeaderEpoch != t.LeaderEpoch
	if mayUndoCleaning && t.rebase != nil && t.rebase.needsLater {
		t.rebase = nil
	}
	tail := t.main.tail
	if n.LeaderEpoch != t.LeaderEpoch {
		tail = nil
	}
	t.note, t.LeaderEpoch, t.HighWatermark = n, n.LeaderEpoch, n.End
	// After an unclean election or a power cut, the log may have other records at offsets that the backup has.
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
	// Deleted records can return to a disk, and may never have been uploaded. If the restore point called them tiered, a restore would
	// take an upload from after the restore point, whose transactions may have ended in another way.
	// If it left them out, a group whose commit was undone with the deletion would skip them.
	isDeletionUndone := n.Start < t.LogStart
	if isDeletionUndone && len(extents) > 0 && !t.main.needsLater { // A kill is enough for that, so it must not cost a whole copy.
		tail = extents[1:] // The first one may begin within a batch.
	}
	if endOf(extents, -1) <= n.Start || diverged && n.Compaction != nil || isDeletionUndone || mayUndoCleaning && t.main.needsLater {
		t.begin(n)
	} else {
		// A new leader may have more on its disk. The backup does not fetch again what is tiered.
		t.Start = max(t.Start, n.Start)
		t.main.extents = extents[sort.Search(len(extents), func(i int) bool { return extents[i].End > t.Start }):]
	}
	if t.main.tail = nil; len(tail) > 0 && n.Compaction == nil && t.end() < tail[0].Base && endOf(tail, 0) <= n.End {
		t.main.tail = tail
	}
	if t.LogStart, t.Tiered, t.LeftOut = n.LogStart, n.Tiered, n.LeftOut; !n.Tiered {
		t.LogStart = t.Start
	}
	t.noteTieredEpoch(n)
	t.noteProgress(false)
}

// begin drops the copy, so that the next job reads the log from its start.
func (t *track) begin(n *Note) {
	t.Start, t.LogStart, t.main, t.rebase = n.Start, n.LogStart, newChain(n), nil
	t.noteTieredEpoch(n)
}

func (t *track) noteTieredEpoch(n *Note) {
	if t.TieredEpoch = 0; n.Tiered {
		t.TieredEpoch = n.epochAt(t.Start - 1)
	}
}

func newChain(n *Note) chain {
	c := chain{unfinished: true}
	c.noteReplica(n)
	return c
}

func (c *chain) noteReplica(n *Note) {
	if c.leaderEpoch = n.LeaderEpoch; n.Compaction != nil {
		c.cleaning = n.Compaction.Cleaning
	}
}

func (t *track) end() int64 { return endOf(t.main.extents, t.Start) }

func (t *track) noteProgress(hasCleanerPassed bool) {
	if t.end() == t.HighWatermark {
		t.main.unfinished = false
		t.main.needsLater = t.main.needsLater && hasCleanerPassed
		t.main.noteReplica(t.note)
	}
}

func (t *track) job(kind JobKind, from int64) Job {
	to := t.HighWatermark
	if len(t.main.tail) > 0 {
		to = t.main.tail[0].Base
	}
	return Job{ID: t.at.ID, Topic: t.at.Topic, LeaderEpoch: t.LeaderEpoch, From: from, To: to, Kind: kind}
}

// noting returns the tracks with a note, in the order of their ids.
func (c *Catalog) noting() []*track {
	tracks := slices.DeleteFunc(slices.Collect(maps.Values(c.tracks)), func(t *track) bool { return t.note == nil })
	slices.SortFunc(tracks, func(a, b *track) int { return a.at.ID.Compare(b.at.ID) })
	return tracks
}

// Jobs returns what the round still needs, by the node that must upload it.
func (c *Catalog) Jobs() map[int32][]Job {
	jobs := map[int32][]Job{}
	for _, t := range c.noting() {
		if t.end() < t.HighWatermark {
			jobs[t.at.Leader] = append(jobs[t.at.Leader], t.job(Append, t.end()))
		}
	}
	for _, list := range jobs {
		// A large log must not delay the small ones. Their records may expire or be compacted meanwhile.
		slices.SortStableFunc(list, func(a, b Job) int { return cmp.Compare(a.To-a.From, b.To-b.From) })
	}
	return jobs
}

// GiveUp ends the jobs of a node for this round.
func (c *Catalog) GiveUp(node int32, why string) {
	for _, t := range c.tracks {
		if t.at.Leader == node && t.note != nil {
			if t.note = nil; t.end() < t.HighWatermark {
				c.trouble = cmp.Or(c.trouble, why)
			}
		}
	}
}

// Apply takes the result of a job.
func (c *Catalog) Apply(r Result) {
	t := c.tracks[r.Job.ID]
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

func (t *track) applyAppend(r Result) (trouble string) {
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

// hasCleanerPassed reports whether the cleaner may have removed a record because of a newer one that is beyond the restore point, or
// whose commit is. The next restore point has that one. The topic may have become compacted since the note.
func (r Result) hasCleanerPassed(n *Note) bool {
	isUnchanged := n.Compaction != nil && r.Cleaning.isAsAt(n.Compaction.Cleaning)
	return !isUnchanged && r.Cleaning.Below > n.Stable
}

// extend appends the extents of a result. It refuses them if the cleaner may have removed a tombstone or a
// transaction's marker there: the chain would then keep the deleted key, or the aborted records, for good.
// No clock tells that, because delete.retention.ms may have changed, and a replica may copy a tombstone that has expired.
func (c *chain) extend(n *Note, r Result) bool {
	if len(r.Extents) == 0 {
		return true
	}
	if r.Overlaps && len(c.extents) > 0 { // The chain ends with a batch that this log does not have.
		return false
	}
	if isCompacted := n.Compaction != nil || r.Cleaning.Below > 0; isCompacted && r.HasGaps {
		noneRemoved := r.Cleaning.Removals >= 0 && r.Cleaning.Removals == c.cleaning.Removals
		if c.leaderEpoch != n.LeaderEpoch || !noneRemoved && r.Cleaning.RemovedBelow > r.Job.From {
			return false
		}
		c.needsLater = true
	}
	c.extents = slices.Concat(c.extents, r.Extents)
	if len(c.tail) > 0 && c.tail[0].Base == endOf(c.extents, -1) {
		c.extents, c.tail = slices.Concat(c.extents, c.tail), nil
	}
	return true
}

// RestorePoint returns the state of the backup, without a name and without metadata.
func (c *Catalog) RestorePoint() *RestorePoint {
	point := &RestorePoint{Time: c.noted, Trouble: c.trouble, Partitions: make(map[ID]Partition, len(c.tracks))}
	for id, t := range c.tracks {
		p := t.Partition
		p.Extents, p.Unfinished, p.NeedsLater = t.main.extents, t.main.unfinished, t.main.needsLater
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
