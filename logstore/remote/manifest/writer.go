package manifest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/logstore/internal/retention"
	"github.com/moldau-broker/moldau/logstore/producer"
)

// Writer decides what the leader of a partition does in the bucket, during one term. The caller asks Next for a
// Task, performs it, and passes the result to Done. One goroutine at a time may call it.
//
// Rivals may run at the same time, because an old leader may not know of an election. These rules make that safe:
//
//  1. The writer stores its claim, and only then lists the manifests and adopts the newest.
//  2. It stores objects before the manifest that names them.
//  3. After each manifest it lists again. The manifest is confirmed only if no higher term shows.
//  4. An adopted manifest is not confirmed, because a rival may have overtaken it. The writer stores its own first.
//  5. Only a confirmed manifest permits a deletion, on a disk or in the bucket.
//  6. It stores no manifest that lacks records which have left its disk on purpose. So the right bucket can still replace a wrong one.
//  7. It deletes no object that a Hold covers. Before a manifest forgets such objects, it quarantines the old one.
//  8. Files that the only replica has lost cost no record in the bucket; see onlycopy.go.
//
// A rival with a higher term either claims before the listing of rule 3, and stops this writer, or afterwards,
// and then adopts the confirmed manifest or a later one.
type Writer struct {
	term Term
	rng  *rand.Rand

	phase phase
	// current is the adopted manifest, and then the newest confirmed one. It is nil if the bucket has none.
	current   *Manifest
	confirmed bool
	adopt     Version   // The manifest to read in the phase adopting.
	draft     *Manifest // The manifest on its way, in the phases storing and confirming.
	puts      []Task    // What is left to store for the draft. The draft itself is last.
	obsolete  []string
	uploaded  *Entry // Stored, but in no manifest yet.
	pages     map[ObjectID][]Entry
	isStored  map[string]bool // By Entry.stem, for the segments that dropAbsent has looked for.
	recall    *recall         // Nil unless the writer looks for a manifest that was quarantined.
	resumeAt  int64           // See ResumeAt.
	chores    chores
	notices   []error
	// hasLateAborts says that the confirmed manifest has all that concern the uploads of earlier terms.
	hasLateAborts bool
	// uploadedAborts are those in the Aux of the newest entry. The writer tries once to read it, before its first late abort.
	uploadedAborts  []producer.AbortedTxn
	hasTriedLastAux bool

	running     Task
	lanes       [laneCount]lane
	choreIsNext bool // Uploads and chores take turns.
}

type phase int8

const (
	claiming phase = iota
	listing
	adopting
	deciding
	storing
	confirming
	fenced
)

// A lane is a kind of tasks that fail and wait together. So a corrupt segment does not stop retention, and a
// missing right to delete does not stop uploads.
type lane struct {
	err              error
	retryMs, pauseMs int64
}

const (
	manifestLane = iota
	uploadLane
	choreLane
	laneCount
)

// The pause after a failure doubles between these bounds.
const minPauseMs, maxPauseMs = 200, 15_000

// fencedPauseMs is longer, because a restore may fence all partitions for days, and each try costs a request.
const fencedPauseMs = 60_000

// Facts describe the leader's log and the topic's settings at one moment.
type Facts struct {
	// Start is the log start offset, LocalStart the first offset on disk, and End the log end offset.
	Start, LocalStart, End int64
	// StartIsGuess is true if the replica does not know the log start offset, and Start is only a lower bound.
	StartIsGuess bool
	// MayBeNew says that the log was not tiered when its replica last ran, so an empty bucket ends the guess.
	MayBeNew bool
	// IsOnlyCopy says that neither another replica nor the source of a mirror has the records.
	IsOnlyCopy bool
	// Released is the offset below which records are known to have left the disk on purpose. It counts only with IsOnlyCopy.
	Released int64
	// Epochs are the leader epochs of the log, as far as the replica knows them. The epoch -1 marks a gap in that knowledge.
	Epochs []Epoch
	// Aborted lists the aborted transactions that begin below Writer.End, and whose markers do not. IsTxnOpen says
	// that the list may still grow. Both count only while Writer.AwaitsTxns.
	Aborted   []producer.AbortedTxn
	IsTxnOpen bool
	// Ready is the offset up to which segments may be uploaded now.
	Ready int64
	// BytesAbove is the size of the batches on disk from Writer.End on.
	BytesAbove int64
	// RetentionBytes and Retention.Age limit the bucket and the disk together. A negative value is no limit.
	RetentionBytes int64
	Retention      *retention.Rule // Nil if only RetentionBytes counts.
	// RestoredMs is not before the restore that began this generation. The segments of earlier ones count as written then.
	RestoredMs int64
	// DeleteDelayMs is how long objects outlive their records.
	DeleteDelayMs int64
	// Purge asks to delete all segments in the bucket, because tiered storage was switched off.
	Purge bool
	// Hold is what the restore points of a backup may need.
	Hold Hold
}

