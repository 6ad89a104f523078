package reads

import (
	"errors"
	"slices"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/repair"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/compact"
)

// This file has what only the reads of other replicas need.

// divergenceInGap returns where a follower must truncate its log because a gap hides the end of its leader epoch, or nil.
// state/epochgap.go has the reasons. byEpochs is the result of state.CheckLogDivergence, which it may lower.
func divergenceInGap(p *replica.Partition, q *Request, byEpochs *state.EpochEndOffset) (*state.EpochEndOffset, error) {
	f, v := q.Follower, p.LeaderAndISR()
	if f == nil || f.Again || slices.Contains(v.ISR, f.ID) {
		return byEpochs, nil
	}
	epoch, end := p.Log().EndOffsetForEpoch(q.LastFetchedEpoch)
	if end >= v.EpochStart { // The leader knows where its own epoch has begun.
		return byEpochs, nil
	}
	trusted, all := p.TrustedEnd(f.ID, f.BrokerEpoch, epoch, f.HighWatermark)
	if all {
		return byEpochs, nil
	}
	followerEnd := min(q.Offset, end)
	proven, err := endOfBatches(p, max(trusted, p.Log().LocalStartOffset()), end)
	if err != nil || proven >= followerEnd {
		return byEpochs, err
	}
	return &state.EpochEndOffset{Epoch: epoch, End: proven}, nil
}

// endOfBatches returns the offset after the last batch in [from, to), or "from" if there is none.
func endOfBatches(p *replica.Partition, from, to int64) (int64, error) {
	for probe := to - 1; from < to; probe = from + (to-from)/2 {
		found := false
		for b, err := range p.Log().Batches(probe, to) {
			if err != nil {
				return 0, err
			}
			if found = b.BaseOffset() < to; found {
				from = b.NextOffset()
			}
			break
		}
		if !found {
			to = probe
		}
	}
	return from, nil
}

// checkEpochsAreKnown returns a *logstore.CorruptRangeError if only a corrupt batch could tell whether a follower's log has diverged.
// repair/epochs.go has the reasons. byEpochs is the result of state.CheckLogDivergence.
func checkEpochsAreKnown(p *replica.Partition, lastEpoch int32, offset int64, byEpochs *state.EpochEndOffset) error {
	// A second crash makes the log forget a corrupt range, but not the epochs that it has guessed for it.
	if byEpochs != nil {
		// The read also records any corrupt range. With a wrong list, the follower would truncate committed records.
		if isCorrected, err := p.Log().CorrectEpochsAt(byEpochs.End); err != nil {
			return err
		} else if isCorrected {
			return &logstore.CorruptRangeError{Dir: p.Log().Dir(), From: byEpochs.End, To: byEpochs.End + 1} // The follower asks again.
		}
	} else if !p.Condition().IsCorrupt {
		return nil
	}
	var ranges []repair.Range
	for _, h := range p.Log().CorruptRanges() {
		ranges = append(ranges, repair.Range{From: h.From, To: h.To})
	}
	for i, h := range ranges {
		if offset <= h.From {
			break
		}
		if repair.MayHideEndOfEpoch(p.Log(), ranges[i:], p.Log().EndOffset(), lastEpoch) {
			return &logstore.CorruptRangeError{Dir: p.Log().Dir(), From: h.From, To: h.To}
		}
	}
	return nil
}

// horizonAfterRead returns Result.Horizon for a read at an offset. before is the log's horizon from before the read.
func horizonAfterRead(p *replica.Partition, offset int64, before compact.Horizon) compact.Horizon {
	h := p.Log().Horizon()
	if start, local := p.Log().StartOffsets(); start < local { // All replicas share the records in the bucket.
		offset = min(offset, start)
	}
	if offset >= h.Values {
		return compact.Horizon{}
	}
	if h.Removals != before.Removals {
		h.Removals = compact.RemovalInProgress
	}
	return h
}

// readForRepair serves the repair of another replica. It also works in a follower and beside a corrupt range, and reads
// up to the log end, because the high watermark stands still while too few replicas are in sync.
func readForRepair(p *replica.Partition, q Request) (Result, error) {
	if err := p.Err(); err != nil {
		return Result{}, err
	}
	log := p.Log().View()
	defer log.Release()
	r := Result{HighWatermark: p.Log().HighWatermark(), Stable: LastStableOffset(p), LogStart: p.Log().StartOffset(), End: p.Log().EndOffset()}
	done := p.Log().CertainlyCompactedOffset() // Before the read, so that it holds for the batches.
	span, err := log.Read(logstore.ReadRequest{From: q.Offset, UpTo: logstore.ToEnd, MaxBytes: q.MaxBytes, MinOne: q.MinOne})
	if err == nil {
		if err = span.Load(); err != nil {
			span.Release()
		}
	}
	if h := p.Log().Horizon(); !p.Condition().IsUnverified {
		r.Source = &repair.SourceState{Values: h.Values, Deletions: h.Deletions, Done: done, Resume: p.Log().LocalStartOffset()}
		if corrupt, ok := errors.AsType[*logstore.CorruptRangeError](err); ok {
			r.Source.Resume = corrupt.To
		}
	}
	if err != nil {
		return Result{Source: r.Source}, p.HandleLogError(err)
	}
	r.Span = span
	return r, nil
}
