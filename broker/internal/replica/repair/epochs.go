package repair

import (
	"iter"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// A startup after a crash reads the newest leader epochs from the batches. It gives a corrupt range the epoch before it,
// although later ones may have begun in it. Only the next intact batch bounds them.

// Log is a log with corrupt ranges.
type Log interface {
	// Batches returns the batches of an intact range.
	Batches(from, to int64) iter.Seq2[batch.Batch, error]
	// EpochForOffset returns the leader epoch of an offset, or -1.
	EpochForOffset(offset int64) int32
}

// MayHideEndOfEpoch reports whether a leader epoch may end in corrupt ranges[0]. corrupt ranges are ascending, and end is that of the log.
func MayHideEndOfEpoch(log Log, ranges []Range, end int64, epoch int32) bool {
	next, err := nextIntact(log, ranges, end)
	latest := next
	if err != nil {
		latest = end
	}
	return log.EpochForOffset(next-1) <= epoch && epoch < log.EpochForOffset(latest)
}

// nextIntact returns the offset of the first intact batch after corrupt ranges[0], or end if there is none. With an error, that batch may be later.
func nextIntact(log Log, ranges []Range, end int64) (int64, error) {
	for i, h := range ranges {
		to := end
		if i+1 < len(ranges) {
			to = ranges[i+1].From
		}
		if h.To >= to {
			continue
		}
		for b, err := range log.Batches(h.To, to) {
			if err != nil {
				return h.To, err
			}
			return b.BaseOffset(), nil
		}
	}
	return end, nil
}