// Hold keeps objects in the bucket although their records are deleted. The zero value keeps none.
type Hold struct {
	// Any is true if a restore point may need objects of the partition.
	Any bool
	// Below limits the deletion of expired segments to those that end at or below it, if Limited is true.
	Below   int64
	Limited bool
}

// Task is one step in the bucket. Its keys are relative to the partition's folder.
type Task struct {
	Kind TaskKind
	// Key is the object of Put and Get, or the prefix of List.
	Key   string
	After string   // List leaves out the keys up to this one.
	Data  []byte   // For Put.
	Keys  []string // For Delete.
	// Upload stores the batches from the offset From to the end of their segment, which must not be above To.
	From, To int64
	ID       ObjectID
	// Lost makes Upload store one empty batch for all offsets from From to To, with this leader epoch. It may be nil.
	Lost *int32

	lane int
	page Entry // The page that a Get loads.
}

// TaskKind says what a Task does. None means that there is nothing to do now.
type TaskKind int8

// The kinds of tasks.
const (
	None TaskKind = iota
	Put
	Get
	List
	Delete
	Upload
)

// Result is the outcome of a Task. After an error, the task may have taken effect nevertheless.
type Result struct {
	Err   error
	Data  []byte   // Of Get.
	Keys  []string // Of List, in order.
	Entry Entry    // Of Upload.
}

// FencedError means that the bucket shows a higher term. The writer changes nothing while it does.
type FencedError struct{ Ours, Theirs Term }

func (e *FencedError) Error() string {
	if e.Theirs.Generation > e.Ours.Generation {
		return fmt.Sprintf("a restored cluster has taken the bucket over (generation %d, this cluster has %d); stop this cluster, or keep it with: moldau restore undo %[1]d",
			e.Theirs.Generation, e.Ours.Generation)
	}
	return fmt.Sprintf("a leader with epoch %d has claimed the partition in the bucket, and this leader has epoch %d", e.Theirs.Epoch, e.Ours.Epoch)
}

// MissingError means that the offsets from From to End have left a disk, and that the manifest does not have them. The bucket
// is another one or an old copy, or an unclean election has truncated the manifest and no copy in TruncatedFolder has them.
type MissingError struct{ From, End int64 }

func (e *MissingError) Error() string {
	return fmt.Sprintf("the offsets %d to %d were moved to the bucket, but this bucket lacks them; correct moldau.remote.url or bring the objects back, "+
		"or give up all records before offset %d with kafka-delete-records", e.From, e.End-1, e.End)
}

var errNotListed = errors.New("the store does not list an object that it has just stored; run moldau remote check")

// NewWriter returns the writer of a term. It draws the ids of objects and the pauses after failures from rng.
func NewWriter(term Term, rng *rand.Rand) *Writer {
	return &Writer{term: term, rng: rng, isStored: map[string]bool{}, pages: map[ObjectID][]Entry{}}
}

// Confirmed returns the newest confirmed manifest, or nil.
func (w *Writer) Confirmed() *Manifest {
	if !w.confirmed {
		return nil
	}
	return w.current
}

// End returns the offset below which replicas may delete their segments. It is 0 until a manifest is confirmed.
func (w *Writer) End() int64 {
	switch l := w.Confirmed(); {
	case l == nil:
		return 0
	case w.draft != nil:
		return min(l.End, w.draft.End) // A purge counts from its beginning.
	default:
		return l.End
	}
}

