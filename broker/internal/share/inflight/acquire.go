package inflight

import (
	"math"
	"slices"
	"sort"
	"time"
)

// AcquireRequest describes the records that a member asks for.
type AcquireRequest struct {
	Member     string
	MaxRecords int64
	// ChunkRecords is the number of records that the member prefers to acknowledge together. It is
	// BatchSize in a ShareFetch request.
	ChunkRecords int64
	// If Exact is set, the member never gets more than MaxRecords, even if that splits a batch. This
	// is the acquire mode record_limit (KIP-1206).
	Exact bool
}

// LogBatch describes a record batch in the log.
type LogBatch struct {
	OffsetRange
	// Aborted is set if the batch belongs to an aborted transaction that the group must not see.
	Aborted bool
}

// AcquiredRange is a range of offsets that a member has acquired.
type AcquiredRange struct {
	OffsetRange
	Count int16 // 1 for the first delivery.
}

// NextAcquirableOffset returns the lowest offset that a member could acquire. The log may not contain
// this offset yet. The second result is false if the limit of in-flight records is reached and no
// in-flight record is in the state Available.
func (w *Window) NextAcquirableOffset(rules DeliveryPolicy) (int64, bool) {
	for i := range w.entries {
		if w.entries[i].state == Available {
			return w.entries[i].First, true
		}
	}
	return w.end, w.remainingInFlightCapacity(rules) > 0
}

// remainingInFlightCapacity returns how many more offsets may be in flight. It is negative if the limit is
// already exceeded.
func (w *Window) remainingInFlightCapacity(rules DeliveryPolicy) int64 {
	return rules.MaxInFlight - (w.end - w.start)
}

// OffsetsToRead returns the offset range that the caller must read from the log in order to deliver
// up to maxRecords records.
func (w *Window) OffsetsToRead(rules DeliveryPolicy, maxRecords int64) OffsetRange {
	first, _ := w.NextAcquirableOffset(rules)
	end := first
	for i := 0; i < len(w.entries) && maxRecords > 0; i++ {
		if e := &w.entries[i]; e.state == Available {
			end = max(e.First+min(e.Len(), maxRecords), e.chunk.End)
			maxRecords -= e.Len()
		}
	}
	if more := min(maxRecords, w.remainingInFlightCapacity(rules)); more > 0 {
		end = w.end + more
	}
	return OffsetRange{first, end}
}

// Acquire locks available records for a member, lowest offsets first. The caller must pass at least
// one batch, and the batches must be consecutive in the log.
//
// As in Kafka, the returned ranges may include control records and offsets that compaction has
// removed. The member acknowledges such offsets with the type Gap.
func (w *Window) Acquire(now time.Duration, rules DeliveryPolicy, demand AcquireRequest, batches []LogBatch) []AcquiredRange {
	a := acquisitionPlan{AcquireRequest: demand, maxDeliveries: rules.MaxDeliveries, batches: batches, remaining: demand.MaxRecords}
	rest := OffsetRange{max(batches[0].First, w.start), batches[len(batches)-1].End}
	if room := w.remainingInFlightCapacity(rules); room > 0 {
		a.remaining = min(a.remaining, room)
	} else {
		rest.End = min(rest.End, w.end)
	}
	for rest.Len() > 0 && a.remaining > 0 {
		part := rest
		switch entries := findOverlappingEntries(w.entries, rest); {
		case len(entries) == 0:
			a.planFirstDelivery(part)
		case entries[0].state != Available:
			part = rest.intersect(entries[0].OffsetRange)
		case entries[0].chunk == OffsetRange{}:
			part = rest.intersect(entries[0].OffsetRange)
			a.planFirstDelivery(part)
		default:
			part = rest.intersect(entries[0].chunk)
			a.planRedelivery(part, findOverlappingEntries(entries, part))
		}
		rest.First = part.End
	}
	return w.lockPlannedRecords(now+rules.LockDuration, &a)
}

// acquisitionPlan lists the records that one call of Acquire will lock for a member. Acquire completes
// the plan before it changes any state.
type acquisitionPlan struct {
	AcquireRequest
	maxDeliveries int16
	batches       []LogBatch
	remaining     int64 // How many more records may be planned.

	newChunks []OffsetRange
	planned   []OffsetRange
}

