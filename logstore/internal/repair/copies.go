package repair

import (
	"iter"
	"slices"

	"github.com/moldau-broker/moldau/logstore/compact"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// Copy is a part of one corrupt range that another replica can read. A salvage keeps its batches.
type Copy struct {
	From, To int64           // The offsets [From, To). Those without a batch were removed by compaction.
	Horizon  compact.Horizon // Of the other replica.
	// Batches yields the same batches each time, in ascending order, or ends with an error.
	Batches iter.Seq2[batch.Batch, error]
}

// Uncopied returns the parts of some corrupt ranges that are in no copy. Both lists ascend. Only the offsets of a part are its own,
// and the other fields are those of its range.
func Uncopied(ranges []segment.CorruptRange, copies []Copy) (lost []segment.CorruptRange) {
	for _, h := range ranges {
		for _, c := range copiesIn(copies, h.From, h.To) {
			if before := h; h.From < c.From {
				before.To = c.From
				lost = append(lost, before)
			}
			h.From = c.To
		}
		if h.From < h.To {
			lost = append(lost, h)
		}
	}
	return lost
}

// copiesIn returns the copies within the offsets [from, to).
func copiesIn(copies []Copy, from, to int64) []Copy {
	return slices.DeleteFunc(slices.Clone(copies), func(c Copy) bool { return c.From < from || c.To > to })
}