// Err returns why the writer does not advance, or nil.
func (w *Writer) Err() error {
	for _, l := range w.lanes {
		if l.err != nil {
			return l.err
		}
	}
	return nil
}

// TakeNotices returns the losses that the writer has found since the last call. An operator must learn of them.
func (w *Writer) TakeNotices() (notices []error) {
	notices, w.notices = w.notices, nil
	return notices
}

// Next returns the next task. It returns none while a task runs.
func (w *Writer) Next(nowMs int64, f Facts) Task {
	if w.running.Kind != None {
		return Task{}
	}
	if w.phase == deciding && nowMs >= w.lanes[manifestLane].retryMs {
		w.running = w.decide(nowMs, f)
	}
	if nowMs < w.lanes[manifestLane].retryMs {
		return Task{}
	}
	switch w.phase {
	case claiming:
		w.running = Task{Kind: Put, Key: Version{Term: w.term}.Key()}
	case listing, confirming:
		w.running = Task{Kind: List, Key: Folder}
	case adopting:
		w.running = Task{Kind: Get, Key: w.adopt.Key()}
	case storing:
		w.running = w.puts[0]
	case deciding, fenced:
	}
	return w.running
}

// decide begins a new manifest, or returns a task that needs none.
func (w *Writer) decide(nowMs int64, f Facts) Task {
	if w.recall != nil {
		return w.beginRecalledManifest(nowMs, f)
	}
	if !w.confirmed {
		return w.beginFirstManifest(nowMs, f)
	}
	if load, ok := w.beginLateAborts(nowMs, f); ok || w.beginChange(nowMs, f) {
		return load
	}
	upload := Task{Kind: Upload, From: max(w.current.End, w.current.Start, f.LocalStart), To: f.Ready, lane: uploadLane}
	if upload.From >= upload.To || f.Purge || !w.hasLateAborts {
		w.lanes[uploadLane], upload = lane{}, Task{}
	}
	if nowMs < w.lanes[uploadLane].retryMs {
		upload = Task{}
	}
	if (upload.Kind == None || w.choreIsNext) && nowMs >= w.lanes[choreLane].retryMs {
		if chore := w.nextChore(nowMs, f); chore.Kind != None {
			w.choreIsNext, chore.lane = false, choreLane
			return chore
		}
		w.lanes[choreLane] = lane{}
	}
	if upload.Kind != None {
		w.choreIsNext, upload.ID = true, ObjectID{w.term, w.rng.Uint64()}
	}
	return upload
}

// beginFirstManifest makes the adopted manifest agree with the log.
func (w *Writer) beginFirstManifest(nowMs int64, f Facts) Task {
	next, notices := &Manifest{Start: f.Start}, len(w.notices)
	isEvidence := f.IsOnlyCopy && w.describesLog(f)
	if w.resumeAt = 0; w.current != nil {
		if next = w.current.Clone(); !isEvidence {
			if load := w.fitToLog(nowMs, next, f); load.Kind != None {
				return load
			}
		}
	}
	namedEnd := next.End
	if check := w.dropAbsent(next, f); check.Kind != None {
		w.puts, w.notices = nil, w.notices[:notices] // The next call begins anew.
		return check
	}
	clear(w.isStored)
	hasDropped, released := next.End < namedEnd, f.LocalStart
	if isEvidence && max(next.End, next.Start) > f.End {
		w.resumeAt = max(next.End, next.Start)
		return Task{}
	} else if isEvidence && !hasDropped {
		released = min(f.Released, released)
	}
	isEmpty := next.End <= max(next.Start, f.Start) // Nothing can be read from the bucket.
	// A guessed log start is no excuse for a missing manifest. That may only be away, and a higher start would delete its objects.
	mayBeEmpty := f.MayBeNew || f.StartIsGuess && w.current != nil
	if from := max(next.End, next.Start, f.Start); from < released && (!isEmpty || !mayBeEmpty || hasDropped) {
		w.recall, w.puts, w.notices = &recall{missing: &MissingError{from, f.LocalStart}}, nil, w.notices[:notices]
		if w.current == nil || w.current.Version.Generation != w.term.Generation || hasDropped { // No election has done that.
			w.endRecall(nowMs, nil)
			return Task{}
		}
		return w.beginRecalledManifest(nowMs, f)
	}
	if hasDropped {
		w.notices = append(w.notices, fmt.Errorf("the bucket lacks the objects of the offsets %d to %d; this leader still has the records, and uploads them again", next.End, namedEnd-1))
	}
	if isEmpty {
		next.raiseStart(nowMs, f, released)
	}
	if upload := w.reachDisk(next, f); upload.Kind != None {
		return upload
	}
	w.storeFirst(nowMs, next)
	return Task{}
}

