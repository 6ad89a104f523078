package plan

import (
	"math"
	"slices"

	"github.com/moldau-broker/moldau/internal/checkedread/position"
)

// Missed tells which of the offsets [from, to), whose records compaction has removed, the table must report as a gap. Records that
// were already removed when the table was turned on do not count; b describes the partition at that time. compactedEnd is the offset
// up to which the leader has compacted its log by now. If no offset counts, g.Compacted is 0.
//
// For example, the log was compacted up to offset 100 when the table was turned on, and is now compacted up to 200. If the offsets
// 90-119 have no records, the table has missed 100-119.
func Missed(b position.Baseline, from, to, compactedEnd int64, isMirror bool) (g Gap) {
	// Records can also be missing above compactedEnd, if this replica has copied a compacted log. They count as a gap if they were
	// written after the table was turned on, that is from firstNew on. A mirror knows that offset only from its source's end offset.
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

// These constants keep a Head small, by limiting what it remembers about the history of the partitions' logs. maxRuns limits the
// leader epochs of one partition (position.End.Runs). maxRunsOfHead limits those of all partitions together, and maxAbortedOfHead
// their transactions (position.End.Open). An entry takes about 30 bytes.
const maxRuns, maxRunsOfHead, maxAbortedOfHead = 16, 4096, 4096

// shrink shortens the lists in e to one partition's share of the limits for a whole Head. It joins the oldest leader
// epochs into one range. If the log later diverges inside that range, the table must go back to the start of the range.
func shrink(e position.End, partitions int) position.End {
	e.Open = e.Open.Keep(max(maxAbortedOfHead/partitions, 1))
	if extra := len(e.Runs) - min(max(maxRunsOfHead/partitions, 2), maxRuns); extra > 0 {
		joined := position.Run{Epoch: -1, Start: e.Runs[0].Start}
		for _, r := range e.Runs[:extra+1] {
			joined.Newest = max(joined.Newest, r.Epoch, r.Newest)
		}
		e.Runs = append([]position.Run{joined}, e.Runs[extra+1:]...)
	}
	if extra := len(e.Sums) - max(maxRunsOfHead/partitions, 2); extra > 0 {
		e.Sums = slices.Concat(e.Sums[:1], e.Sums[extra+1:])
	}
	for len(e.Compacted) > min(max(maxRunsOfHead/partitions/2, 1), 2) {
		e.Compacted = append([]position.CompactedRange{e.Compacted[0].Join(e.Compacted[1])}, e.Compacted[2:]...)
	}
	return e
}
