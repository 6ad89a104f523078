package plan

import (
	"math"
	"reflect"
	"slices"

	"github.com/moldau-broker/moldau/internal/table/outcome"
)

// End is how far a table has a partition. Its methods return changed copies.
type End struct {
	Offset int64 `json:"offset"` // The first that is not included.
	// Epoch is the leader epoch of the last batch that was read, or -1.
	Epoch int32 `json:"epoch"`
	// Runs are the epochs of all offsets since the table's first one, the oldest first. As for a replica (KIP-279),
	// the last one alone cannot tell where another history has begun.
	Runs []Run `json:"runs,omitempty"`
	// ReadEpoch is the newest leader epoch in which the partition was read. An older leader may lack some of the rows.
	ReadEpoch int32 `json:"read_epoch,omitzero"`
	// AbortedSpan is the most offsets that were read while one aborted transaction was open, or more.
	AbortedSpan int64 `json:"aborted_span,omitzero"`
	// TxnSpan is the same for any transaction that had records.
	TxnSpan int64 `json:"txn_span,omitzero"`
	// Open has the outcomes of the transactions whose markers lie behind the end. The epochs do not cover those markers.
	Open outcome.Open `json:"open,omitzero"`
	// Thinned has the offsets that compaction had emptied before they were read. The newest thinning stays apart from all
	// earlier ones, so that a fork seldom goes back to the table's first day.
	Thinned []outcome.Thinning `json:"thinned,omitempty"`
	// Baseline tells the records that compaction has taken from the table from those that were gone before it began.
	Baseline Baseline `json:"baseline,omitzero"`
	// FollowsGap means that the log began at Offset or later, and that no batch was read since.
	FollowsGap bool `json:"follows_gap,omitzero"`
	// OldEnd is the offset behind the newest batch without an epoch that was read, or 0. Messages of the formats 0 and 1 have none.
	OldEnd int64 `json:"old_end,omitzero"`
	// Denied is set if an end of Head.Diverged is only a lower bound, because the log could not be read to find the fork. It is the
	// end that the leader has denied. A later look begins there again, and may raise the bound.
	Denied *End `json:"denied,omitzero"`
	// Sums cover the last batches, if a mirror has written them. The last one is at Offset, and older ones are ever
	// further apart.
	Sums []Sum `json:"sums,omitempty"`
}

// A Baseline describes a partition at the time when its table was turned on. With the zero value, each offset that
// compaction has emptied is a gap.
type Baseline struct {
	CompactedEnd int64 `json:"compacted_end,omitzero"` // The leader had compacted its log up to this offset.
	End          int64 `json:"end,omitzero"`           // The high watermark.
	// SourceEnd is the high watermark at the source of a compacted mirror, at that time or as soon as it was known after it.
	// The source has written all later offsets after the table was turned on. It is valid only with HasSourceEnd.
	SourceEnd    int64 `json:"source_end,omitzero"`
	HasSourceEnd bool  `json:"has_source_end,omitzero"`
}

// Missed returns the gap that a table has because a partition lacks the offsets [from, to). Its Compacted is 0 if those
// records were gone before the table began. compactedEnd is the offset up to which the leader has compacted its log by now.
func (b Baseline) Missed(from, to, compactedEnd int64, isMirror bool) (g Gap) {
	// A replica can lack records that its own cleaner has never seen, because it has copied a compacted log. They are a
	// gap too if they were written after the baseline. For a mirror, only the source's end can show that.
	firstNew := max(b.End, b.SourceEnd)
	if isMirror && !b.HasSourceEnd {
		firstNew = math.MaxInt64
	}
	for _, r := range [...][2]int64{{b.CompactedEnd, min(compactedEnd, firstNew)}, {firstNew, to}} {
		if start, end := max(from, r[0]), min(to, r[1]); start < end {
			g = g.Join(Gap{Start: start, End: end, Compacted: end - start})
		}
	}
	return g
}

// HasUndatedCompaction reports whether compaction may have emptied offsets that a mirror had yet to copy when its table was
// turned on. Nothing shows whether the source removed those records before or after that, so they do not count as a gap.
func (e End) HasUndatedCompaction() bool {
	b := e.Baseline
	isBelow := func(t outcome.Thinning) bool { return t.First < b.SourceEnd }
	return b.End < b.SourceEnd && slices.ContainsFunc(e.Thinned, isBelow)
}

// A Run is the offsets from Start up to the next run. Its epoch is -1 for a gap, and for runs that were forgotten.
type Run struct {
	Epoch int32 `json:"e"`
	Start int64 `json:"s"`
}

// A Sum stands for all batches below an offset. Only the difference of two has a meaning.
type Sum struct {
	Offset int64  `json:"o"`
	Value  uint64 `json:"v"`
}

// Add returns the sum at a higher offset, for a batch that has the offsets from base up to there. It makes no
// difference in how many steps a batch is added.
func (s Sum) Add(base, end int64, crc uint32) Sum {
	weight := (uint64(base)<<32 | uint64(crc)) * 0x9e3779b97f4a7c15 // So that two changes do not cancel out.
	return Sum{end, s.Value + (weight^weight>>29|1)*uint64(max(end-max(base, s.Offset), 0))}
}

