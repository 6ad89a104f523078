// Package salvage decides which transaction markers a log needs in place of its corrupt ranges. It is pure: the caller
// passes in the facts, and then the intact batches in order.
//
// A marker ends all open records of its producer. If a lost marker were not written again, the producer's next marker
// would commit aborted records, or hide committed ones. The transaction indexes list every abort with the offset of its
// marker. So a transaction that they do not list, and that has ended, was committed. Nothing else counts as evidence.
//
// docs/internals/adr/0041-rebuild-and-salvage.md has the whole procedure.
package salvage

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// Range is the offsets [From, To).
type Range struct{ From, To int64 }

func (r Range) overlaps(o Range) bool { return max(r.From, o.From) < min(r.To, o.To) }

// Facts is what is known about a log apart from its intact batches.
type Facts struct {
	// Start is the log start offset. The outcome of earlier records does not matter.
	Start int64
	// Lost has the offsets that are given up, ascending.
	Lost []Range
	// Before has the producers before the first batch that the Planner gets.
	Before []producer.SnapshotEntry
	// Aborted has every abort from that batch on whose marker is outside of Unindexed, ascending by that marker.
	Aborted []producer.AbortedTxn
	// Unindexed has the offsets for which the transaction index is lost, too.
	Unindexed []Range
	// OpenAtEnd has the transactions that are open at the end of the log. It may come from a replay that has missed the
	// lost markers. A transaction then looks older than it is, or is listed although it has ended.
	OpenAtEnd []producer.SnapshotEntry
	// Recorded has what snapshots and seals have recorded while the log still had the lost markers. A new marker must agree
	// with each of them, because a later replay may begin at any snapshot.
	Recorded []OpenTxns
}

// OpenTxns are all transactions that were open at an offset.
type OpenTxns struct {
	Offset       int64
	FirstOffsets map[int64]int64 // By producer id.
}

// Marker is a transaction marker that must be written at a lost offset.
type Marker struct {
	Offset, ProducerID int64
	ProducerEpoch      int16
	IsCommit           bool
}

// Plan is the result of a Planner.
type Plan struct {
	Markers []Marker // Ascending.
	// Aborted is the transaction index of the salvaged log, for the batches that the Planner has got.
	Aborted []producer.AbortedTxn
}

// UnknownOutcomeError means that the facts do not tell how a transaction has ended.
type UnknownOutcomeError struct {
	ProducerID, First int64
	// DeleteBefore is the log start offset from which the outcome no longer matters.
	DeleteBefore int64
}

func (e *UnknownOutcomeError) Error() string {
	return fmt.Sprintf("the transaction of producer %d from offset %d may have ended in a corrupt range, and the transaction index "+
		"that would tell how is lost too", e.ProducerID, e.First)
}

// txn is the intact batches of a producer since its last marker.
type txn struct {
	first, last int64
	epoch       int16
}

// event is a fact about a producer at an offset.
type event struct {
	offset, producerID int64
	isAbort            bool // The offset had a lost abort marker. Otherwise a transaction begins there.
}

// allProducers is the producer id of the event at the offset of an element of Facts.Recorded.
const allProducers = batch.NoProducerID

// lostCommit is a commit marker that had one of the lost offsets within a range.
type lostCommit struct {
	Range

	producerID int64
	txn        txn
}

// Planner follows the transactions of a log. Pass it each intact batch until Next returns false or the log ends, and
// then call Finish.
type Planner struct {
	facts   Facts
	lost    []Range // Those that the batches have not passed yet.
	events  []event // Likewise, ascending.
	open    map[int64]txn
	epochs  map[int64]int16 // The last one of each producer.
	commits []lostCommit
	plan    Plan
	err     error
}

