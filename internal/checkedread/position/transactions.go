// Package position has the state that a user of package checkedread stores with its offset, and the rules that update it. It
// does no I/O. [End] is the whole state, and this file has the part for transactions.
//
// A read_committed reader can stop between a record and the marker of its transaction. A power failure or an unclean
// election may then lose only the marker, and the transaction may get the other outcome. The leader epochs of the
// records do not show that. But each Fetch response lists the aborted transactions that are open at its offset. So the
// reader stores that list, and compares it with the next response.
//
// A leader may no longer list an abort by then, as after compaction. So the reader also stores the committed transactions that
// are open at its offset, and looks for their markers if the log may have lost offsets beyond the reader's.
//
// Records that compaction has removed also depend on later offsets, namely on the newer records with their keys; see [CompactedRange].
package position

import (
	"cmp"
	"slices"
)

// Txn is a transaction in a partition, as in the list of aborted transactions of a Fetch response.
type Txn struct {
	Producer int64 `json:"producer"`
	First    int64 `json:"first"` // The offset of its first record in the partition.
}

// Open has the outcomes of the transactions that began before a reader's offset and have their markers at or after it. Of
// these, one that began at Since or later was committed, unless it is in Aborted. The methods of Open return changed copies.
type Open struct {
	// Since is the offset from which Aborted lists every aborted transaction. It moves past offsets that compaction has removed,
	// because each replica forgets the aborted transactions there at a different time.
	Since   int64 `json:"since,omitzero"`
	Aborted []Txn `json:"aborted,omitempty"` // The oldest first.
	// KnowsEarlier means that Aborted also lists the transactions that began before Since, if they have records at or after Since.
	KnowsEarlier bool `json:"knows_earlier,omitzero"`
	// Committed lists the committed transactions from which the reader got records, oldest first. Their markers were below Seen.HighWatermark.
	Committed []Txn `json:"committed,omitempty"`
	Seen      Seen  `json:"seen,omitzero"`
}

// Seen is the leader's epoch and high watermark at the time of a read.
type Seen struct {
	Epoch         int32 `json:"leader_epoch"` // Of the leader, or -1.
	HighWatermark int64 `json:"high_watermark"`
}

// IsKept reports whether a later leader certainly still has all offsets below s.HighWatermark. epoch and end are that leader's answer to
// [EpochEnd] for s.Epoch. An older epoch in the answer proves nothing even if end is high enough, because its records may be different ones.
func (s Seen) IsKept(epoch int32, end int64) bool {
	return epoch == s.Epoch && end >= s.HighWatermark
}

// Begin returns the state of a reader that starts at an offset and has read nothing.
func Begin(offset int64) Open { return Open{Since: offset, KnowsEarlier: offset > 0} }

// Skip is like [Begin], for a reader that jumps over deleted offsets. It keeps o.Committed, because their markers may lie after the jump.
func (o Open) Skip(offset int64) Open {
	next := Begin(offset)
	next.Committed, next.Seen = o.Committed, o.Seen
	return next
}

// Batch is the header of a record batch.
type Batch interface {
	BaseOffset() int64
	NextOffset() int64
	RecordCount() int32
	ProducerID() int64
	IsTransactional() bool
	IsControl() bool
	IsCommitMarker() bool
}

// Advance returns the transactions that are open after a reader has read the offsets [from, to). o has those that were open before. batches must
// cover that range, and come from one Fetch response. listed is that response's list of aborted transactions, and seen describes its leader.
func Advance[B Batch](o Open, from, to int64, batches []B, listed []Txn, seen Seen) Open {
	if to <= from {
		return o
	}
	markers := map[int64]int64{} // The offset of each producer's last marker.
	open := map[int64]int64{}    // The first offsets, by producer.
	for _, t := range o.Committed {
		open[t.Producer] = t.First
	}
	if _, unlisted := o.Compare(from, listed); len(unlisted) > 0 { // The leader has forgotten aborts that another replica may still list.
		o.Since = from
	}
	for _, b := range batches {
		if b.BaseOffset() > from {
			o.Since = min(b.BaseOffset(), to)
		}
		if b.BaseOffset() >= to {
			break
		}
		if from = b.NextOffset(); b.RecordCount() == 0 {
			o.Since = min(from, to)
		}
		if _, isOpen := open[b.ProducerID()]; b.IsControl() {
			markers[b.ProducerID()] = b.BaseOffset()
			delete(open, b.ProducerID())
		} else if !isOpen && b.IsTransactional() && b.RecordCount() > 0 {
			open[b.ProducerID()] = b.BaseOffset()
		}
		if from >= to {
			break
		}
	}
	o.Aborted, o.Committed, o.Seen = nil, nil, Seen{}
	for _, t := range listed {
		if marker, ok := markers[t.Producer]; t.First < to && (!ok || marker < t.First) {
			o.Aborted = append(o.Aborted, t)
			delete(open, t.Producer)
		}
	}
	for producer, first := range open {
		// Keep no transaction once the reader is at the high watermark. None is open there, even if compaction has removed its marker.
		if to < seen.HighWatermark && seen.Epoch >= 0 {
			o.Committed, o.Seen = append(o.Committed, Txn{producer, first}), seen
		}
	}
	slices.SortFunc(o.Aborted, byFirst)
	slices.SortFunc(o.Committed, byFirst)
	return o
}

