// Package inflight decides which member of a share group gets which records of one partition
// (KIP-932). The package does no I/O and reads no clock. The caller passes in the time and the
// headers of record batches, and stores the updates that the package returns.
//
// A Window covers the offsets from the oldest record that is not yet acknowledged or archived to the
// newest delivered record. Each of these offsets has a RecordState:
//
//	Available ──► Acquired ──► Acknowledged            accepted
//	    ▲          │   │
//	    └──────────┘   └─────► (Archiving) ──► Archived   rejected, or delivered too often
//	released, or the lock expired
//
// The state Acquired is not stored, so a new leader delivers acquired records again. A record leaves
// the state Acquired or Archiving in three steps. The Window queues the change, the caller writes it
// to the share coordinator (BeginStateWrite), and then the change takes effect (FinishStateWrite).
// During these steps, no member can acquire or acknowledge the record.
//
// Times are durations since any fixed moment, on a monotonic clock. Begin with Window, then read
// acquire.go, acknowledge.go and write.go.
package inflight

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"time"
)

// RecordState is the delivery state of a record. The numbers are the same as in Kafka.
type RecordState int8

// The delivery states.
const (
	Available    RecordState = iota // A member may acquire the record.
	Acquired                        // A member holds the record's lock.
	Acknowledged                    // A member has processed the record.
	Archiving                       // The record must be written to the dead-letter topic (KIP-1191).
	Archived                        // The record is not delivered again.
)

func (s RecordState) isFinal() bool { return s == Acknowledged || s == Archived }

// DeliveryPolicy holds the share group settings that control the delivery of records. The caller may
// pass different settings in each call of a Window method.
type DeliveryPolicy struct {
	LockDuration   time.Duration // share.record.lock.duration.ms
	MaxDeliveries  int16         // share.delivery.count.limit
	MaxInFlight    int64         // share.partition.max.record.locks
	AllowRenewal   bool          // share.renew.acknowledge.enable
	UseDeadLetters bool          // The group has a dead-letter topic.
}

// OffsetRange holds the offsets from First up to, but not including, End.
type OffsetRange struct{ First, End int64 }

// Len returns the number of offsets.
func (r OffsetRange) Len() int64 { return r.End - r.First }

func (r OffsetRange) intersect(other OffsetRange) OffsetRange {
	return OffsetRange{max(r.First, other.First), min(r.End, other.End)}
}

// windowEntry is a range of offsets that have the same status.
type windowEntry struct {
	OffsetRange
	deliveryStatus
}

type deliveryStatus struct {
	// chunk is the range of offsets that a member acquired together at their first delivery. These
	// offsets are also redelivered together. chunk is the zero range if this leader knows of no
	// delivery of the offsets.
	chunk      OffsetRange
	owner      string        // The member id, in the state Acquired.
	lockExpiry time.Duration // Set in the state Acquired.
	deliveries int16
	state      RecordState
	rejected   bool // In the state Archiving: a member rejected the record.
	change     pendingStateChange
}

// hasStateAndNoPendingChange reports whether the offsets have the given state and no change is under way.
func (s *deliveryStatus) hasStateAndNoPendingChange(state RecordState) bool {
	return s.state == state && s.change.stage == noChange
}

// Window tracks the in-flight records of one partition for one share group. It is not safe for
// concurrent use.
//
// Each entry is a range of offsets with the same status. Between calls, the entries are sorted and
// cover [start, end) without gaps. Adjacent entries with equal status are merged. Acknowledged and
// archived entries at the start are removed. So memory grows with the number of acquired ranges, not
// with the number of records.
type Window struct {
	start, end int64
	entries    []windowEntry
	// logStart is the log start offset of the partition. It can be greater than w.start, because a
	// deleted record stays in the window while it waits for a write to the share coordinator or to
	// the dead-letter topic.
	logStart int64
}

// RestoreWindow rebuilds a Window from the state that the share coordinator has stored. The ranges must
// be sorted. Offsets in the gaps between them are available for delivery.
func RestoreWindow(start int64, stored []StateBatch, rules DeliveryPolicy) (*Window, error) {
	w := &Window{start: start, end: start}
	for _, s := range stored {
		if s.First < w.end || s.End <= s.First || s.State < Available || s.State > Archived || s.Deliveries < 0 {
			return nil, fmt.Errorf("the stored range %+v is invalid after offset %d; reset the offsets of the share group", s, w.end)
		}
		if s.State == Acquired {
			s.State = Available // Locks do not outlive their leader.
		}
		w.extendTo(s.First)
		// The stored state does not say why a record goes to the dead-letter topic. As Kafka does, assume
		// that a consumer rejected the record if it has not reached the delivery limit.
		rejected := s.State == Archiving && s.Deliveries < rules.MaxDeliveries
		w.entries = append(w.entries, windowEntry{s.OffsetRange, deliveryStatus{chunk: s.OffsetRange, deliveries: s.Deliveries, state: s.State, rejected: rejected}})
		w.end = s.End
	}
	w.advanceStartAndMergeEntries()
	return w, nil
}

