package keeper

import (
	"context"

	"github.com/moldau-broker/moldau/internal/checkedread"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
)

// This file records the gaps that compaction leaves in a table.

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

// noteCompacted records a gap if compaction has removed the records from the cursor up to next. It joins all such gaps
// of one job, because they may alternate with rows and be very many.
func (c *cursor) noteCompacted(f *checkedread.Response, next int64, isMirror bool) {
	if next <= c.To.Offset {
		return
	}
	g := plan.Missed(c.To.Baseline, f.SkipLost(c.To.Offset), next, f.CompactedEnd, isMirror)
	if g.Partition = c.Partition; g.Compacted == 0 {
		return
	}
	if n := len(c.Gaps); n > 0 && c.Gaps[n-1].Compacted > 0 {
		c.Gaps[n-1] = c.Gaps[n-1].Join(g)
	} else {
		c.Gaps = append(c.Gaps, g)
	}
}
