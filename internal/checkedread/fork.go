package checkedread

import (
	"context"
	"errors"
	"slices"

	"github.com/moldau-broker/moldau/internal/checkedread/position"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// This file detects forks: cases in which a log has lost or replaced records that were read. The leader's own check compares
// only leader epochs, so it misses some forks and reports some false ones. findFork finds the missed forks.
// fetchOverEmptyEpochs and fetchOverCopy dismiss the false ones, in which no record differs.

// findFork looks for lost or replaced records that the leader's epoch check misses, and returns nil if it finds none. from is the
// position up to which the caller has read. resp is the response to a fetch from there, and must have passed the leader's check.
func (r Reader) findFork(ctx context.Context, from position.End, resp *Response, maxBytes int32) (*Fork, error) {
	if from.FollowsGap && resp.Start < from.Offset { // The log has offsets again that it had deleted, maybe with other records.
		return &Fork{Epoch: -1, End: from.Offset - 1}, nil
	}
	switch isOther, err := r.hasOtherFormat(ctx, from, resp, maxBytes); {
	case err != nil:
		return nil, err
	case isOther: // Old messages have no epochs, so nothing tells up to where they agree.
		return &Fork{Epoch: -1}, nil
	}
	// Check from.Compacted even if retention has deleted the log beyond from.Offset. The caller then jumps to the log start, and
	// its new position may no longer allow this check.
	revived, err := r.findRevived(ctx, from, resp)
	first := revived
	if err == nil && from.Epoch >= 0 && len(resp.Batches) > 0 {
		first, err = r.findOtherOutcome(ctx, from, resp)
	}
	if err != nil || min(first, revived) == from.Offset {
		return nil, err
	}
	return &Fork{Epoch: -1, End: min(first, revived), IsRevival: revived < from.Offset && revived <= first}, nil
}

// hasOtherFormat reports whether the batch before end.Offset has a leader epoch now and had none when it was read, or the reverse.
// Either means that the batch was replaced. The leader notices neither, because the message formats v0 and v1 have no leader epoch.
func (r Reader) hasOtherFormat(ctx context.Context, end position.End, resp *Response, maxBytes int32) (bool, error) {
	hadNone := end.Epoch < 0 && end.OldEnd == end.Offset
	switch {
	case resp.Start >= end.Offset, end.Epoch < 0 && !hadNone:
		return false, nil
	case len(resp.Batches) > 0 && resp.Batches[0].LeaderEpoch() == end.Epoch:
		return false, nil
	case end.OldEnd <= resp.Start && (len(resp.Batches) == 0 || resp.Batches[0].LeaderEpoch() >= 0): // There is no sign of old messages.
		return false, nil
	}
	last, err := r.FetchAt(ctx, end.Offset-1, min(maxBytes, OneBatch))
	if len(last.Batches) == 0 {
		if err == nil && maxBytes > Peek && len(resp.Batches) > 0 && last.Start < end.Offset {
			err = ErrNoRecords
		}
		return false, err
	}
	b := last.Batches[0] // A filler replaces batches of any format.
	return b.BaseOffset() < end.Offset && !b.IsFiller() && b.LeaderEpoch() < 0 != hadNone, err
}

// HasOtherBatch reports whether the log has replaced the batch that holds the offset end.Offset-1. read identifies the batch
// that the caller saw there earlier, and r is a new response for that offset. The leader's epoch check misses such a change if
// an epoch was used twice, as after a disk was restored from a snapshot. readsOn means that the caller will fetch from end next.
// A batch with a newer epoch is then not reported, because the leader's check of that fetch locates the divergence more exactly.
func (r *Response) HasOtherBatch(end position.End, read position.BatchID, readsOn bool) bool {
	found, epoch := position.BatchBefore(end.Offset, r.Batches), r.EpochBefore(end.Offset)
	switch {
	case read.IsOld || found.IsOld:
		return read.Contradicts(found)
	case epoch < 0:
		return false
	case epoch == end.Epoch:
		return read.Contradicts(found)
	case epoch < end.Epoch: // If compaction had removed the batch, the stored epoch is that of a later batch.
		return read != position.BatchID{}
	}
	return !readsOn && r.Batches[0].BaseOffset() < end.Offset // Otherwise compaction has removed the batch since.
}

// findRevived checks the ranges in end.Compacted, in which compaction had removed records before the caller read them. If the log has since
// lost the newer record with the same key, such a record may be current again. findRevived returns the first affected offset, or end.Offset.
func (r Reader) findRevived(ctx context.Context, end position.End, resp *Response) (int64, error) {
	for _, t := range end.Compacted {
		if r.IsMirror || resp.IsUnchecked || !t.NeedsCheck(end.Offset, r.Epoch) {
			continue
		}
		switch epoch, epochEnd, err := r.Log.EpochEnd(ctx, r.Partition, t.Epoch); {
		case err != nil:
			return end.Offset, err
		case epochEnd < 0:
			resp.LacksEpochEnd = true
		case epochEnd < t.HighWatermark, epoch != t.Epoch && r.mayBeOverruled(t.Epoch): // See fetchOverEmptyEpochs.
			return t.First, nil
		}
	}
	return end.Offset, nil
}

// findOtherOutcome returns the first offset of the oldest transaction that was read as committed and is aborted now, or the
// reverse. If there is none, it returns end.Offset. resp must have a batch.
//
// It adds to resp.Aborted the aborted transactions that the leader no longer lists, so that the caller's next position still has them.
func (r Reader) findOtherOutcome(ctx context.Context, end position.End, resp *Response) (first int64, _ error) {
	first, err := r.findUnlistedAbort(ctx, end, resp)
	if err != nil {
		return first, err
	}
	aborted, unlisted := end.Open.Compare(end.Offset, resp.Aborted)
	for _, t := range aborted {
		first = min(first, t.First)
	}
	if unverified, from := end.Open.Unverified(end.Offset, resp.Aborted); len(unverified) > 0 {
		_, err := r.Scan(ctx, from, end.Offset, func(b client.FetchedBatch, _ int64) error {
			if t, ok := position.Owner(unverified, b); ok && b.IsAborted {
				first = min(first, max(t.First, from))
			}
			return nil
		})
		if err != nil {
			return first, err
		}
	}
	if len(unlisted) == 0 {
		return first, nil
	}
	missing, err := r.scan(ctx, Request{Offset: unlisted[0].First}, end.Offset, func(b client.FetchedBatch, _ int64) error {
		if t, ok := position.Owner(unlisted, b); ok && !b.IsAborted {
			first = min(first, t.First)
		}
		return nil
	})
	for _, t := range unlisted {
		if t.First >= max(missing.start, missing.lostEnd) {
			break
		}
		// The transaction's records are deleted or lost, and a replica whose log began after them does not list the abort. So only the
		// transaction's marker shows whether it is still aborted.
		isCommitted, isLost := position.Follow(t, end.Offset, resp.Batches)
		if isCommitted {
			first = min(first, t.First)
		}
		if !isLost {
			resp.Aborted = append(resp.Aborted, t)
		}
	}
	return first, err
}

// findUnlistedAbort returns the first offset of the oldest transaction that was read as committed but has an abort marker now, or end.Offset.
// It scans for the markers, because a leader does not list an abort whose records were compacted away or lie before the start of its replica.
func (r Reader) findUnlistedAbort(ctx context.Context, end position.End, resp *Response) (first int64, _ error) {
	first, seen, search := end.Offset, end.Open.Seen, end.Open.NewSearch()
	if len(search) == 0 || resp.IsUnchecked || r.Epoch >= 0 && resp.newestEpoch(r.Epoch) <= seen.Epoch {
		return first, nil
	}
	// Scan only if the log may have lost offsets, because otherwise the transactions are still committed. A needless scan could even be wrong:
	// if compaction has removed a commit marker, the scan would take the abort marker of the producer's next transaction for this one's.
	if epoch, epochEnd, err := r.Log.EpochEnd(ctx, r.Partition, seen.Epoch); err != nil || seen.IsKept(epoch, epochEnd) {
		return first, err
	}
	// Read uncommitted, because the marker may lie beyond the last stable offset if another transaction is open.
	_, err := r.scan(ctx, Request{Offset: end.Offset, IsUncommitted: true}, resp.HighWatermark, func(b client.FetchedBatch, _ int64) error {
		if offset, isAborted := search.Step(b); isAborted {
			first = min(first, offset)
		}
		if len(search) == 0 {
			return errStop
		}
		return nil
	})
	return first, err
}

// mayBeOverruled reports whether an unclean election after the given leader epoch may have chosen a replica that lacks that epoch's records.
func (r Reader) mayBeOverruled(epoch int32) bool {
	since := r.UncleanEpoch - max(epoch, 0)
	// A restore from a backup counts as an unclean election, and raises the leader epoch by RestoreEpochGap. Ignore it, because it
	// resets all replicas and the Iceberg tables to the same state.
	return r.IsUnclean || 0 < since && since < metadata.RestoreEpochGap
}

// fetchOverEmptyEpochs is like FetchByEpoch, but ignores a divergence that the leader reports only because compaction has removed all batches
// of from.Epoch. A replica forgets such a leader epoch if it rebuilds its epoch cache from the batches, as after a restore from a backup.
//
// After an unclean election, a replica that really has other records looks the same once it has compacted them. So the
// divergence is still reported if such an election may have happened.
func (r Reader) fetchOverEmptyEpochs(ctx context.Context, from position.End, maxBytes int32) (Response, error) {
	resp, err := r.FetchByEpoch(ctx, from, maxBytes)
	if err != nil || resp.Fork == nil || resp.Fork.End < from.Offset || r.mayBeOverruled(from.Epoch) {
		return resp, err
	}
	shared, next, err := r.findShared(ctx, from, resp.Fork)
	if err == nil && next.Start > shared.Offset && next.Start < from.Offset {
		shared.Offset = next.Start
		next, err = r.FetchAt(ctx, shared.Offset, OneBatch)
	}
	switch {
	case err != nil:
		return Response{}, err
	case next.Start > shared.Offset || next.Stable < from.Offset:
		return resp, nil
	case len(next.Batches) > 0 && (next.Batches[0].BaseOffset() < from.Offset || next.Batches[0].LeaderEpoch() < from.Epoch):
		return resp, nil // No history can have both this batch and the last one that was read.
	}
	return next, nil // If next has no batch, the position does not move, and the next fetch repeats this check.
}

// fetchOverCopy checks whether a divergence is harmless. forked is the response in which the leader has rejected from.Epoch. That
// also happens if a mirrored partition has lost records and copied the same batches again, in a new leader epoch. So if the log's
// batches match the checksums in from.Sums, fetchOverCopy repeats the fetch with the new epoch. Otherwise it returns forked.
func (r Reader) fetchOverCopy(ctx context.Context, from position.End, forked Response, maxBytes int32) (Response, error) {
	last, err := r.FetchAt(ctx, from.Offset-1, OneBatch)
	switch {
	case err != nil:
		return Response{}, err
	case last.HoldsBack(from.Offset - 1):
		return Response{}, ErrNoRecords
	case len(last.Batches) == 0 && last.Start < from.Offset && r.IsMirror:
		return Response{}, errors.New("the mirror has lost records that the table has, and has not copied them again; see: moldau mirror status")
	case len(last.Batches) == 0:
		return forked, nil
	}
	shared, _, err := r.findShared(ctx, from, forked.Fork)
	behind := slices.IndexFunc(from.Sums, func(s position.Sum) bool { return s.Offset > shared.Offset })
	if err != nil || behind < 1 {
		return forked, err
	}
	sum := from.Sums[behind-1]
	_, err = r.Scan(ctx, sum.Offset, from.Offset, func(b client.FetchedBatch, _ int64) error {
		sum = sum.Add(b, from.Offset)
		return nil
	})
	if err != nil || sum != from.Sums[len(from.Sums)-1] {
		return forked, err
	}
	from.Epoch = last.Batches[0].LeaderEpoch()
	return r.FetchByEpoch(ctx, from, maxBytes)
}