// NewPlanner returns a planner that has got no batch yet.
func NewPlanner(f Facts) *Planner {
	p := &Planner{facts: f, lost: f.Lost, open: map[int64]txn{}, epochs: map[int64]int16{}}
	for _, e := range f.Before {
		p.epochs[e.ProducerID] = e.Epoch
		if last := max(e.LastOffset, e.TxnFirst); e.TxnFirst >= 0 && last >= f.Start {
			p.open[e.ProducerID] = txn{e.TxnFirst, last, e.Epoch}
		}
	}
	for _, a := range f.Aborted {
		p.events = append(p.events, event{a.First, a.ProducerID, false})
		if _, isLost := p.lastLostIn(Range{a.Last, a.Last + 1}); isLost {
			p.events = append(p.events, event{a.Last, a.ProducerID, true})
		}
	}
	for _, e := range f.OpenAtEnd {
		p.events = append(p.events, event{e.TxnFirst, e.ProducerID, false})
	}
	for _, r := range f.Recorded {
		for _, id := range slices.Sorted(maps.Keys(r.FirstOffsets)) {
			p.events = append(p.events, event{r.FirstOffsets[id], id, false})
		}
		p.events = append(p.events, event{r.Offset, allProducers, false})
	}
	slices.SortStableFunc(p.events, func(a, b event) int { return cmp.Compare(a.offset, b.offset) })
	return p
}

// Next takes the next intact batch. marker is nil unless the batch is a transaction marker. It reports whether later
// batches can change Plan.Markers.
func (p *Planner) Next(b batch.Batch, marker *producer.TxnMarker) (needsMore bool) {
	id := b.ProducerID()
	p.advanceTo(b.BaseOffset())
	p.epochs[id] = b.ProducerEpoch()
	t, isOpen := p.open[id]
	switch {
	case b.NextOffset() <= p.facts.Start:
	case marker != nil && marker.Abort:
		// Only the index tells whether all these batches belong to the transaction that the marker aborts.
		lost, spansLoss := p.lastLostIn(Range{t.first, b.BaseOffset()})
		if isOpen && spansLoss && p.isUnindexed(Range{b.BaseOffset(), b.NextOffset()}) {
			p.reject(id, t, lost)
		}
		p.abort(id, b.BaseOffset())
	case marker != nil:
		delete(p.open, id)
	case b.IsTransactional() && !b.IsControl():
		if isOpen && b.ProducerEpoch() > t.epoch { // A transaction has only one producer epoch.
			p.endByLostCommit(id, b.BaseOffset())
		}
		if t, isOpen = p.open[id]; !isOpen {
			t.first = b.BaseOffset()
		}
		p.open[id] = txn{t.first, b.LastOffset(), b.ProducerEpoch()}
	}
	return p.err == nil && (len(p.lost) > 0 || p.hasUndecidedTxn())
}

func (p *Planner) hasUndecidedTxn() bool {
	for _, t := range p.open {
		if n := len(p.facts.Lost); n > 0 && t.first < p.facts.Lost[n-1].To {
			return true
		}
	}
	return false
}

// advanceTo applies the facts up to and including an offset.
func (p *Planner) advanceTo(offset int64) {
	for ; len(p.lost) > 0 && p.lost[0].From < offset; p.lost = p.lost[1:] {
		p.applyEventsUpTo(p.lost[0].From - 1)
		if ids := slices.Sorted(maps.Keys(p.open)); len(ids) > 0 && p.isUnindexed(p.lost[0]) {
			p.reject(ids[0], p.open[ids[0]], p.lost[0])
		}
	}
	p.applyEventsUpTo(offset)
}

func (p *Planner) applyEventsUpTo(offset int64) {
	for ; len(p.events) > 0 && p.events[0].offset <= offset; p.events = p.events[1:] {
		switch e := p.events[0]; {
		case e.producerID == allProducers:
			p.applyRecorded(e.offset)
		case !e.isAbort:
			p.endByLostCommit(e.producerID, e.offset)
		default: // Also without an intact record here, because the bucket of a tiered log may have some.
			p.plan.Markers = append(p.plan.Markers, Marker{e.offset, e.producerID, p.epochs[e.producerID], false})
			p.abort(e.producerID, e.offset)
		}
	}
}

// applyRecorded ends the transactions that were not open at an offset of Facts.Recorded. The markers of the others cannot lie before it.
func (p *Planner) applyRecorded(offset int64) {
	r := p.facts.Recorded[slices.IndexFunc(p.facts.Recorded, func(r OpenTxns) bool { return r.Offset == offset })]
	for _, id := range slices.Sorted(maps.Keys(p.open)) {
		t := p.open[id]
		if first, isListed := r.FirstOffsets[id]; !isListed {
			p.endByLostCommit(id, offset)
		} else if first <= t.last {
			t.last = max(t.last, offset-1)
			p.open[id] = t
		}
	}
}

