package export

import (
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/table/columns"
	"github.com/moldau-broker/moldau/internal/table/outcome"
)

// The export decodes batches as a table does. The decoder of franz-go stops at some records that Kafka accepts.

// chunk has all batches of a partition from the end of its previous chunk up to next.
type chunk struct {
	partition  int32
	from, next int64
	batches    []client.FetchedBatch // The first and the last may reach beyond the chunk.
	aborted    []outcome.Txn         // As the leader lists them.
	open       outcome.Open          // At from.
	thinned    outcome.Thinning      // At from.
	thinning   *outcome.Thinning     // That of its own offsets, or nil.
	seen       outcome.Seen
	gap        error // ErrGap, ErrLost or ErrUnsent, if the records up to gapEnd are missing.
	gapEnd     int64

	isUnchecked   bool // The leader is too old to check epochs.
	isUnproven    bool // The log begins at from, in another epoch than that of the rows before.
	lacksEpochEnd bool // The leader cannot tell whether it has all that thinned relies on.
}

// fill takes the sound batches at the start of an answer, up to an end. It fails if the first is damaged.
func (c *chunk) fill(p *kmsg.FetchResponseTopicPartition, end int64) error {
	batches, err := client.SplitFetched(p, math.MinInt64)
	if errors.Is(err, io.ErrUnexpectedEOF) { // Only the first partition of a response is sure to get a whole batch.
		return nil
	}
	if err := checkOffsets(batches, c.from, p.HighWatermark); err != nil {
		return err
	}
	batches = slices.DeleteFunc(batches, func(b client.FetchedBatch) bool { return b.NextOffset() <= c.from })
	if n := len(batches); n > 1 && batches[n-1].BaseOffset() > batches[n-2].NextOffset() {
		batches = batches[:n-1] // The next answer shows it with its successor.
	}
	for i, b := range batches {
		if err = b.CheckCRC(); err != nil || c.next >= end {
			break
		}
		if lost := client.LostBefore(p, c.next, b); lost > c.next && i > 0 {
			break // A gap begins a chunk.
		} else if lost > c.next {
			c.gap, c.gapEnd = ErrLost, lost
		}
		c.batches, c.next = batches[:i+1], min(b.NextOffset(), end)
	}
	if len(c.batches) == 0 {
		return err
	}
	for _, t := range p.AbortedTransactions {
		c.aborted = append(c.aborted, outcome.Txn{Producer: t.ProducerID, First: t.FirstOffset})
	}
	return nil
}

// checkOffsets finds a damaged offset by its neighbors, because the CRC of a batch does not cover it.
func checkOffsets(batches []client.FetchedBatch, from, hw int64) error {
	var next int64
	for i, b := range batches {
		// Apache Kafka may send a high watermark from before its read.
		if followsGap := i > 0 && b.BaseOffset() > next || i == 0 && b.BaseOffset() > from; b.BaseOffset() < next || followsGap && b.NextOffset() > hw {
			return fmt.Errorf("the leader's copy is corrupt: a batch has the offsets %d to %d, behind one that ends at %d, with the high watermark %d",
				b.BaseOffset(), b.LastOffset(), next-1, hw)
		}
		next = b.NextOffset()
	}
	return nil
}

// stateAt returns [Partition.Epoch] and [Partition.Open] for an offset of the chunk behind from.
func (c *chunk) stateAt(offset int64) (epoch int32, _ outcome.Open) {
	i := slices.IndexFunc(c.batches, func(b client.FetchedBatch) bool { return b.NextOffset() >= offset })
	if i < 0 {
		return -1, c.open.Skip(offset)
	}
	return c.batches[i].LeaderEpoch(), outcome.Advance(c.open, c.from, offset, c.batches, c.aborted, c.seen)
}

// isThinned reports whether an offset of the chunk has no record, and lies in no gap.
func (c *chunk) isThinned() bool { return c.findThinned() < c.next }

func (c *chunk) findThinned() int64 {
	return outcome.FindThinned(c.from, c.next, c.batches, func(next int64) int64 { return max(next, c.gapEnd) })
}

// thinnedAt returns [Partition.Thinned] for an offset of the chunk behind from.
func (c *chunk) thinnedAt(offset int64) outcome.Thinning {
	t := c.thinned
	if c.thinning != nil && c.thinning.First < offset {
		t = t.Join(*c.thinning)
	}
	if offset >= t.HighWatermark { // The epoch at the offset covers it.
		return outcome.Thinning{}
	}
	return t
}

// splitsWrongOffsets reports whether an offset that the chunk has reached lies within a batch whose records claim wrong offsets.
func (c *chunk) splitsWrongOffsets(offset int64) bool {
	return offset > c.from && slices.ContainsFunc(c.batches, func(b client.FetchedBatch) bool {
		return b.BaseOffset() < offset && offset < b.NextOffset() && b.HasWrongOffsets()
	})
}

// recordLimits keep a row group small enough to be read again, as a later schema needs it.
var recordLimits = columns.RecordLimits{Bytes: 100 << 20, Headers: 1_000_000}

// records returns the records that are not aborted, or an error as the last thing. Each is valid until the next.
func (c *chunk) records() iter.Seq2[*columns.Record, error] {
	return func(yield func(*columns.Record, error) bool) {
		r := &columns.Record{Partition: c.partition}
		each := func(b client.FetchedBatch) bool {
			if err := b.CheckRoomForRecords(); err != nil {
				yield(nil, fmt.Errorf("partition %d: %w", c.partition, err))
				return false
			}
			it := recordLimits.Records(b.Batch)
			defer it.Close()
			for correct := b.NewOffsetCorrector(); it.Next(); {
				if r.Offset = correct(it.Offset()); r.Offset < c.from || r.Offset >= c.next {
					continue
				}
				recordLimits.Read(it, r)
				if !yield(r, nil) {
					return false
				}
			}
			if err := it.Err(); err != nil {
				yield(nil, fmt.Errorf("partition %d: %w", c.partition, err))
			}
			return it.Err() == nil
		}
		for _, b := range c.batches {
			if !b.IsControl() && !b.IsAborted && !each(b) {
				return
			}
		}
	}
}
