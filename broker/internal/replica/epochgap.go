package replica

import (
	"slices"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
)

// divergenceInGap returns where a follower must cut its log because a gap hides the end of its leader epoch, or nil.
// state/epochgap.go has the reasons. byEpochs is the result of state.CheckLogDivergence, which it may lower.
func (p *Partition) divergenceInGap(q *ReadRequest, byEpochs *state.EpochEndOffset) (*state.EpochEndOffset, error) {
	f, v := q.Follower, p.view.Load()
	if f == nil || f.Again || slices.Contains(v.ISR, f.ID) {
		return byEpochs, nil
	}
	epoch, end := p.log.EndOffsetForEpoch(q.LastFetchedEpoch)
	if end >= v.EpochStart { // The leader knows where its own epoch has begun.
		return byEpochs, nil
	}
	p.owner.Lock()
	trusted, all := p.owner.state.TrustedEnd(f.ID, f.BrokerEpoch, epoch, f.HighWatermark)
	p.owner.Unlock()
	if all {
		return byEpochs, nil
	}
	followerEnd := min(q.Offset, end)
	proven, err := p.endOfBatches(max(trusted, p.log.LocalStartOffset()), end)
	if err != nil || proven >= followerEnd {
		return byEpochs, err
	}
	return &state.EpochEndOffset{Epoch: epoch, End: proven}, nil
}

// endOfBatches returns the offset after the last batch in [from, to), or "from" if there is none.
func (p *Partition) endOfBatches(from, to int64) (int64, error) {
	for probe := to - 1; from < to; probe = from + (to-from)/2 {
		found := false
		for b, err := range p.log.Batches(probe, to) {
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
