package keeper

import (
	"context"
	"math"

	"github.com/moldau-broker/moldau/internal/table/outcome"
	"github.com/moldau-broker/moldau/internal/table/plan"
)

// This file handles the records that compaction has removed before a table read them. They may be a gap, and a loss of
// later records may bring them back; see outcome.Thinning.

// findThinning returns the thinning in the answer for an offset. It begins at math.MaxInt64 if there is none.
func (k *Keeper) findThinning(ctx context.Context, s *Source, l Leader, from int64, f *Fetched) (outcome.Thinning, error) {
	first := outcome.FindThinned(from, math.MaxInt64, f.Batches, f.lostBefore)
	if first == math.MaxInt64 {
		return outcome.Thinning{First: first}, nil
	}
	return outcome.NewThinning(first, f.seenBy(l), func(epoch int32) (int32, int64, error) {
		at, err := k.Log.Fetch(ctx, s, l, plan.End{Offset: f.HighWatermark + 1, Epoch: epoch}, 1)
		if at.Fork == nil { // The epoch reaches at least so far.
			return epoch, f.HighWatermark + 1, err
		}
		return at.Fork.Epoch, at.Fork.End, err
	})
}

// learnSourceEnd completes the baseline of a mirror that was not copying when its table was turned on. After a failure, the
// next append tries again.
func (a *appending) learnSourceEnd(ctx context.Context, c *cursor) {
	if a.source.CompactingSource == "" || c.To.Baseline.HasSourceEnd {
		return
	}
	if now, err := a.Log.Baseline(ctx, a.source, c.Leader); err == nil {
		c.To.Baseline.SourceEnd, c.To.Baseline.HasSourceEnd = now.SourceEnd, now.HasSourceEnd
	}
}

// noteCompacted records a gap if compaction has emptied the offsets from the cursor up to next, which is where the cursor
// moves without a row. The gaps of one job become one, because they may alternate with the rows.
func (c *cursor) noteCompacted(f *Fetched, next int64, isMirror bool) {
	if next <= c.To.Offset {
		return
	}
	g := c.To.Baseline.Missed(f.lostBefore(c.To.Offset), next, f.CompactedEnd, isMirror)
	if g.Partition = c.Partition; g.Compacted == 0 {
		return
	}
	if n := len(c.Gaps); n > 0 && c.Gaps[n-1].Compacted > 0 {
		c.Gaps[n-1] = c.Gaps[n-1].Join(g)
	} else {
		c.Gaps = append(c.Gaps, g)
	}
}

// lostBefore returns the end of the loss that begins at an offset, or that offset.
func (f *Fetched) lostBefore(offset int64) int64 {
	for _, g := range f.Lost {
		if g.Start == offset {
			return g.End
		}
	}
	return offset
}

// findRevived returns the first offset whose record compaction may have removed for one that the log has lost beyond the
// table's end, or else that end.
func (k *Keeper) findRevived(ctx context.Context, s *Source, l Leader, end plan.End) (int64, error) {
	for _, t := range end.Thinned {
		if s.IsMirror || !t.NeedsCheck(end.Offset, l.Epoch) { // A mirror copies again what it has lost.
			continue
		}
		at, err := k.Log.Fetch(ctx, s, l, plan.End{Offset: t.HighWatermark, Epoch: t.Epoch}, 1)
		if err != nil {
			return end.Offset, err
		}
		if at.Fork != nil && (at.Fork.End < t.HighWatermark || s.mayBeOverruled(l, t.Epoch)) { // See fetchOverHoles.
			return t.First, nil
		}
	}
	return end.Offset, nil
}
