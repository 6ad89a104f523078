package inflight

import "math"

// pendingStateChange is a change of state that is not stored yet.
type pendingStateChange struct {
	stage    stateWriteProgress
	target   RecordState
	byMember bool // An acknowledgement asked for the change.
	rejected bool // That acknowledgement has the type Reject.
}

type stateWriteProgress int8

const (
	noChange stateWriteProgress = iota
	changeQueued
	changeBeingWritten
)

// StateBatch is the state of some offsets as the share coordinator stores it.
type StateBatch struct {
	OffsetRange
	State      RecordState
	Deliveries int16
}

// StateUpdate is the content of one write to the share coordinator.
type StateUpdate struct {
	// Start is the share partition's start offset before this update is applied, as in Kafka.
	Start int64
	// Finished is the number of offsets at or after Start that are acknowledged or archived once this
	// update is applied. These offsets do not count towards the group's lag (KIP-1226).
	Finished int32
	Ranges   []StateBatch
}

// BeginStateWrite returns all queued state changes. The caller must write them to the share
// coordinator and then call FinishStateWrite. Only one write may be in progress at a time.
func (w *Window) BeginStateWrite() StateUpdate {
	var ranges []StateBatch
	var finished int64
	for i := range w.entries {
		e := &w.entries[i]
		if e.state.isFinal() || e.change.target.isFinal() {
			finished += e.Len()
		}
		if e.change.stage == changeQueued {
			e.change.stage = changeBeingWritten
			ranges = append(ranges, StateBatch{e.OffsetRange, e.change.target, e.deliveries})
		}
	}
	return StateUpdate{w.start, int32(min(finished, math.MaxInt32)), ranges}
}

// FinishStateWrite applies the state changes that BeginStateWrite returned. stored says whether the
// share coordinator confirmed the write.
//
// If stored is false, FinishStateWrite discards the changes that came from acknowledgements. The
// member then gets an error and keeps its locks. Other changes, such as expired locks, are applied
// anyway, because losing them only makes the next leader deliver some records again.
func (w *Window) FinishStateWrite(stored bool) {
	for i := range w.entries {
		switch e := &w.entries[i]; {
		case e.change.stage != changeBeingWritten:
		case stored || !e.change.byMember:
			e.deliveryStatus = deliveryStatus{chunk: e.chunk, deliveries: e.deliveries, state: e.change.target, rejected: e.change.rejected}
		default:
			e.change = pendingStateChange{}
		}
	}
	w.advanceStartAndMergeEntries()
}

// DeadLetter is a range of records that must be written to the dead-letter topic.
type DeadLetter struct {
	OffsetRange
	Deliveries int16
	Rejected   bool // If false, the records have reached the delivery limit.
}

// PendingDeadLetters returns the records that wait for the dead-letter topic, sorted by offset.
func (w *Window) PendingDeadLetters() (letters []DeadLetter) {
	for i := range w.entries {
		if e := &w.entries[i]; e.hasStateAndNoPendingChange(Archiving) {
			letters = append(letters, DeadLetter{e.OffsetRange, e.deliveries, e.rejected})
		}
	}
	return letters
}

// ArchiveDeadLetters queues a change to the state Archived for the given dead letters. Only offsets
// below the given end offset are changed.
func (w *Window) ArchiveDeadLetters(letters []DeadLetter, end int64) {
	var written []OffsetRange
	for _, l := range letters {
		if l.First < end {
			written = append(written, OffsetRange{l.First, min(l.End, end)})
		}
	}
	w.updateEntriesInRanges(written, func(_ int, e *windowEntry) { e.change = pendingStateChange{stage: changeQueued, target: Archived} })
	w.advanceStartAndMergeEntries()
}