// fitToLog removes from a manifest what a restore or an unclean election has made void. It may return a task that must come first.
func (w *Writer) fitToLog(nowMs int64, l *Manifest, f Facts) Task {
	if w.isFromBeforeRestore(l) {
		if load := w.takeOver(nowMs, l, f); load.Kind != None {
			return load
		}
	}
	end := l.comparableEnd(f)
	if at := l.DivergesAt(f.Epochs, end); at < l.End {
		page, load := w.pageAt(at)
		if _, paged := l.PageAt(at); paged && load.Kind != None {
			return load
		}
		w.truncate(l, at, page, f)
	}
	l.Start = min(l.Start, max(end, f.Start))
	return Task{}
}

func (w *Writer) isFromBeforeRestore(l *Manifest) bool {
	g := w.term.Generation
	return l.Version.Generation < g || g > 0 && l.Version == Handover(g)
}

// comparableEnd returns the log end offset, or the offset from which on an unclean election has given deleted offsets to new records.
func (l *Manifest) comparableEnd(f Facts) int64 {
	if later := l.firstLaterOffset(f.Epochs); later < l.Start {
		return min(f.End, later)
	}
	return f.End
}

func (w *Writer) storeFirst(nowMs int64, l *Manifest) {
	w.chores.sweepSinceMs, w.chores.mustSweep = nowMs, true
	w.store(nowMs, l)
}

// dropAbsent truncates the newest entries of a manifest as long as their objects are not in the bucket. A copy that was made while
// brokers ran has such a manifest. It stops at the first entry that has left the disk. It may return a task that must come first.
func (w *Writer) dropAbsent(l *Manifest, f Facts) Task {
	for start := max(l.Start, f.Start, l.Deleted); l.End > start; {
		page, load := w.pageAt(l.End - 1)
		entries := Above(page, l.End-1)
		if len(entries) == 0 || entries[0].Base >= l.End {
			return load
		}
		e := entries[0]
		switch isStored, known := w.isStored[e.stem()]; {
		case !known:
			return Task{Kind: List, Key: e.stem()}
		case isStored:
			return Task{}
		}
		if l.Truncate(max(e.Base, start), page); l.End < f.LocalStart {
			break
		}
	}
	return Task{}
}

// takeOver brings the manifest of an older generation back to the time of the restore. It may return a task that must
// come first.
func (w *Writer) takeOver(nowMs int64, l *Manifest, f Facts) Task {
	// What is on disk is uploaded again: the old cluster may have committed a transaction that the restore has aborted.
	at := f.LocalStart
	entries, load := w.pageAt(at - 1)
	if entries = Above(entries, at-1); len(entries) > 0 && entries[0].Base < at && at < entries[0].End {
		switch {
		case f.Start < at: // The segment was uploaded before the restore point, because a part of it had left the disk.
			at = entries[0].End
		case l.Version.Generation < w.term.Generation: // The old cluster's later restore points may need the object, so no trim may reach it.
			at = entries[0].Base
		}
	}
	if load.Kind == None {
		entries, load = w.pageAt(at)
	}
	if load.Kind != None {
		return load
	}
	l.Truncate(at, entries)
	start := max(l.Deleted, f.Start) // The old cluster's trims do not count, because the restore may have undone them.
	if f.StartIsGuess {
		start = max(start, l.Start)
	}
	if l.Start, l.Trims = min(start, f.LocalStart), nil; l.End <= l.Deleted {
		*l = Manifest{Version: l.Version, Start: l.Start}
	}
	l.raiseStart(nowMs, f, l.Start)
	return Task{}
}