// planFirstDelivery adds records to the plan that have never been delivered. It takes them from the
// beginning of the range free.
func (a *acquisitionPlan) planFirstDelivery(free OffsetRange) {
	exact := OffsetRange{free.First, free.First + min(free.Len(), a.remaining)}
	first, last := BatchIndexForOffset(a.batches, exact.First), BatchIndexForOffset(a.batches, exact.End-1)
	chunk := OffsetRange{free.First, min(free.End, max(exact.End, a.batches[last].End))}
	if a.Exact {
		a.newChunks = append(a.newChunks, chunk)
		a.addRange(exact)
		return
	}
	for _, b := range a.batches[first+1 : last+1] {
		if full := (OffsetRange{chunk.First, b.First}); full.Len() >= a.ChunkRecords {
			a.newChunks = append(a.newChunks, full)
			a.addRange(full)
			chunk.First = b.First
		}
	}
	a.newChunks = append(a.newChunks, chunk)
	a.addRange(chunk)
}

// planRedelivery selects records to deliver again from one chunk. A chunk is a range of records that
// were first delivered together.
//
// A record that crashes its consumer must not use up the delivery attempts of nearby records. So when
// half of the attempts are used, the chunk is no longer delivered together with other chunks. Each
// further attempt delivers a smaller part of the chunk, and the last attempt delivers a single
// record.
func (a *acquisitionPlan) planRedelivery(part OffsetRange, entries []windowEntry) {
	threshold := max(2, (a.maxDeliveries+1)/2)
	hasFailedOften := func(e windowEntry) bool { return e.state == Available && e.deliveries >= threshold }
	if slices.ContainsFunc(entries, hasFailedOften) {
		defer func() { a.remaining = 0 }()
		if len(a.planned) > 0 {
			return
		}
	}
	taken, limit := int64(0), int64(math.MaxInt64)
	if a.Exact {
		limit = a.remaining
	}
	for _, e := range entries {
		switch {
		case e.state != Available:
			continue
		case hasFailedOften(e) && e.deliveries >= a.maxDeliveries-1:
			limit = 1
		case hasFailedOften(e):
			limit = min(limit, max(1, e.chunk.Len()>>(e.deliveries-threshold+1)))
		}
		if taken >= limit {
			return
		}
		r := part.intersect(e.OffsetRange)
		r.End = r.First + min(r.Len(), limit-taken)
		a.addRange(r)
		taken += r.Len()
	}
}

func (a *acquisitionPlan) addRange(r OffsetRange) {
	a.planned = append(a.planned, r)
	a.remaining -= r.Len()
}

// lockPlannedRecords locks the records that were chosen for a member, and returns their offset
// ranges. It archives the records of aborted transactions instead of delivering them.
func (w *Window) lockPlannedRecords(expiry time.Duration, a *acquisitionPlan) (deliveries []AcquiredRange) {
	if n := len(a.newChunks); n > 0 {
		w.extendTo(a.newChunks[n-1].End)
		w.updateEntriesInRanges(a.newChunks, func(i int, e *windowEntry) { e.chunk = a.newChunks[i] })
	}
	var aborted []OffsetRange
	for _, b := range a.batches {
		if b.Aborted {
			aborted = append(aborted, b.OffsetRange)
		}
	}
	w.updateEntriesInRanges(aborted, archiveEntryIfAvailable)
	w.updateEntriesInRanges(a.planned, func(_ int, e *windowEntry) {
		if e.state == Available {
			e.state, e.owner, e.lockExpiry = Acquired, a.Member, expiry
			e.deliveries++
			deliveries = append(deliveries, AcquiredRange{e.OffsetRange, e.deliveries})
		}
	})
	w.advanceStartAndMergeEntries()
	return deliveries
}

func archiveEntryIfAvailable(_ int, e *windowEntry) {
	if e.state == Available {
		e.state = Archived
	}
}

// BatchIndexForOffset returns the index of the last batch that begins at or before the offset, or -1.
func BatchIndexForOffset(batches []LogBatch, offset int64) int {
	return sort.Search(len(batches), func(i int) bool { return batches[i].First > offset }) - 1
}
