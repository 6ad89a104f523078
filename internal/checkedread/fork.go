package checkedread

import (
	"context"
	"errors"
	"slices"

	"github.com/moldau-broker/moldau/internal/checkedread/position"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// Fork means that a log has diverged from what was read from it: it has lost or replaced records, as after an unclean election.
type Fork struct {
	// Epoch is the log's newest leader epoch that is not above the requested one, and End is the end offset of that epoch. If Epoch
	// is -1, the log differs from what was read at the offset End, or already before it.
	Epoch int32
	End   int64
	// IsRevival means that the records that were read are unchanged, but the log has lost later records. The older records with the
	// same keys, which compaction had removed from the offset End on, may then be current again, and the caller has never read them.
	IsRevival bool

	// isExact means that the log is known to agree with what was read up to End.
	isExact bool
	// truncations has all truncations of the partition, also those from before the read.
	truncations metadata.Truncations
}

// FindTruncated returns the fork if the leader reports a truncation that has removed batches below the position from.
// Otherwise it returns r.Fork, the result of the leader's epoch check. It sends no request.
func (r *Response) FindTruncated(from position.End) *Fork {
	t, fork := r.Truncations.Since(from.NewestEpoch()), r.Fork
	if t == nil {
		return fork
	}
	// In this case only the leader's epoch check shows the loss (see Truncation.Removes), but it checks nothing below its log start.
	if r.Start >= from.Offset && 0 <= from.Epoch && from.Epoch < t.LastEpoch && t.LastEpoch < from.NewestEpoch() {
		t = r.Truncations.Since(from.Epoch)
	}
	if kept := from.Truncate(*t); kept.Offset < from.Offset {
		// If both logs have the last epoch up to that offset, one leader wrote both, so they agree below it too. Judge by the
		// single truncation that has cut there, because t may combine the epoch of one with the end of another.
		isExact := slices.ContainsFunc(r.Truncations, func(one metadata.Truncation) bool {
			isCut := one.Epoch > from.NewestEpoch() && from.Truncate(one).Offset == kept.Offset
			return isCut && (kept.Epoch == one.LastEpoch || kept.Offset == one.End && (kept.Epoch < 0 || one.LastEpoch < 0))
		})
		fork = &Fork{Epoch: -1, End: kept.Offset, isExact: isExact}
	}
	if fork != nil {
		fork.truncations = r.Truncations
	}
	return fork
}

// provesEpochs reports whether the leader's truncations prove that it descends from the log that the caller has read. A leader
// epoch that such a log does not know is then no sign of a loss. A replica forgets an epoch if compaction has removed all
// batches of that epoch, and the replica then rebuilds its epochs from the batches, as after a restore from a backup.
func (r *Response) provesEpochs(from position.End) bool {
	t := r.Truncations.Since(from.NewestEpoch())
	return !r.IsForeign && (t == nil || t.LastEpoch >= from.NewestEpoch())
}

// Check looks for losses at or after the position from that change what was read before it, and returns nil if it finds none.
// resp is the response to a fetch from there, for which [Response.FindTruncated] has returned nil. Check may set resp.LacksEpochEnd.
func (r Reader) Check(ctx context.Context, from position.End, resp *Response) (*Fork, error) {
	revived, err := r.findRevived(ctx, from, resp)
	if err != nil {
		return nil, err
	}
	first, err := r.findOtherOutcome(ctx, from, resp)
	if err != nil || min(first, revived) == from.Offset {
		return nil, err
	}
	fork := &Fork{Epoch: -1, End: min(first, revived), IsRevival: revived <= first, isExact: true}
	if revived < from.Offset { // A transaction that has lost its marker may still be open, and so lack an outcome to compare.
		fork.truncations = resp.Truncations
	}
	return fork, nil
}

// findRevived checks the ranges in from.Compacted, in which compaction had removed records before the caller read them. If the log has since
// lost the newer record with the same key, such a record may be current again. findRevived returns the first affected offset, or from.Offset.
func (r Reader) findRevived(ctx context.Context, from position.End, resp *Response) (int64, error) {
	t := resp.Truncations.Since(from.NewestEpoch())
	for _, c := range from.Compacted {
		if r.IsMirror || resp.IsUnchecked || !c.NeedsCheck(from.Offset, r.Epoch) {
			continue
		}
		if t != nil && t.Removes(c.Epoch, c.HighWatermark) {
			return c.First, nil
		}
		// Also compare the end of that epoch, because a restore from a backup records no truncation.
		switch epoch, end, err := r.Log.EpochEnd(ctx, r.Partition, c.Epoch); {
		case err != nil:
			return from.Offset, err
		case end < 0:
			resp.LacksEpochEnd = true
		case end < c.HighWatermark || epoch != c.Epoch && !resp.provesEpochs(from):
			return c.First, nil
		}
	}
	return from.Offset, nil
}

// findLostMarker returns the first offset of the oldest transaction below the position from that may have lost its marker, or from.Offset.
func (r Reader) findLostMarker(ctx context.Context, from position.End, resp *Response) (int64, error) {
	switch t, seen := resp.Truncations.Since(from.NewestEpoch()), from.Open.Seen; {
	case r.IsMirror: // A mirror copies the same markers again.
	case t != nil:
		return min(t.FirstOpen, from.Offset), nil
	case resp.IsForeign && !resp.IsUnchecked && seen.HighWatermark > from.Offset && seen.Epoch != r.Epoch:
		// The markers lay below the high watermark of that time. So ask whether the log still has all offsets below it.
		if _, end, err := r.Log.EpochEnd(ctx, r.Partition, seen.Epoch); err != nil || 0 <= end && end < seen.HighWatermark {
			return position.FirstOf(from.Open.All(), from.Offset), err
		}
	}
	return from.Offset, nil
}

// findOtherOutcome returns the first offset of the oldest transaction that was read as committed and is aborted now, or the reverse.
// If the log has lost a marker, a transaction also counts if the log no longer shows its outcome. Without any, it returns from.Offset.
func (r Reader) findOtherOutcome(ctx context.Context, from position.End, resp *Response) (int64, error) {
	lost, err := r.findLostMarker(ctx, from, resp)
	hasLost := lost < from.Offset
	var aborted, unknown []position.Txn
	switch {
	case err != nil:
		return from.Offset, err
	case len(resp.Batches) > 0:
		aborted, unknown = from.Open.Compare(from.Offset, resp.Aborted)
	case max(resp.Start, resp.Stable) < from.Offset, resp.Start == from.Offset && resp.Stable < resp.HighWatermark:
		return from.Offset, nil // A transaction is open again. The caller gets no batch until it ends, and the next fetch checks it.
	}
	if hasLost {
		unknown = from.Open.All()
	}
	first := position.FirstOf(aborted, from.Offset)
	now, err := r.readOutcomes(ctx, position.FirstOf(unknown, lost), from.Offset)
	for _, t := range unknown {
		if o, isShown := now[t.Producer]; isShown && o.isAborted != slices.Contains(from.Open.Aborted, t) || !isShown && hasLost {
			first = min(first, t.First)
		}
		delete(now, t.Producer)
	}
	for _, o := range now { // The position does not list these. They were committed, unless they began before Open.Since.
		if hasLost && (o.isAborted || o.first < from.Open.Since) {
			first = min(first, o.first)
		}
	}
	return first, err
}

// outcome is the first offset of a transaction, and how the transaction has ended.
type outcome struct {
	first     int64
	isAborted bool
}

// readOutcomes returns the transactions that have records in the offsets [from, end) and their marker at or after end, by producer id.
func (r Reader) readOutcomes(ctx context.Context, from, end int64) (map[int64]outcome, error) {
	open := map[int64]outcome{}
	_, err := r.Scan(ctx, from, end, func(b client.FetchedBatch, _ int64) error {
		if _, isOpen := open[b.ProducerID()]; b.IsControl() {
			delete(open, b.ProducerID())
		} else if !isOpen && b.IsTransactional() && b.RecordCount() > 0 {
			open[b.ProducerID()] = outcome{b.BaseOffset(), b.IsAborted}
		}
		return nil
	})
	return open, err
}

// FindCommon returns the position from which the caller can read again after the log has lost or replaced records. from and fork are the position
// and the result of the fetch that showed the loss. Below the returned position, the caller has read exactly the log's committed records.
func (r Reader) FindCommon(ctx context.Context, from position.End, fork *Fork) (position.End, error) {
	shared, resp, err := r.findShared(ctx, from, fork)
	end := shared.Offset
	switch {
	case !fork.isExact && resp.Start >= end: // A leader accepts any epoch at or below its log start, so nothing is proven.
		end = 0
	case !fork.isExact && fork.truncations.Since(from.NewestEpoch()) == nil: // Any open transaction may have lost its marker.
		end = position.FirstOf(slices.Concat(resp.Aborted, from.Open.All()), min(end, resp.Stable))
	}
	// Go back to the oldest transaction that has lost its marker, because it may have the other outcome now. Earlier truncations
	// count too: a replica from before one of them may lead again, with the markers that were lost then.
	read := shared.Before(-1, shared.Offset).Offset // A marker may lie among offsets that the caller has skipped.
	for _, t := range fork.truncations {
		if t.FirstOpen < min(shared.Offset, t.End) && read <= t.End {
			end = min(end, t.FirstOpen)
		}
	}
	return shared.Rewind(end).BeforeRevived(), err
}

// findShared returns the newest position at which the log has the batches that were read up to the position from. Unless the fork is exact,
// it steps back until the leader accepts a position's leader epoch, as a follower does (KIP-279), and also returns the leader's last response.
func (r Reader) findShared(ctx context.Context, from position.End, fork *Fork) (_ position.End, resp Response, err error) {
	if fork.isExact {
		return from.Rewind(fork.End), resp, nil
	}
	for resp.Fork = fork; err == nil && resp.Fork != nil; {
		before := from.Before(resp.Fork.Epoch, resp.Fork.End)
		if before.Epoch < 0 { // The fork may lie before the first offset that was read.
			before = before.Rewind(0)
		}
		if before.Offset == from.Offset {
			return from, resp, errors.New("the leader contradicts itself about its epochs")
		}
		from = before
		resp, err = r.FetchByEpoch(ctx, from, OneBatch)
	}
	return from, resp, err
}

// isCopiedAgain reports whether a fork is harmless, because a mirror has lost batches and has copied the same ones again. It
// compares the log's batches with the checksums in from.Sums.
func (r Reader) isCopiedAgain(ctx context.Context, from position.End, fork *Fork) (bool, error) {
	last, err := r.FetchAt(ctx, from.Offset-1, OneBatch)
	switch {
	case err != nil:
		return false, err
	case last.HoldsBack(from.Offset - 1):
		return false, ErrNoRecords
	case len(last.Batches) == 0 && last.Start < from.Offset && r.IsMirror:
		return false, errors.New("the mirror has lost records that the table has, and has not copied them again; see: moldau mirror status")
	case len(last.Batches) == 0:
		return false, nil
	}
	shared, _, err := r.findShared(ctx, from, fork)
	behind := slices.IndexFunc(from.Sums, func(s position.Sum) bool { return s.Offset > shared.Offset })
	if err != nil || behind < 1 {
		return false, err
	}
	sum := from.Sums[behind-1]
	_, err = r.Scan(ctx, sum.Offset, from.Offset, func(b client.FetchedBatch, _ int64) error {
		sum = sum.Add(b, from.Offset)
		return nil
	})
	return err == nil && sum == from.Sums[len(from.Sums)-1], err
}
