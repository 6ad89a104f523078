package checkedread

import (
	"context"
	"errors"

	"github.com/moldau-broker/moldau/internal/checkedread/position"
	"github.com/moldau-broker/moldau/internal/client"
)

// FindCommon returns the position from which the caller can read again after the log has lost or replaced records. from and fork are the position
// and the result of the fetch that showed the loss. Below the returned position, the caller has read exactly the log's committed records.
func (r Reader) FindCommon(ctx context.Context, from position.End, fork *Fork) (position.End, error) {
	common, err := r.findStable(ctx, from, fork)
	if err != nil {
		return common, err
	}
	return r.recallOutcomes(ctx, from, common.BeforeRevived())
}

// findShared searches for the newest position at which the log still agrees with what was read. It starts at end, for which a fetch has
// reported fork, and steps back until the leader accepts the position's leader epoch. It also returns the fetch response for that position.
func (r Reader) findShared(ctx context.Context, end position.End, fork *Fork) (_ position.End, resp Response, err error) {
	for resp.Fork = fork; err == nil && resp.Fork != nil; {
		before := end.Before(resp.Fork.Epoch, resp.Fork.End)
		if before.Is(end) {
			return end, resp, errors.New("the leader contradicts itself about its epochs")
		}
		end = before
		resp, err = r.FetchByEpoch(ctx, end, OneBatch)
	}
	return end, resp, err
}

// findStable returns the position of the last stable offset at the point where the log diverged from what was read. The point of divergence
// itself is too high, because a transaction that was open there may have been read as committed and be aborted now, or the reverse.
func (r Reader) findStable(ctx context.Context, from position.End, fork *Fork) (position.End, error) {
	shared, resp, err := r.findShared(ctx, from, fork)
	// The log may also have diverged earlier, at offsets that the caller skipped as deleted. If this leader still has them, check the epoch there.
	for i := len(shared.Runs) - 1; i > 0 && err == nil; i-- {
		if gap := shared.Runs[i]; gap.Epoch < 0 && resp.Start < gap.Start {
			var earlier Response
			before := shared.Rewind(gap.Start)
			if earlier, err = r.FetchByEpoch(ctx, before, OneBatch); err == nil && earlier.Fork != nil {
				return r.findStable(ctx, before, earlier.Fork)
			}
		}
	}
	isOnlyOutcome := fork.Epoch < 0 && from.Epoch >= 0
	switch {
	case err != nil:
		return shared, err
	case shared.Epoch >= 0 && resp.Start >= shared.Offset && !isOnlyOutcome:
		// A leader accepts any epoch for an offset at or below its log start, so nothing proves that any record is unchanged.
		return shared.Rewind(0), nil
	case shared.Epoch < 0: // The fork may lie before the first offset that was read.
		return shared.Rewind(0), nil
	case resp.Start > shared.Offset:
		return shared, nil
	case resp.Stable < shared.Offset && resp.Stable >= resp.HighWatermark:
		return shared, errors.New("the topic has lost records that the table has, and its high watermark is too low to tell which; the partition needs min.insync.replicas")
	}
	end := min(shared.Offset, resp.Stable)
	// Rewind to the beginning if the oldest open transaction may have begun below the log start, and the caller once skipped deleted
	// offsets. TxnSpan and AbortedSpan do not count skipped offsets, so they cannot tell how far back that transaction began.
	if end == 0 || resp.Stable <= resp.Start && resp.Stable < resp.HighWatermark && shared.GapEnd() > 0 {
		return shared.Rewind(0), nil
	}
	end, err = r.findOldestOpen(ctx, from, end, isOnlyOutcome)
	return shared.Rewind(end), err
}

// findOldestOpen returns the first offset of the oldest transaction that may have been open at the offset end. If there is none, it returns end.
// It scans back as far as the longest transaction that the caller has seen (from.TxnSpan, from.AbortedSpan) or that the leader now lists as
// aborted. isOnlyOutcome means that no leader epoch has diverged, as when only a transaction's outcome has changed. from.TxnSpan is then ignored.
func (r Reader) findOldestOpen(ctx context.Context, from position.End, end int64, isOnlyOutcome bool) (int64, error) {
	resp, err := r.FetchAt(ctx, end-1, OneBatch)
	if err == nil && len(resp.Batches) == 0 {
		if resp.Start < end {
			return 0, ErrNoRecords
		}
		resp, err = r.FetchAt(ctx, end, OneBatch) // The log begins at end, and still lists the aborts that are open there.
	}
	if err != nil {
		return 0, err
	}
	removed, span := end, from.AbortedSpan
	if !isOnlyOutcome { // Otherwise findOtherOutcome has already covered the committed transactions.
		span = max(span, from.TxnSpan)
		if removed, err = r.findRemoved(ctx, max(end-from.TxnSpan, 0), end); err != nil {
			return 0, err
		}
		for _, t := range from.Open.Committed { // Their markers are lost too, and TxnSpan omits those from before a gap.
			removed = min(removed, t.First)
		}
	}
	open := map[int64]int64{} // The first offsets, by producer.
	start, err := r.Scan(ctx, max(end-max(span, resp.AbortedSpan), 0), end, func(b client.FetchedBatch, _ int64) error {
		if _, isOpen := open[b.ProducerID()]; b.IsControl() {
			delete(open, b.ProducerID())
		} else if b.IsTransactional() && !isOpen {
			open[b.ProducerID()] = b.BaseOffset()
		}
		return nil
	})
	if oldest := max(end-span, 0); start > oldest { // Retention has deleted batches within the span, so assume the worst.
		end = oldest
	}
	for _, t := range resp.Aborted {
		if t.First < start {
			end = min(end, t.First)
		}
	}
	for _, first := range open {
		end = min(end, first)
	}
	return min(end, removed), err
}

// findRemoved returns the first offset in [from, end) whose batch compaction has removed or emptied, or else end. Such a batch
// may have belonged to a transaction that the caller read as committed, and that was aborted after the log diverged.
func (r Reader) findRemoved(ctx context.Context, from, end int64) (next int64, _ error) {
	next = from
	start, err := r.Scan(ctx, from, end, func(b client.FetchedBatch, first int64) error {
		if next = first; b.BaseOffset() > first || b.RecordCount() == 0 && !b.IsControl() {
			return errStop
		}
		next = b.NextOffset()
		return nil
	})
	return min(max(next, start), end), err
}

// recallOutcomes fills in common.Open, the outcomes of the transactions that are open at that position, because Rewind has
// cleared it. Without them, the caller would not notice if the log lost their markers later.
func (r Reader) recallOutcomes(ctx context.Context, from, common position.End) (position.End, error) {
	if common.Epoch < 0 {
		return common, nil
	}
	resp, err := r.FetchAt(ctx, common.Offset-1, OneBatch)
	switch {
	case err != nil || len(resp.Batches) == 0 && from.TxnSpan == 0:
	case resp.Start >= common.Offset: // A transaction may be open there, and nothing could show a change of its outcome.
		return common.Rewind(0), nil
	case len(resp.Batches) == 0:
		err = ErrNoRecords
	default:
		known := position.Open{Since: min(from.Open.Since, common.Offset)}
		for _, t := range from.Open.Committed {
			if t.First < common.Offset {
				known.Committed = append(known.Committed, t)
			}
		}
		common.Open = resp.Advance(known, common.Offset-1, common.Offset, r.Epoch)
	}
	return common, err
}