// WithSum returns the end with the sums of an earlier one, and a new last one. It keeps about two for each factor of
// eight in the distance from the end.
func (e End) WithSum(earlier []Sum, last Sum) End {
	e.Sums = append(slices.Clone(earlier), last)
	for i := len(e.Sums) - 2; i > 0; i-- {
		if e.Offset-e.Sums[i-1].Offset <= 8*(e.Offset-e.Sums[i+1].Offset) {
			e.Sums = slices.Delete(e.Sums, i, i+1)
		}
	}
	return e
}

// maxRuns for a partition, and the other two for all together, bound the size of a head. Each entry takes some 30 bytes.
const maxRuns, maxRunsOfHead, maxAbortedOfHead = 16, 4096, 4096

// Is reports whether two ends are the same.
func (e End) Is(other End) bool { return reflect.DeepEqual(e, other) }

// Advance returns the end at a higher offset. The batches between have the epoch, which may be -1.
func (e End) Advance(offset int64, epoch int32) End {
	if epoch < 0 && offset > e.Offset {
		e.OldEnd = offset
	}
	return e.moveTo(offset, epoch)
}

func (e End) moveTo(offset int64, epoch int32) End {
	if epoch != e.Epoch {
		e.Runs = append(slices.Clip(e.Runs), Run{epoch, e.Offset})
	}
	e.Offset, e.Epoch, e.FollowsGap, e.Sums = offset, epoch, false, nil
	return e
}

// Skip returns the end at the start of a log that has deleted the offsets between.
func (e End) Skip(start int64) End {
	e = e.moveTo(start, -1)
	e.Open, e.FollowsGap = e.Open.Skip(start), true // Thinned stays, because another replica may not have deleted them.
	return e
}

// GapEnd returns the offset behind the newest run without an epoch, or 0.
func (e End) GapEnd() int64 {
	end := e.Offset
	for _, r := range slices.Backward(e.Runs) {
		if r.Epoch < 0 {
			return end
		}
		end = r.Start
	}
	return 0
}

// Rewind returns the newest end up to an offset whose epoch is known, so that a leader can confirm it. If there is
// none, the end is not above the table's first offset. The result knows no outcomes.
func (e End) Rewind(offset int64) End {
	e = e.rewindRuns(offset)
	var thinned []outcome.Thinning
	for _, t := range e.Thinned {
		if t.First < e.Offset {
			thinned = append(thinned, t)
		}
	}
	e.Thinned = thinned
	return e
}

func (e End) rewindRuns(offset int64) End {
	e.Offset, e.Sums = min(e.Offset, offset), nil
	for i, r := range slices.Backward(e.Runs) {
		if r.Start < e.Offset && r.Epoch >= 0 {
			e.Epoch, e.Runs, e.Open, e.FollowsGap = r.Epoch, e.Runs[:i+1], outcome.Open{Since: e.Offset}, false
			return e
		}
		e.Offset = min(e.Offset, r.Start)
	}
	e.Epoch, e.Runs, e.Open, e.FollowsGap, e.OldEnd = -1, nil, outcome.Open{}, true, 0
	return e
}

// Before returns the newest end that a log may share, if it has no epoch between lastEpoch and e.Epoch, and lastEpoch
// ends at lastEnd. lastEpoch is -1 if only the log's end is known. The log may lack the result too, so ask it again.
func (e End) Before(lastEpoch int32, lastEnd int64) End {
	if i := slices.IndexFunc(e.Runs, func(r Run) bool { return r.Epoch > lastEpoch }); i >= 0 && lastEpoch >= 0 {
		lastEnd = min(lastEnd, e.Runs[i].Start)
	}
	return e.Rewind(lastEnd)
}

// WithThinning returns the end with a thinning behind those that it has.
func (e End) WithThinning(t outcome.Thinning) End {
	n := len(e.Thinned)
	if n > 0 && t.First < e.Thinned[n-1].HighWatermark { // So only the last one can reach beyond the end.
		n--
		t = e.Thinned[n].Join(t)
	}
	e.Thinned = append(e.Thinned[:n:n], t)
	return e
}

// BeforeRevived rewinds the end of a fork to where the log may have records again that compaction had removed.
func (e End) BeforeRevived() End {
	if i := slices.IndexFunc(e.Thinned, func(t outcome.Thinning) bool { return e.Offset < t.HighWatermark }); i >= 0 {
		return e.Rewind(e.Thinned[i].First)
	}
	return e
}

// shrink fits an end into the head of a table with so many partitions. It joins the oldest runs, so a fork in them goes
// back to their start.
func (e End) shrink(partitions int) End {
	e.Open = e.Open.Keep(max(maxAbortedOfHead/partitions, 1))
	if extra := len(e.Runs) - min(max(maxRunsOfHead/partitions, 2), maxRuns); extra > 0 {
		e.Runs = append([]Run{{-1, e.Runs[0].Start}}, e.Runs[extra+1:]...)
	}
	if extra := len(e.Sums) - max(maxRunsOfHead/partitions, 2); extra > 0 {
		e.Sums = slices.Concat(e.Sums[:1], e.Sums[extra+1:])
	}
	for len(e.Thinned) > min(max(maxRunsOfHead/partitions/2, 1), 2) {
		e.Thinned = append([]outcome.Thinning{e.Thinned[0].Join(e.Thinned[1])}, e.Thinned[2:]...)
	}
	return e
}
