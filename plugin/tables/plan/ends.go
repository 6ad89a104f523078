package plan

import (
	"math"
	"slices"

	"github.com/moldau-broker/moldau/internal/checkedread/position"
)

// Missed returns the gap that a table has because a partition lacks the offsets [from, to). Its Compacted is 0 if those
// records were gone before the table began. compactedEnd is the offset up to which the leader has compacted its log by now.
func Missed(b position.Baseline, from, to, compactedEnd int64, isMirror bool) (g Gap) {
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

// These limit the size of a head: maxRuns for each partition, and the other two for all partitions together. An entry
// takes about 30 bytes.
const maxRuns, maxRunsOfHead, maxAbortedOfHead = 16, 4096, 4096

// shrink reduces an end to its share of a head with that many partitions. It joins the oldest runs, so a fork within
// them rewinds to their start.
func shrink(e position.End, partitions int) position.End {
	e.Open = e.Open.Keep(max(maxAbortedOfHead/partitions, 1))
	if extra := len(e.Runs) - min(max(maxRunsOfHead/partitions, 2), maxRuns); extra > 0 {
		e.Runs = append([]position.Run{{Epoch: -1, Start: e.Runs[0].Start}}, e.Runs[extra+1:]...)
	}
	if extra := len(e.Sums) - max(maxRunsOfHead/partitions, 2); extra > 0 {
		e.Sums = slices.Concat(e.Sums[:1], e.Sums[extra+1:])
	}
	for len(e.Compacted) > min(max(maxRunsOfHead/partitions/2, 1), 2) {
		e.Compacted = append([]position.CompactedRange{e.Compacted[0].Join(e.Compacted[1])}, e.Compacted[2:]...)
	}
	return e
}