// truncate removes from a manifest what an unclean election has made void. It deletes no object.
func (w *Writer) truncate(l *Manifest, at int64, page []Entry, f Facts) {
	w.quarantine(l, at)
	if at <= max(l.Start, l.Deleted) {
		*l = Manifest{Version: l.Version, Start: max(min(l.Start, at), f.Start)}
		return
	}
	l.Truncate(at, page)
}

// quarantine keeps a copy of a manifest that has other records than the log from an offset on.
func (w *Writer) quarantine(l *Manifest, at int64) {
	key := l.Version.QuarantineKey(TruncatedFolder)
	w.puts = append(w.puts, Task{Kind: Put, Key: key, Data: l.Encode()})
	w.notices = append(w.notices, fmt.Errorf("the bucket has other records than this leader from offset %d to %d, because the leader was elected "+
		"without them; they can no longer be read, but their objects stay while %s exists", at, l.End, key))
}

// beginChange begins a new manifest if anything has changed, and reports whether it did.
func (w *Writer) beginChange(nowMs int64, f Facts) bool {
	l := w.current
	if f.Purge && (l.End > 0 || w.uploaded != nil) {
		w.uploaded, w.chores = nil, chores{mustSweep: true, sweepSinceMs: nowMs}
		w.puts = append(w.puts, Task{Kind: Put, Key: l.Version.QuarantineKey(OffFolder), Data: l.Encode()})
		w.store(nowMs, &Manifest{Version: l.Version, Start: max(l.Start, f.Start)})
		return true
	}
	// A start that rises above all entries changes nothing that a reader sees, so it need not cost requests.
	raises := f.Start > l.Start && l.End > l.Start
	if w.uploaded == nil && !raises && w.chores.deleted <= l.Deleted {
		return false
	}
	next := l.Clone()
	if w.chores.deleted > l.Deleted {
		for _, page := range next.dropBelow(w.chores.deleted) {
			w.obsolete = append(w.obsolete, page.PageKey())
		}
	}
	if w.uploaded != nil {
		w.append(next, *w.uploaded, f)
		w.uploaded = nil
	}
	next.raiseStart(nowMs, f, f.Start)
	w.store(nowMs, next)
	return true
}

// append adds an entry to the next manifest.
func (w *Writer) append(l *Manifest, e Entry, f Facts) {
	if page := l.Append(e, f.Epochs); page != nil {
		w.puts = append(w.puts, Task{Kind: Put, Key: l.Pages[len(l.Pages)-1].PageKey(), Data: EncodePage(page)})
	}
}

// store begins to store a manifest. It is stored again and again with the same bytes until that works, because
// a PUT that has failed may still arrive.
func (w *Writer) store(nowMs int64, l *Manifest) {
	number := l.Version.Number + 1
	if !w.confirmed { // If an earlier process had the same term, its last PUT must not replace a manifest of ours.
		number = max(number, nowMs)
	}
	l.Version = Version{w.term, number}
	w.draft, w.phase = l, storing
	w.puts = append(w.puts, Task{Kind: Put, Key: l.Version.Key(), Data: l.Encode()})
}

// Done takes the result of the task that Next has returned.
func (w *Writer) Done(nowMs int64, r Result) {
	t := w.running
	w.running = Task{}
	if t.Kind == Get && strings.HasSuffix(t.Key, auxSuffix) {
		w.onLastAux(r)
		return
	}
	if t.Kind == Get && strings.HasPrefix(t.Key, TruncatedFolder) && errors.Is(r.Err, ErrCorrupt) { // An encrypted store notices that itself.
		r = Result{}
	}
	if r.Err == nil {
		r.Err = w.apply(t, r)
	}
	switch {
	case r.Err == nil && (t.lane != manifestLane || w.phase == deciding && w.confirmed):
		w.lanes[t.lane] = lane{} // Not earlier, because the next step of a manifest may be the one that always fails.
	case r.Err == nil:
	case w.recall != nil:
		w.endRecall(nowMs, r.Err)
	case w.phase == adopting: // An older leader may have deleted that manifest after its next one.
		w.phase = listing
		w.fail(nowMs, t.lane, r.Err)
	case t.Kind == Upload: // It may have left objects.
		if !w.chores.mustSweep {
			w.chores.mustSweep, w.chores.sweepSinceMs = true, nowMs
		}
		w.fail(nowMs, t.lane, r.Err)
	default:
		w.fail(nowMs, t.lane, r.Err)
	}
}