// Span returns the length, in offsets, of the longest transaction up to the end of the batches. o has the transactions that are
// open where the batches begin. gapEnd is the end of the last offsets that the reader skipped. A transaction that began below
// gapEnd counts only if its producer appears in the batches, because its marker may have been among the skipped offsets.
func Span[B Batch](o Open, gapEnd int64, batches []B) (span int64) {
	open, beforeGap := map[int64]int64{}, map[int64]int64{} // The first offsets, by producer.
	for _, t := range o.Committed {
		if t.First >= gapEnd {
			open[t.Producer] = t.First
		} else {
			beforeGap[t.Producer] = t.First
		}
	}
	for _, b := range batches {
		if first, mayBeOpen := beforeGap[b.ProducerID()]; mayBeOpen {
			open[b.ProducerID()] = first
			delete(beforeGap, b.ProducerID())
		}
		if first, isOpen := open[b.ProducerID()]; isOpen && b.IsControl() {
			span = max(span, b.BaseOffset()-first)
			delete(open, b.ProducerID())
		} else if !isOpen && !b.IsControl() && b.IsTransactional() && b.RecordCount() > 0 {
			open[b.ProducerID()] = b.BaseOffset()
		}
	}
	if len(batches) > 0 {
		for _, first := range open {
			span = max(span, batches[len(batches)-1].NextOffset()-first)
		}
	}
	return span
}

func byFirst(a, b Txn) int { return cmp.Compare(a.First, b.First) }

// Keep limits the size of o to the newest n aborted and the newest n committed transactions. It raises Since past the aborted
// transactions that it drops, so that they do not count as committed.
func (o Open) Keep(n int) Open {
	if extra := len(o.Aborted) - n; extra > 0 {
		o.Since, o.Aborted, o.KnowsEarlier = max(o.Since, o.Aborted[extra-1].First+1), o.Aborted[extra:], false
	}
	o.Committed = o.Committed[max(len(o.Committed)-n, 0):]
	return o
}

// Compare compares the stored outcomes with listed, the aborted transactions of a Fetch response for the reader's offset. The
// response must have a batch, because a response without batches lists no transactions.
//
// aborted has the transactions that were read as committed and are aborted now. unlisted has those that were read as aborted and are
// no longer listed. The caller must read their records to tell whether they are committed now, or whether compaction has removed them.
func (o Open) Compare(offset int64, listed []Txn) (aborted, unlisted []Txn) {
	was, is := map[int64]bool{}, map[int64]bool{}
	for _, t := range o.Aborted {
		was[t.Producer] = true
	}
	for _, t := range listed {
		if t.First >= offset {
			continue
		}
		i := slices.IndexFunc(o.Committed, func(c Txn) bool { return c.Producer == t.Producer })
		wasCommitted := t.First >= o.Since || i >= 0 && o.Committed[i].First >= t.First
		if is[t.Producer] = true; !was[t.Producer] && wasCommitted {
			if i >= 0 { // A replica that began within the transaction lists a later first offset.
				t.First = min(t.First, o.Committed[i].First)
			}
			aborted = append(aborted, t)
		}
	}
	for _, t := range o.Aborted {
		if !is[t.Producer] {
			unlisted = append(unlisted, t)
		}
	}
	return aborted, unlisted
}

// Unverified returns the transactions that the leader now lists as aborted (listed), but whose earlier outcome o does not know,
// because they began before o.Since. offset is the reader's offset. To learn their earlier outcome, the caller must read the offsets
// [from, offset). If such a transaction has an aborted record there, the reader has read it as committed, so its outcome has changed.
func (o Open) Unverified(offset int64, listed []Txn) (unverified []Txn, from int64) {
	all, _ := Open{Aborted: o.Aborted}.Compare(offset, listed)
	from = offset
	for _, t := range all {
		if offset > o.Since && t.First < o.Since && o.KnowsEarlier {
			unverified, from = append(unverified, t), o.Since
		}
	}
	return unverified, from
}

// Owner returns the transaction to which the batch's records belong. open lists the candidates, none of which may have ended before the batch does.
func Owner(open []Txn, b Batch) (t Txn, ok bool) {
	i := slices.IndexFunc(open, func(t Txn) bool { return t.Producer == b.ProducerID() && t.First < b.NextOffset() })
	if i < 0 || b.IsControl() || b.RecordCount() == 0 {
		return t, false
	}
	return open[i], true
}

// Follow looks for the marker of t in batches that start at the offset from, at which t is open. Both results are false if t is aborted or
// still open. isLost means that compaction may have removed the marker, so the producer's next marker could belong to another transaction.
func Follow[B Batch](t Txn, from int64, batches []B) (isCommitted, isLost bool) {
	for _, b := range batches {
		switch {
		case b.BaseOffset() > from, b.RecordCount() == 0 && b.ProducerID() < 0: // A mirror writes empty batches for the gaps of its source.
			return false, true
		case b.IsControl() && b.ProducerID() == t.Producer:
			return b.IsCommitMarker(), false
		}
		from = b.NextOffset()
	}
	return false, false
}

// A Search looks for the markers of transactions that were read as committed. It maps each producer id to its transaction's first offset.
type Search map[int64]int64

// NewSearch returns a search for the markers of o.Committed. Use it if the log may have lost offsets below o.Seen.HighWatermark.
func (o Open) NewSearch() Search {
	s := Search{}
	for _, t := range o.Committed {
		s[t.Producer] = t.First
	}
	return s
}

// Step examines the next batch. The caller passes each batch from the reader's offset on, until s is empty. A marker removes
// its transaction from s. If it is an abort marker, Step returns that transaction's first offset and true.
func (s Search) Step(b Batch) (first int64, isAborted bool) {
	first, isOpen := s[b.ProducerID()]
	if !isOpen || !b.IsControl() {
		return 0, false
	}
	delete(s, b.ProducerID())
	return first, b.RecordCount() > 0 && !b.IsCommitMarker() // A marker that compaction has emptied shows no outcome.
}
