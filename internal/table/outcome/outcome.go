// Package outcome notices that a transaction has ended in another way than a reader was told. It is pure.
//
// A reader with read_committed can stop between a record and the marker of its transaction. A power cut or an unclean
// election may then take only the marker, and the transaction may end in the other way. The leader epochs of the
// records do not show that. But each answer to a Fetch lists the aborted transactions that are open at its offset.
// So the reader keeps that list with its offset, and compares it with the next answer.
package outcome

import (
	"cmp"
	"slices"
)

// Aborted is an entry of the list of aborted transactions in a Fetch response.
type Aborted struct {
	Producer int64 `json:"producer"`
	First    int64 `json:"first"` // The offset of its first record in the partition.
}

// Open has the outcomes of the transactions that are open at a reader's offset: those that began at Since or later were
// committed, unless they are in Aborted. Its methods return changed copies.
type Open struct {
	// Since rises where compaction has been, because each replica forgets aborted transactions at its own time.
	Since   int64     `json:"since,omitzero"`
	Aborted []Aborted `json:"aborted,omitempty"` // The oldest first.
	// KnowsEarlier says that Aborted also has those that began before Since, if they have records from there on.
	KnowsEarlier bool `json:"knows_earlier,omitzero"`
}

// Begin returns the outcomes of a reader that begins at an offset. A replica that begins there knows no earlier transaction.
func Begin(offset int64) Open { return Open{Since: offset, KnowsEarlier: offset > 0} }

// Batch is the header of a record batch.
type Batch interface {
	BaseOffset() int64
	NextOffset() int64
	RecordCount() int32
	ProducerID() int64
	IsControl() bool
}

// Advance returns what is open at the offset to, for a reader that had o at the offset from. The batches and the list
// are the answer for from, and the batches must reach to.
func Advance[B Batch](o Open, from, to int64, batches []B, listed []Aborted) Open {
	if to <= from {
		return o
	}
	markers := map[int64]int64{} // The last one of each producer.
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
		if b.IsControl() && len(listed) > 0 {
			markers[b.ProducerID()] = b.BaseOffset()
		}
		if from >= to {
			break
		}
	}
	o.Aborted = nil
	for _, t := range listed {
		if marker, ok := markers[t.Producer]; t.First < to && (!ok || marker < t.First) {
			o.Aborted = append(o.Aborted, t)
		}
	}
	slices.SortFunc(o.Aborted, func(a, b Aborted) int { return cmp.Compare(a.First, b.First) })
	return o
}

// Keep forgets all but the newest n aborted transactions, and the outcomes of all that began before those.
func (o Open) Keep(n int) Open {
	if extra := len(o.Aborted) - n; extra > 0 {
		return Open{Since: max(o.Since, o.Aborted[extra-1].First+1), Aborted: o.Aborted[extra:]}
	}
	return o
}

// Compare takes the list of an answer for the reader's offset. The answer must have a batch, or its list is empty.
//
// aborted has the transactions that were committed and are aborted now. unlisted has those that were aborted and are not
// listed any more. Either they are committed now, or compaction has removed them; only their records can tell.
//
// guesses are the first offsets of those that the leader takes for aborted because it has lost their markers. The bucket of a
// tiered topic may know better, so they are left to Doubt.
func (o Open) Compare(offset int64, listed []Aborted, guesses []int64) (aborted, unlisted []Aborted) {
	was, is := map[int64]bool{}, map[int64]bool{}
	for _, t := range o.Aborted {
		was[t.Producer] = true
	}
	for _, t := range listed {
		if t.First >= offset {
			continue
		}
		if is[t.Producer] = true; !was[t.Producer] && t.First >= o.Since && !slices.Contains(guesses, t.First) {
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

// Doubt returns the listed transactions that the reader does not know as aborted, and that Compare leaves out: the guesses, and those
// that began before Since. One has ended in another way if a record of it between from and the reader's offset is aborted now.
func (o Open) Doubt(offset int64, listed []Aborted, guesses []int64) (doubted []Aborted, from int64) {
	all, _ := Open{Aborted: o.Aborted}.Compare(offset, listed, nil)
	from = offset
	for _, t := range all {
		if offset > o.Since && (t.First < o.Since && o.KnowsEarlier || t.First >= o.Since && slices.Contains(guesses, t.First)) {
			doubted, from = append(doubted, t), min(from, max(t.First, o.Since))
		}
	}
	return doubted, from
}

// Owner returns the one of some transactions of which a batch has records. They must all be open behind the batch.
func Owner(open []Aborted, b Batch) (t Aborted, ok bool) {
	i := slices.IndexFunc(open, func(t Aborted) bool { return t.Producer == b.ProducerID() && t.First < b.NextOffset() })
	if i < 0 || b.IsControl() || b.RecordCount() == 0 {
		return t, false
	}
	return open[i], true
}

// IsCommitted reports whether some batches end a transaction by a commit. It must be open before them.
func IsCommitted[B interface {
	Batch
	IsCommitMarker() bool
}](t Aborted, batches []B) bool {
	i := slices.IndexFunc(batches, func(b B) bool { return b.IsControl() && b.ProducerID() == t.Producer })
	return i >= 0 && batches[i].IsCommitMarker()
}
