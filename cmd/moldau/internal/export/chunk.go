package export

import (
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/moldau-broker/moldau/internal/checkedread"
	"github.com/moldau-broker/moldau/internal/checkedread/position"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/rows/columns"
)

// chunk is the part of a fetch response that has the offsets [from, next) of a partition. Its first and last batches may reach beyond them.
type chunk struct {
	checkedread.Response
	before         Partition // The state of the partition at the offset from.
	leaderEpoch    int32
	from, next     int64
	newlyCompacted *position.CompactedRange // The range that begins in this chunk, or nil.
	gap            error                    // ErrGap, ErrLost or ErrUnsent, if the records in [from, gapEnd) are missing.
	gapEnd         int64
	// isUnproven means that the log now starts at the offset c.from, with a new leader epoch. So the leader cannot confirm earlier exported records.
	isUnproven bool
}

// trim sets c.next to the offset at which the chunk ends, and drops the later batches. The chunk ends at end at the latest. It
// also ends before offsets that the leader has lost to corruption, because a chunk can report missing records only at its start.
func (c *chunk) trim(end int64) {
	for i, b := range c.Batches {
		lost := c.SkipLost(c.next)
		if c.next >= end || lost > c.next && i > 0 {
			c.Batches = c.Batches[:i]
			return
		}
		if lost > c.next {
			c.gap, c.gapEnd = ErrLost, lost
		}
		c.next = min(b.NextOffset(), end)
	}
}

// stateAt returns the state of the partition once it is read up to offset, which must lie in (c.from, c.next].
func (c *chunk) stateAt(offset int64) Partition {
	p := c.before
	p.Next, p.ReadEpoch, p.FollowsGap = offset, new(c.leaderEpoch), errors.Is(c.gap, ErrGap)
	p.Epoch, p.Batch = c.EpochBefore(offset), position.BatchBefore(offset, c.Batches)
	if len(c.Batches) == 0 {
		p.Open = p.Open.Skip(offset)
	} else {
		p.Open = c.Advance(p.Open, c.from, offset, c.leaderEpoch)
	}
	if c.newlyCompacted != nil && c.newlyCompacted.First < offset {
		p.Compacted = p.Compacted.Join(*c.newlyCompacted)
	}
	if offset >= p.Compacted.HighWatermark { // The reader has passed the replacing records, so its own epoch shows their loss.
		p.Compacted = position.CompactedRange{}
	}
	return p
}

// splitsWrongOffsets reports whether an offset lies inside a batch whose records carry wrong offsets, which the client corrects.
// An export cannot resume there, because compaction can change the corrected offsets; see client.FetchedBatch.HasWrongOffsets.
func (c *chunk) splitsWrongOffsets(offset int64) bool {
	return offset > c.from && slices.ContainsFunc(c.Batches, func(b client.FetchedBatch) bool {
		return b.BaseOffset() < offset && offset < b.NextOffset() && b.HasWrongOffsets()
	})
}

// recordLimits keep each row group small enough for datafile.Read. After a change of the schema, the export reads its files back to rewrite them.
var recordLimits = checkedread.RecordLimits{Bytes: 100 << 20, Headers: 1_000_000}

// records yields the chunk's committed records. Each record is valid until the next is yielded. An error ends the sequence.
func (c *chunk) records() iter.Seq2[*columns.Record, error] {
	return func(yield func(*columns.Record, error) bool) {
		for _, b := range c.Batches {
			for r, err := range checkedread.Records(b, recordLimits, c.before.Partition, c.from) {
				if err != nil {
					yield(nil, fmt.Errorf("partition %d: %w", c.before.Partition, err))
					return
				}
				if r.Offset < c.next && !yield(r, nil) {
					return
				}
			}
		}
	}
}