func (w *Writer) fail(nowMs int64, in int, err error) {
	l := &w.lanes[in]
	l.err, l.pauseMs = err, min(max(2*l.pauseMs, minPauseMs), maxPauseMs)
	if _, ok := errors.AsType[*FencedError](err); ok {
		l.pauseMs = fencedPauseMs
	}
	l.retryMs = nowMs + l.pauseMs/2 + w.rng.Int64N(l.pauseMs/2)
}

func (w *Writer) apply(t Task, r Result) (err error) {
	switch w.phase {
	case claiming:
		w.phase = listing
	case listing:
		return w.onListedAfterClaim(r.Keys)
	case adopting:
		var l *Manifest
		if l, err = Decode(w.adopt, r.Data); err != nil {
			return fmt.Errorf("%s: %w", t.Key, err)
		}
		w.current, w.phase = l, deciding
	case storing:
		if w.puts = w.puts[1:]; len(w.puts) == 0 {
			w.phase = confirming
		}
	case confirming:
		return w.onListedAfterManifest(r.Keys)
	case deciding, fenced:
		if strings.HasPrefix(t.Key, TruncatedFolder) {
			return w.applyRecall(t, r)
		}
		if t.Kind == List && !w.confirmed {
			w.isStored[t.Key] = slices.Contains(r.Keys, t.Key+logSuffix) && slices.Contains(r.Keys, t.Key+auxSuffix)
			return nil
		}
		if t.Kind != Upload {
			return w.applyChore(t, r)
		}
		w.uploaded = &r.Entry
	}
	return nil
}

// checkNoRival stops the writer if a listing shows a higher term.
func (w *Writer) checkNoRival(keys []string) error {
	for _, key := range keys {
		if v, ok := ParseVersion(key); ok && v.Compare(w.term) > 0 {
			if v.Generation == w.term.Generation { // A restore may be undone, so the writer then lists again.
				w.phase = fenced
			}
			return &FencedError{w.term, v.Term}
		}
	}
	return nil
}

func (w *Writer) onListedAfterClaim(keys []string) error {
	if err := w.checkNoRival(keys); err != nil {
		return err
	}
	if !slices.Contains(keys, Version{Term: w.term}.Key()) {
		w.phase = claiming
		return errNotListed
	}
	w.phase = deciding
	if v, ok := Newest(keys); ok {
		w.adopt, w.phase = v, adopting
	}
	return nil
}

func (w *Writer) onListedAfterManifest(keys []string) error {
	if err := w.checkNoRival(keys); err != nil {
		return err
	}
	own, claim := w.draft.Version.Key(), Version{Term: w.term}.Key()
	if v, _ := Newest(keys); v != w.draft.Version {
		w.phase, w.puts = storing, []Task{{Kind: Put, Key: own, Data: w.draft.Encode()}}
		return errNotListed
	}
	if w.confirmed && !slices.Contains(keys, w.current.Version.Key()) { // Only this writer or a higher term deletes it.
		w.notices = append(w.notices, fmt.Errorf("the bucket has lost %s, so it may have gone back to an earlier state; "+
			"run moldau remote verify, and bring back the segments below offset %d that it lacks", w.current.Version.Key(), w.current.End))
	}
	w.current, w.confirmed, w.draft, w.phase = w.draft, true, nil, deciding
	// The claim stays. A listing is no snapshot, so it could miss both a manifest and the one that replaces it.
	// The last manifest of each older generation stays, too. Its restore points, its drills and its surviving nodes need it.
	generation := w.term.Generation
	w.chores.oldManifests = slices.DeleteFunc(keys, func(key string) bool {
		v, ok := ParseVersion(key)
		if ok && !v.IsClaim() && v.Generation < generation {
			generation = v.Generation
			return true
		}
		return !ok || key == own || key == claim
	})
	w.chores.garbage, w.obsolete = append(w.chores.garbage, w.obsolete...), nil
	return nil
}
