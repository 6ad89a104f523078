// Package position has the state that a user of package checkedread stores with its offset, and the rules that update it. It
// does no I/O. [End] is the whole state, and this file has the part for transactions.
//
// A read_committed reader can stop between a record and the marker of its transaction. An unclean election may then lose
// only the marker, and the transaction may get the other outcome. So the reader stores the outcomes of the transactions
// that are open at its offset, and compares them with the log later.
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
	Since int64 `json:"since,omitzero"`
	// Aborted is ordered from old to new.
	Aborted []Txn `json:"aborted,omitempty"`
	// Committed lists the committed transactions from which the reader got records, oldest first.
	Committed []Txn `json:"committed,omitempty"`
	// Seen describes the leader that reported these outcomes. The markers were below its high watermark.
	Seen Seen `json:"seen,omitzero"`
}

// Seen is the leader's epoch and high watermark at the time of a read.
type Seen struct {
	// Epoch is the leader's epoch, or -1 if it is not known.
	Epoch         int32 `json:"leader_epoch"`
	HighWatermark int64 `json:"high_watermark"`
}

// All returns the aborted and the committed transactions.
func (o Open) All() []Txn { return slices.Concat(o.Aborted, o.Committed) }

// FirstOf returns the lowest first offset of the transactions, but at most limit.
func FirstOf(txns []Txn, limit int64) int64 {
	for _, t := range txns {
		limit = min(limit, t.First)
	}
	return limit
}

// Skip returns the state of a reader that jumps over deleted offsets to the given one. It keeps o.Committed, because their
// markers may lie after the jump.
func (o Open) Skip(offset int64) Open {
	return Open{Since: offset, Committed: o.Committed, Seen: o.Seen}
}

// Batch is the header of a record batch.
type Batch interface {
	BaseOffset() int64
	NextOffset() int64
	RecordCount() int32
	ProducerID() int64
	IsTransactional() bool
	IsControl() bool
}

// Advance returns the transactions that are open after a reader has read the offsets [from, to). o has those that were open before. batches must
// cover that range, and come from one Fetch response. listed is that response's list of aborted transactions, and seen describes its leader.
func Advance[B Batch](o Open, from, to int64, batches []B, listed []Txn, seen Seen) Open {
	if to <= from {
		return o
	}
	markers := map[int64]int64{} // The offset of each producer's last marker.
	// This maps each producer id to the first offset of its open transaction.
	open := map[int64]int64{}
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
	// No transaction is open at the high watermark, even if compaction has removed its marker.
	if to < seen.HighWatermark && len(open)+len(o.Aborted) > 0 {
		o.Seen = seen
		for producer, first := range open {
			o.Committed = append(o.Committed, Txn{producer, first})
		}
	}
	slices.SortFunc(o.Aborted, byFirst)
	slices.SortFunc(o.Committed, byFirst)
	return o
}

func byFirst(a, b Txn) int { return cmp.Compare(a.First, b.First) }

// Keep limits the size of o to the newest n aborted and the newest n committed transactions. It raises Since past the aborted
// transactions that it drops, so that they do not count as committed.
func (o Open) Keep(n int) Open {
	if extra := len(o.Aborted) - n; extra > 0 {
		o.Since, o.Aborted = max(o.Since, o.Aborted[extra-1].First+1), o.Aborted[extra:]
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
