package follow

import (
	"errors"
	"fmt"
	"io"

	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// maxRecordBytes bounds the memory for one record of a compressed anchor.
const maxRecordBytes = 64 << 20

// anchor compares the last batch of the log with the source's. It needs neither leader epochs nor topic ids. If the
// partition may go on, it begins to copy, and anchor returns the records that follow.
func (p *Partition) anchor(log Log, r Response) (rest []byte, eff Effects) {
	ok := false
	switch theirs, after, err := parseBatch(r.Records); {
	case log.isEmpty() && (log.End == 0 || r.LogStart >= log.Start):
		ok, rest, p.isProven = true, r.Records, true
		p.unanchoredEnd = log.End
	case log.isEmpty(): // The source has older records, as a topic does that was made again.
		rest = r.Records
		ok, eff = p.mayGoOnUnproven(log) // A crash can bring our deleted records back, in the place of those.
	case errors.Is(err, io.ErrUnexpectedEOF) && !p.isGapAtEnd(): // A limit of size has kept the batch back.
	case r.IsOffsetLost && hasRecords(log.Last) && (err != nil || theirs.BaseOffset() >= log.End || !hasRecords(theirs)):
		// It looks like compaction, but may have taken the marker of a transaction that only this log still has.
		eff = p.diverge(fmt.Sprintf("the source has lost the record at offset %d to damage", log.End-1))
	case errors.Is(err, io.ErrUnexpectedEOF):
		ok, eff = p.mayGoOnUnproven(log)
	case err != nil:
		eff = p.refuseBatch(log.End-1, err)
	case theirs.BaseOffset() >= log.End:
		rest = r.Records
		ok, eff = p.mayGoOnWithoutAnchor(log)
	case log.Last == nil || log.Last.IsFiller() || theirs.IsFiller():
		// Another replica of the source may not have been compacted yet.
		if rest = after; theirs.NextOffset() > log.End && theirs.IsFiller() {
			rest = r.Records
		} else if theirs.NextOffset() > log.End {
			return nil, p.diverge(fmt.Sprintf("the source has a batch from offset %d to %d, and the mirror ends within it", theirs.BaseOffset(), theirs.LastOffset()))
		}
		ok, eff = p.mayGoOnUnproven(log)
	default:
		if eff, ok = p.compare(log.Last, theirs, batch.IsOldMessage(r.Records)); ok && shareARecord(log.Last, theirs) {
			rest = after
			ok, eff = p.mayGoOnWithAnchor(log, theirs)
		} else if ok { // Two clusters give the same ids to their producers, so equal headers prove nothing.
			rest = after
			ok, eff = p.mayGoOnUnproven(log)
		}
	}
	if ok {
		ok, eff = p.checkThinning(log)
	}
	if ok {
		p.isCopying, p.isAtRest, p.end = true, false, log.End
	}
	return rest, eff
}

func hasRecords(b batch.Batch) bool { return b != nil && b.RecordCount() > 0 }

// compare allows that compaction has thinned either batch. It keeps the first offset of a batch, but not that of a
// compressed message of the old formats.
func (p *Partition) compare(ours, theirs batch.Batch, isOldFormat bool) (_ Effects, agree bool) {
	at := min(ours.BaseOffset(), theirs.BaseOffset())
	if ours.LastOffset() == theirs.LastOffset() && (ours.BaseOffset() == theirs.BaseOffset() || isOldFormat) && batch.HaveSameWriter(ours, theirs) {
		var err error
		if at, err = batch.CompareRecords(ours, theirs, maxRecordBytes); err != nil {
			return p.refuseBatch(theirs.BaseOffset(), err), false
		}
	}
	if at < 0 {
		return Effects{}, true
	}
	return p.diverge(fmt.Sprintf("the source has another record at offset %d, and perhaps before it", at)), false
}

// shareARecord reports whether compaction has left both batches a record at the same offset.
func shareARecord(a, b batch.Batch) bool {
	x, y := a.Records(maxRecordBytes), b.Records(maxRecordBytes)
	defer x.Close()
	defer y.Close()
	more := x.Next() && y.Next()
	for more && x.Offset() != y.Offset() {
		if x.Offset() < y.Offset() {
			more = x.Next()
		} else {
			more = y.Next()
		}
	}
	return more || a.RecordCount() > 0 && b.RecordCount() > 0 && x.Err() != nil && y.Err() != nil // compare has found equal bytes then.
}

func (p *Partition) diverge(detail string) Effects {
	p.doubt, p.isProven = stop{mirrorstate.Diverged, detail}, false
	p.askForComparison()
	p.pending, p.confirmed = mark{}, mark{} // A round must not count on this log.
	return p.stopWith(p.doubt)
}

// mayGoOnWithAnchor is for a source that has our last batch. A doubt may end before the coordinator has heard of it, so
// the partition waits until that has stored the need for a comparison.
func (p *Partition) mayGoOnWithAnchor(log Log, theirs batch.Batch) (bool, Effects) {
	found := sourceBatch{theirs.NextOffset(), theirs.LeaderEpoch()}
	if p.last.end == found.end && p.last != found { // The source has written the batch again.
		p.askForComparison()
	}
	if p.last = found; p.mustCompare && (p.history == nil || p.history.GapsBelow < min(log.End+1, p.sourceEnd)) {
		p.isAtGap = true
		return false, p.waitForHistory()
	}
	p.isProven, p.doubt, p.mustCompare = true, stop{}, false
	return true, Effects{}
}

// mayGoOnWithoutAnchor is for a source that has later records, but not our last batch.
func (p *Partition) mayGoOnWithoutAnchor(log Log) (bool, Effects) {
	if h := p.history; h != nil && h.Cleanup == mirrorstate.NotCompacted && log.Last != nil && !log.Last.IsFiller() {
		return false, p.diverge(fmt.Sprintf("the source has no record at offset %d, although it does not compact the topic", log.End-1))
	}
	return p.mayGoOnUnproven(log)
}

// mayGoOnUnproven decides if the logs have nothing to compare at the end of ours. The source may still have earlier
// records, which need not be ours. So this counts as a gap: the coordinator must first store that it needs a comparison.
func (p *Partition) mayGoOnUnproven(log Log) (bool, Effects) {
	if p.isAtRest && log.End == p.sourceEnd {
		return true, Effects{}
	}
	ok, eff := p.checkNoDoubt(log)
	// Beyond our end, so that no running comparison covers it.
	if p.history == nil && p.doubt.reason == "" && log.End < p.sourceEnd || ok && p.history.GapsBelow < min(log.End+1, p.sourceEnd) {
		p.isAtGap = true
		return false, p.waitForHistory()
	}
	p.mustCompare = p.mustCompare && !ok
	return ok, eff
}

// checkNoDoubt is enough if no offset has a record on both sides. Nothing then speaks against the copy, unless this leader
// or an earlier one has seen a difference.
func (p *Partition) checkNoDoubt(log Log) (bool, Effects) {
	switch h := p.history; {
	case p.doubt.reason != "":
		return false, p.stopWith(p.doubt)
	case h == nil:
		return false, p.waitForHistory()
	case h.Stop != "" && !p.isProven:
		return false, p.stopWith(stop{h.Stop, h.Detail})
	case p.isAdopted && !h.Proven && !p.isProven && !log.isEmpty():
		detail := fmt.Sprintf("the source no longer has offset %d, so nothing shows that the records here are its own", log.End-1)
		return false, p.stopWith(stop{mirrorstate.Diverged, detail})
	}
	return true, Effects{}
}
