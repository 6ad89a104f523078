package follow

import (
	"errors"
	"fmt"
	"io"

	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// maxRecordBytes bounds the memory for one decompressed record when the log's last batch is compared with the source's.
const maxRecordBytes = 64 << 20

// anchor compares the last batch of the local log with the source's batch at that offset. It needs neither leader epochs nor topic
// ids. If the partition may continue, anchor switches it to copying, and returns the batches that end after the local log.
func (p *Partition) anchor(log Log, r Response) (rest []byte, eff Effects) {
	ok, eff := p.checkTruncations(log, r.Records)
	if !ok {
		return nil, eff
	}
	ok = false
	theirs, rest, err := parseBatch(r.Records)
	if log.isEmpty() || err == nil && theirs.NextOffset() > log.End {
		rest = r.Records
	} else if err != nil {
		rest = nil
	}
	switch {
	case log.isEmpty() && (log.End == 0 || r.LogStart >= log.Start):
		ok, p.isProven = true, true
		p.unanchoredEnd = log.End
	case log.isEmpty(): // The source has older records, so it may have recreated the topic.
		// The local records are deleted, so nothing can be compared. A crash could bring them back, and they may differ from the
		// source's.
		ok, eff = p.mayGoOnUnproven(log)
	case errors.Is(err, io.ErrUnexpectedEOF) && !p.isGapAtEnd(): // A size limit has truncated the batch, so fetch again.
	case r.IsOffsetLost && hasRecords(log.Last) && (err != nil || theirs.BaseOffset() >= log.End || !hasRecords(theirs)):
		// Do not treat the missing batch as compacted away, because the source may have lost a transaction marker that only this log still has.
		eff = p.diverge(fmt.Sprintf("the source has lost the record at offset %d to damage", log.End-1))
	case errors.Is(err, io.ErrUnexpectedEOF):
		ok, eff = p.mayGoOnUnproven(log)
	case err != nil:
		eff = p.refuseBatch(log.End-1, err)
	case theirs.BaseOffset() >= log.End:
		ok, eff = p.mayGoOnWithoutAnchor(log)
	case log.Last != nil && isSameEmptiedBatch(log.Last, theirs):
		ok, eff = p.mayGoOnWithAnchor(log, theirs)
	case log.Last == nil || log.Last.IsFiller() || theirs.IsFiller():
		// One log has only an empty batch here, so there is nothing to compare. That can happen because the source's replicas compact separately.
		if theirs.NextOffset() > log.End && !mayBeSplit(theirs) {
			return nil, p.diverge(fmt.Sprintf("the source has a batch from offset %d to %d, and the mirror ends within it", theirs.BaseOffset(), theirs.LastOffset()))
		}
		ok, eff = p.mayGoOnUnproven(log)
	default:
		if eff, ok = p.compare(log.Last, theirs); ok && shareARecord(log.Last, theirs) {
			ok, eff = p.mayGoOnWithAnchor(log, theirs)
		} else if ok { // The batches have no record in common. Equal headers prove nothing, because two clusters assign the same producer ids.
			ok, eff = p.mayGoOnUnproven(log)
		}
	}
	if ok {
		ok, eff = p.checkCompactedRange(log)
	}
	if ok {
		p.isCopying, p.isAtRest, p.end = true, false, log.End
	}
	return rest, eff
}

// mayBeSplit reports whether the local log may end within a batch of the source. The replica from which the log was copied may
// have had other bounds there, because the source's replicas compact separately.
func mayBeSplit(theirs batch.Batch) bool { return theirs.IsFiller() || theirs.IsFromOldMessage() }

func hasRecords(b batch.Batch) bool { return b != nil && b.RecordCount() > 0 }

// isSameEmptiedBatch reports whether two batches are the same, although compaction has removed all records from at least one of them.
// An emptied batch keeps its offsets, its producer and its newest timestamp. Two clusters can assign the same producer id, but
// different writes do not also agree to the millisecond.
func isSameEmptiedBatch(a, b batch.Batch) bool {
	return (a.RecordCount() == 0 || b.RecordCount() == 0) && a.BaseOffset() == b.BaseOffset() && a.LastOffset() == b.LastOffset() &&
		batch.HaveSameWriter(a, b) && a.MaxTimestamp() == b.MaxTimestamp() && a.MaxTimestamp() != batch.NoTimestamp
}

// compare reports whether two batches agree, and stops the partition if not.
func (p *Partition) compare(ours, theirs batch.Batch) (_ Effects, agree bool) {
	at, err := findDifference(ours, theirs)
	if err != nil {
		return p.refuseBatch(theirs.BaseOffset(), err), false
	}
	if at < 0 {
		return Effects{}, true
	}
	return p.diverge(fmt.Sprintf("the source has another record at offset %d, and perhaps before it", at)), false
}

// findDifference returns the first offset at which two batches differ, or a negative number if they agree. Compaction may have removed
// records from either batch. Their bounds must still be equal, except for a message of the old formats.
func findDifference(ours, theirs batch.Batch) (int64, error) {
	hasSameBounds := ours.BaseOffset() == theirs.BaseOffset() && ours.LastOffset() == theirs.LastOffset()
	if (hasSameBounds || theirs.IsFromOldMessage()) && batch.HaveSameWriter(ours, theirs) {
		return batch.CompareRecords(ours, theirs, maxRecordBytes)
	}
	return min(ours.BaseOffset(), theirs.BaseOffset()), nil
}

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
	// Two batches that cannot be decoded count as sharing a record, because the caller has found their bytes equal.
	return more || a.RecordCount() > 0 && b.RecordCount() > 0 && x.Err() != nil && y.Err() != nil
}

