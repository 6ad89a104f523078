// Package outcome notices that a transaction has ended in another way than a reader was told. It is pure.
//
// A reader with read_committed can stop between a record and the marker of its transaction. A power cut or an unclean
// election may then take only the marker, and the transaction may end in the other way. The leader epochs of the
// records do not show that. But each answer to a Fetch lists the aborted transactions that are open at its offset.
// So the reader keeps that list with its offset, and compares it with the next answer.
//
// A leader may have forgotten an abort by then. So the reader also keeps the committed transactions that are open at its
// offset, and looks for their markers if the log has lost offsets behind it.
//
// What compaction has removed depends on later offsets in the same way; see [CompactedRange].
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

// Open has the outcomes of the transactions that are open at a reader's offset: those that began at Since or later were
// committed, unless they are in Aborted. Its methods return changed copies.
type Open struct {
	// Since rises where compaction has been, because each replica forgets aborted transactions at its own time.
	Since   int64 `json:"since,omitzero"`
	Aborted []Txn `json:"aborted,omitempty"` // The oldest first.
	// KnowsEarlier says that Aborted also has those that began before Since, if they have records from there on.
	KnowsEarlier bool `json:"knows_earlier,omitzero"`
	// Committed has the committed ones of which the reader got records, the oldest first. Their markers were below Seen.
	Committed []Txn `json:"committed,omitempty"`
	Seen      Seen  `json:"seen,omitzero"`
}

// Seen is how far a log reached when it was read.
type Seen struct {
	Epoch         int32 `json:"leader_epoch"` // Of the leader, or -1.
	HighWatermark int64 `json:"high_watermark"`
}

// IsKept reports whether a later leader certainly has those offsets. It takes that leader's newest epoch that is not above
// s.Epoch, and the end of that. An older epoch that ends at the high watermark proves nothing: s.Epoch may have had no records, but
// the leader may also have as many other ones.
func (s Seen) IsKept(epoch int32, end int64) bool {
	return epoch == s.Epoch && end >= s.HighWatermark
}

// Begin returns the outcomes of a reader that begins at an offset. A replica that begins there knows no earlier transaction.
func Begin(offset int64) Open { return Open{Since: offset, KnowsEarlier: offset > 0} }

// Skip is Begin for a reader that has got records before a gap. Their markers may lie behind it.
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

// Advance returns what is open at the offset to, for a reader that had o at the offset from. The batches, the list
// and seen are the answer for from, and the batches must reach to.
func Advance[B Batch](o Open, from, to int64, batches []B, listed []Txn, seen Seen) Open {
	if to <= from {
		return o
	}
	markers := map[int64]int64{} // The last one of each producer.
	open := map[int64]int64{}    // The first offsets, by producer.
	for _, t := range o.Committed {
		open[t.Producer] = t.First
	}
	if _, unlisted := o.Compare(from, listed); len(unlisted) > 0 { // Another replica may still list them.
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
		// At the high watermark all have ended, also those whose markers compaction has removed.
		if to < seen.HighWatermark && seen.Epoch >= 0 {
			o.Committed, o.Seen = append(o.Committed, Txn{producer, first}), seen
		}
	}
	slices.SortFunc(o.Aborted, byFirst)
	slices.SortFunc(o.Committed, byFirst)
	return o
}

// Span returns the most offsets that one transaction has been open up to the end of some batches. They begin at the offset of o.
// A transaction of o that began below gapEnd counts only up to a batch of its producer, because its marker may have been in the gap.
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

// Keep forgets all but the newest n aborted transactions, and the outcomes of all that began before those. It also keeps
// only n of Committed.
func (o Open) Keep(n int) Open {
	if extra := len(o.Aborted) - n; extra > 0 {
		o.Since, o.Aborted, o.KnowsEarlier = max(o.Since, o.Aborted[extra-1].First+1), o.Aborted[extra:], false
	}
	o.Committed = o.Committed[max(len(o.Committed)-n, 0):]
	return o
}

// Compare takes the list of an answer for the reader's offset. The answer must have a batch, or its list is empty.
//
// aborted has the transactions that were committed and are aborted now. unlisted has those that were aborted and are not
// listed any more. Either they are committed now, or compaction has removed them; only their records can tell.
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
			if i >= 0 { // A replica that has begun within it knows less.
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

// Unverified returns the listed transactions that the reader does not know as aborted, and that Compare leaves out because they
// began before Since. One has ended in another way if a record of it between from and the reader's offset is aborted now.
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

// Owner returns the one of some transactions of which a batch has records. They must all be open behind the batch.
func Owner(open []Txn, b Batch) (t Txn, ok bool) {
	i := slices.IndexFunc(open, func(t Txn) bool { return t.Producer == b.ProducerID() && t.First < b.NextOffset() })
	if i < 0 || b.IsControl() || b.RecordCount() == 0 {
		return t, false
	}
	return open[i], true
}

// Follow looks for the marker of a transaction that is open at the offset from, where the batches begin. isLost means
// that compaction may have removed it, so that the producer's next marker would be that of another transaction.
func Follow[B Batch](t Txn, from int64, batches []B) (isCommitted, isLost bool) {
	for _, b := range batches {
		switch {
		case b.BaseOffset() > from, b.RecordCount() == 0 && b.ProducerID() < 0: // A mirror fills the gaps of its source.
			return false, true
		case b.IsControl() && b.ProducerID() == t.Producer:
			return b.IsCommitMarker(), false
		}
		from = b.NextOffset()
	}
	return false, false
}

// A Search looks for the markers of transactions that were committed. It has their first offsets, by producer.
type Search map[int64]int64

// NewSearch is for a leader that may have lost offsets below Seen.
func (o Open) NewSearch() Search {
	s := Search{}
	for _, t := range o.Committed {
		s[t.Producer] = t.First
	}
	return s
}

// Step takes each batch from the reader's offset on, until s is empty. If a batch aborts one of the transactions, it returns
// the first offset of that.
func (s Search) Step(b Batch) (first int64, isAborted bool) {
	first, isOpen := s[b.ProducerID()]
	if !isOpen || !b.IsControl() {
		return 0, false
	}
	delete(s, b.ProducerID())
	return first, b.RecordCount() > 0 && !b.IsCommitMarker() // An emptied marker does not tell.
}
