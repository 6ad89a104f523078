package follow

import "github.com/moldau-broker/moldau/internal/tagged/mirrorstate"

// A thinning says that this leader has passed gaps. The records that replace the removed ones lie below end. If the source
// loses them before they are copied, a replica that has not compacted brings older values back, and the anchor still agrees.
type thinning struct {
	end   int64
	epoch int32 // The source's leader of this epoch had all records below end. It is -1 if the source does not tell.
}

var replacementsLost = stop{mirrorstate.Stale, "the source has lost records that were not copied yet, " +
	"so it may again have older values or tombstones that compaction has kept from the mirror"}

// NeedsEndConfirmed reports whether the caller must try to end Response.IsEndUnconfirmed. Each wait counts, because the first
// gap under a leader waits for the history anyway, and so costs no further fetch.
func (p *Partition) NeedsEndConfirmed() bool {
	return p.isEndUnconfirmed && (p.needsHistory || p.stop.reason == mirrorstate.Waiting)
}

// EpochToCheck returns an epoch whose end the source's leader must tell to OnEpochEnd before the partition goes on.
// The high watermark cannot show a loss, because it may be lower for a moment, and the log may have grown again.
func (p *Partition) EpochToCheck(log Log) (epoch int32, isDue bool) {
	t := p.thinning
	return t.epoch, !log.isEmpty() && log.End < t.end && 0 <= t.epoch && t.epoch < p.leaderEpoch
}

// OnEpochEnd takes the first offset after that epoch, or -1 if the source never tells it.
func (p *Partition) OnEpochEnd(end int64) {
	if p.thinning.epoch = p.leaderEpoch; 0 <= end && end < p.thinning.end {
		p.loseReplacements()
	}
}

func (p *Partition) loseReplacements() {
	p.beginAnchor()
	p.lacksReplacements, p.pending, p.confirmed = true, mark{}, mark{} // A round must not count on this log.
}

// checkThinning follows the anchor, because it matters more that a partition has diverged.
func (p *Partition) checkThinning(log Log) (bool, Effects) {
	if p.lacksReplacements {
		return false, p.stopWith(replacementsLost)
	}
	if _, isDue := p.EpochToCheck(log); isDue {
		return false, p.wait("the source's new leader must confirm that it has lost no records")
	}
	return true, Effects{}
}