func (p *Partition) diverge(detail string) Effects {
	p.conflict, p.isProven = stop{mirrorstate.Diverged, detail}, false
	p.askForComparison()
	// Forget the successful fetches. Otherwise the coordinator could take them as proof that this log is current, and copy group
	// offsets.
	p.pending, p.confirmed = mark{}, mark{}
	return p.stopWith(p.conflict)
}

// mayGoOnWithAnchor decides whether to resume copying if the source has the local log's last batch. If the source may have lost earlier
// records, it first waits until the mirror coordinator has stored that the partition needs `moldau mirror verify`.
func (p *Partition) mayGoOnWithAnchor(log Log, theirs batch.Batch) (bool, Effects) {
	found := sourceBatch{theirs.NextOffset(), theirs.LeaderEpoch()}
	// If the batch that ends at this offset now has another leader epoch, the source has lost it, and a producer has sent it again.
	// Earlier records may then differ.
	if p.last.end == found.end && p.last != found {
		p.askForComparison()
	}
	if p.last == (sourceBatch{}) && p.report == nil {
		p.firstAnchorEpoch = found.leaderEpoch
	}
	if p.last = found; p.mustCompare && p.awaitsStoredComparison(log) {
		return false, p.waitForHistory()
	}
	p.isProven, p.conflict, p.mustCompare = true, stop{}, false
	return true, Effects{}
}

// awaitsStoredComparison reports whether the coordinator has yet to store that the partition needs `moldau mirror verify`. If so, the
// next status report asks it to.
func (p *Partition) awaitsStoredComparison(log Log) bool {
	if p.history != nil && p.history.GapsBelow >= min(log.End+1, p.sourceEnd) {
		return false
	}
	p.isAtGap = true
	return true
}

// mayGoOnWithoutAnchor decides whether to resume copying if the source has later records, but no longer has the local log's last batch.
func (p *Partition) mayGoOnWithoutAnchor(log Log) (bool, Effects) {
	if h := p.history; h != nil && h.Cleanup == mirrorstate.NotCompacted && log.Last != nil && !log.Last.IsFiller() {
		return false, p.diverge(fmt.Sprintf("the source has no record at offset %d, although it does not compact the topic", log.End-1))
	}
	return p.mayGoOnUnproven(log)
}

// mayGoOnUnproven decides whether to resume copying if the log's last batch cannot be compared with the source's. The earlier records
// may differ, so the mirror coordinator must first store that the partition needs `moldau mirror verify`.
func (p *Partition) mayGoOnUnproven(log Log) (bool, Effects) {
	if p.isAtRest && log.End == p.sourceEnd {
		return true, Effects{}
	}
	ok, eff := p.checkNoConflict(log)
	// Before copying further, wait until the coordinator has stored that the partition needs `moldau mirror verify`. The stored
	// limit (GapsBelow) must lie past the log end, so that a verify which is already running cannot clear it.
	if p.history == nil && p.conflict.reason == "" && log.End < p.sourceEnd || ok && p.history.GapsBelow < min(log.End+1, p.sourceEnd) {
		p.isAtGap = true
		return false, p.waitForHistory()
	}
	p.mustCompare = p.mustCompare && !ok
	return ok, eff
}

// checkNoConflict reports whether copying may resume. It may not if this leader or an earlier one has seen the log differ from the
// source's, or if the topic existed before it became a mirror and its records have never matched the source's.
func (p *Partition) checkNoConflict(log Log) (bool, Effects) {
	switch h := p.history; {
	case p.conflict.reason != "":
		return false, p.stopWith(p.conflict)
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