// endByLostCommit is for a producer whose transaction is known to have ended before an offset, and not by an abort.
func (p *Planner) endByLostCommit(id, before int64) {
	t, isOpen := p.open[id]
	window := Range{t.last + 1, before}
	if _, hasRoom := p.lastLostIn(window); isOpen && hasRoom {
		p.commits = append(p.commits, lostCommit{window, id, t})
		delete(p.open, id)
	}
}

// abort adds the index entry of an abort marker. It keeps the old entry, because the producer snapshots agree with that.
func (p *Planner) abort(id, offset int64) {
	t, isOpen := p.open[id]
	delete(p.open, id)
	byMarker := func(a producer.AbortedTxn, offset int64) int { return cmp.Compare(a.Last, offset) }
	if i, isIndexed := slices.BinarySearchFunc(p.facts.Aborted, offset, byMarker); isIndexed {
		a := p.facts.Aborted[i]
		p.plan.Aborted = append(p.plan.Aborted, a)
		for _, other := range slices.Sorted(maps.Keys(p.open)) {
			if p.open[other].last < a.LastStable { // The entry shows that no transaction was open there any more.
				p.endByLostCommit(other, offset)
			}
		}
	} else if isOpen {
		a := producer.AbortedTxn{ProducerID: id, First: t.first, Last: offset, LastStable: offset + 1}
		for _, other := range p.open {
			a.LastStable = min(a.LastStable, other.first)
		}
		p.plan.Aborted = append(p.plan.Aborted, a)
	}
}

func (p *Planner) isUnindexed(r Range) bool {
	return slices.ContainsFunc(p.facts.Unindexed, r.overlaps)
}

func (p *Planner) lastLostIn(r Range) (lost Range, ok bool) {
	for _, lost := range slices.Backward(p.facts.Lost) {
		if lost.overlaps(r) {
			return lost, true
		}
	}
	return Range{}, false
}

func (p *Planner) reject(id int64, t txn, lost Range) {
	if p.err == nil {
		p.err = &UnknownOutcomeError{ProducerID: id, First: t.first, DeleteBefore: lost.To}
	}
}

// Finish returns the plan, or an *UnknownOutcomeError. end is the log end offset. A transaction of Facts.OpenAtEnd that
// no fact ends stays open, and its coordinator decides about it.
func (p *Planner) Finish(end int64) (Plan, error) {
	if len(p.lost) > 0 || p.hasUndecidedTxn() { // Otherwise the caller may have stopped before the end.
		p.advanceTo(end)
		for _, id := range slices.Sorted(maps.Keys(p.open)) {
			if !slices.ContainsFunc(p.facts.OpenAtEnd, func(e producer.SnapshotEntry) bool { return e.ProducerID == id }) {
				p.endByLostCommit(id, end)
			}
		}
	}
	p.placeCommits()
	slices.SortFunc(p.plan.Markers, func(a, b Marker) int { return cmp.Compare(a.Offset, b.Offset) })
	return p.plan, p.err
}

// placeCommits gives each commit marker the highest free offset that it can have had, so that a follower whose log ends
// within a lost range gets it, too. The markers with the least choice come first. Each had an offset of its own, so that
// order finds one for each.
func (p *Planner) placeCommits() {
	taken := map[int64]bool{}
	for _, m := range p.plan.Markers {
		taken[m.Offset] = true
	}
	slices.SortStableFunc(p.commits, func(a, b lostCommit) int { return cmp.Compare(b.From, a.From) })
	for _, c := range p.commits {
		offset, ok := p.highestFree(c.Range, taken)
		if !ok { // The facts contradict each other.
			lost, _ := p.lastLostIn(c.Range)
			p.reject(c.producerID, c.txn, lost)
			return
		}
		taken[offset] = true
		p.plan.Markers = append(p.plan.Markers, Marker{offset, c.producerID, c.txn.epoch, true})
	}
}

func (p *Planner) highestFree(within Range, taken map[int64]bool) (offset int64, ok bool) {
	for _, lost := range slices.Backward(p.facts.Lost) {
		for offset := min(lost.To, within.To) - 1; offset >= max(lost.From, within.From); offset-- {
			if !taken[offset] {
				return offset, true
			}
		}
	}
	return 0, false
}