// StartOffset returns the start offset of the share partition. The group will not get any record
// below this offset again.
func (w *Window) StartOffset() int64 { return w.start }

// IsIdle reports whether the window has no record in the state Acquired or Archiving (waiting for the
// dead-letter topic). The caller may discard an idle Window.
func (w *Window) IsIdle() bool {
	return !slices.ContainsFunc(w.entries, func(e windowEntry) bool { return e.state == Acquired || e.state == Archiving })
}

// ArchiveDeletedOffsets archives the offsets before the start of the log, even if a member has
// acquired them. Deleted records cannot be redelivered, so they would keep the group's start offset
// from advancing.
func (w *Window) ArchiveDeletedOffsets(logStart int64) {
	w.logStart = logStart
	w.archiveOffsetGap(OffsetRange{0, logStart}, func(_ int, e *windowEntry) {
		if e.state == Available || e.hasStateAndNoPendingChange(Acquired) {
			e.state = Archived
		}
	})
}

// ArchiveCompactedOffsets handles a range of offsets whose records were removed by log compaction. It
// changes the offsets in the state Available to Archived.
func (w *Window) ArchiveCompactedOffsets(gap OffsetRange) {
	w.archiveOffsetGap(gap, archiveEntryIfAvailable)
}

// archiveOffsetGap archives a range of offsets that has no records. The change is not sent to the share
// coordinator, because the next leader will see the same gap in the log.
func (w *Window) archiveOffsetGap(gap OffsetRange, archive func(int, *windowEntry)) {
	if gap.End <= max(gap.First, w.start) {
		return
	}
	w.extendTo(gap.End)
	w.updateEntriesInRanges([]OffsetRange{gap}, archive)
	w.advanceStartAndMergeEntries()
}

// extendTo extends the window up to the given end offset. The added offsets are in the state
// Available, with a delivery count of 0.
func (w *Window) extendTo(end int64) {
	if end > w.end {
		w.entries = append(w.entries, windowEntry{OffsetRange: OffsetRange{w.end, end}})
		w.end = end
	}
}

// findOverlappingEntries returns the subslice of entries that overlap r. The entries must be sorted.
func findOverlappingEntries(entries []windowEntry, r OffsetRange) []windowEntry {
	entries = entries[sort.Search(len(entries), func(i int) bool { return entries[i].End > r.First }):]
	return entries[:sort.Search(len(entries), func(i int) bool { return entries[i].First >= r.End })]
}

// updateEntriesInRanges calls modify for each entry inside one of the ranges, and passes the index of
// that range. It first splits the entries that cross the boundary of a range. The ranges must be
// sorted and disjoint.
func (w *Window) updateEntriesInRanges(ranges []OffsetRange, modify func(int, *windowEntry)) {
	// Append the entries that result from splitting, and sort once at the end. Inserting each entry
	// in place would take quadratic time.
	sorted := len(w.entries)
	for _, r := range slices.Backward(ranges) {
		for _, bound := range [...]int64{r.End, r.First} {
			if around := findOverlappingEntries(w.entries[:sorted], OffsetRange{bound, bound}); len(around) > 0 {
				upper := around[0]
				around[0].End, upper.First = bound, bound
				w.entries = append(w.entries, upper)
			}
		}
	}
	if len(w.entries) > sorted {
		slices.SortFunc(w.entries, func(a, b windowEntry) int { return cmp.Compare(a.First, b.First) })
	}
	for i, r := range ranges {
		within := findOverlappingEntries(w.entries, r)
		for j := range within {
			modify(i, &within[j])
		}
	}
}

// advanceStartAndMergeEntries advances the start offset past acknowledged and archived records. It also
// merges adjacent entries that have the same status.
func (w *Window) advanceStartAndMergeEntries() {
	kept, next := w.entries[:0], w.start
	for _, e := range w.entries {
		if e.First != next || e.End <= e.First {
			panic(fmt.Sprintf("BUG: inflight: the entry %+v follows offset %d", e, next))
		}
		next = e.End
		if e.state.isFinal() {
			e.deliveryStatus = deliveryStatus{state: Archived} // Finished records need not be told apart.
		}
		switch last := len(kept) - 1; {
		case last < 0 && e.state.isFinal():
			w.start = e.End
		case last >= 0 && kept[last].deliveryStatus == e.deliveryStatus:
			kept[last].End = e.End
		default:
			kept = append(kept, e)
		}
	}
	if cap(kept) > 16+4*len(kept) {
		kept = append([]windowEntry(nil), kept...) // Free the memory of a window that was fragmented.
	}
	w.entries = kept
}
