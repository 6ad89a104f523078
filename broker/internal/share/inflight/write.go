package inflight

import "math"

// pendingChange is a change of state that is not stored yet.
type pendingChange struct {
	stage    changeStage
	target   State
	byMember bool // An acknowledgement asked for the change.
	rejected bool // That acknowledgement has the type Reject.
}

type changeStage int8

const (
	noChange changeStage = iota
	changeQueued
	changeBeingWritten
)

// StoredRange is the state of some offsets as the share coordinator stores it.
type StoredRange struct {
	Range
	State      State
	Deliveries int16
}

// Update is the content of one write to the share coordinator.
type Update struct {
	// Start is the share partition's start offset before this update is applied, as in Kafka.
	Start int64
	// Finished counts the offsets at or after Start that need no further delivery after the update.
	// They do not count towards the group's lag (KIP-1226).
	Finished int32
	Ranges   []StoredRange
}

// BeginWrite returns all queued changes. The caller must store them and call FinishWrite before it
// calls BeginWrite again.
func (w *Window) BeginWrite() Update {
	var ranges []StoredRange
	var finished int64
	for i := range w.entries {
		e := &w.entries[i]
		if e.state.isFinal() || e.change.target.isFinal() {
			finished += e.Len()
		}
		if e.change.stage == changeQueued {
			e.change.stage = changeBeingWritten
			ranges = append(ranges, StoredRange{e.Range, e.change.target, e.deliveries})
		}
	}
	return Update{w.start, int32(min(finished, math.MaxInt32)), ranges}
}

// FinishWrite applies the state changes that BeginWrite returned. If the write was not confirmed,
// it discards the changes made by acknowledgements, so the member gets an error and keeps its
// locks. It still applies the other changes. If those are lost, the next leader only delivers some
// records again.
func (w *Window) FinishWrite(stored bool) {
	for i := range w.entries {
		switch e := &w.entries[i]; {
		case e.change.stage != changeBeingWritten:
		case stored || !e.change.byMember:
			e.status = status{chunk: e.chunk, deliveries: e.deliveries, state: e.change.target, rejected: e.change.rejected}
		default:
			e.change = pendingChange{}
		}
	}
	w.compact()
}

// DeadLetter is a range of records that must be written to the dead-letter topic.
type DeadLetter struct {
	Range
	Deliveries int16
	Rejected   bool // If false, the records have reached the delivery limit.
}

// DeadLetters returns the records that wait for the dead-letter topic, sorted by offset.
func (w *Window) DeadLetters() (letters []DeadLetter) {
	for i := range w.entries {
		if e := &w.entries[i]; e.hasStableState(Archiving) {
			letters = append(letters, DeadLetter{e.Range, e.deliveries, e.rejected})
		}
	}
	return letters
}

// ArchiveDeadLetters queues a change to the state Archived for the given dead letters. Only offsets
// below the given end offset are changed.
func (w *Window) ArchiveDeadLetters(letters []DeadLetter, end int64) {
	var written []Range
	for _, l := range letters {
		if l.First < end {
			written = append(written, Range{l.First, min(l.End, end)})
		}
	}
	w.modifyRanges(written, func(_ int, e *rangeWithStatus) { e.change = pendingChange{stage: changeQueued, target: Archived} })
	w.compact()
}
