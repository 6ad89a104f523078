package follow

import "github.com/moldau-broker/moldau/internal/tagged/mirrorstate"

// A compactedRange records that this leader has passed gaps, and that the newer records which caused them lie below end. If the
// source loses those before they are copied, an uncompacted replica brings the old values back, and the anchor would not notice.
type compactedRange struct {
	end   int64
	epoch int32 // A leader epoch in which the source had all records below end, or -1.
}

var replacementsLost = stop{mirrorstate.Stale, "the source has lost records that were not copied yet, " +
	"so it may again have older values or tombstones that compaction has kept from the mirror"}

// NeedsEndConfirmed reports whether the caller must send ListOffsets to clear Response.IsEndUnconfirmed. It is true during any wait,
// so that the answer is there when the history arrives.
func (p *Partition) NeedsEndConfirmed() bool {
	return p.isEndUnconfirmed && (p.needsHistory || p.stop.reason == mirrorstate.Waiting)
}

// EpochToCheck returns a past leader epoch whose end offset the caller must ask the source for, and pass to OnEpochEnd. That offset
// shows whether an election has lost records; the high watermark does not, because the log may have grown again.
func (p *Partition) EpochToCheck(log Log) (epoch int32, isDue bool) {
	t := p.compactedRange
	return t.epoch, !log.isEmpty() && log.End < t.end && 0 <= t.epoch && t.epoch < p.leaderEpoch
}

// OnEpochEnd processes the end offset of the epoch from EpochToCheck, or -1 if the source cannot report it.
func (p *Partition) OnEpochEnd(end int64) {
	if p.compactedRange.epoch = p.leaderEpoch; 0 <= end && end < p.compactedRange.end {
		p.loseReplacements()
	}
}

func (p *Partition) loseReplacements() {
	p.beginAnchor()
	p.lacksReplacements, p.pending, p.confirmed = true, mark{}, mark{} // Withdraw the confirmations, so that no round ends on this log.
}

// checkCompactedRange reports whether the source still has the records that replaced those in the gaps. It runs after the anchor, so
// that a divergence is reported first.
func (p *Partition) checkCompactedRange(log Log) (bool, Effects) {
	if p.lacksReplacements {
		return false, p.stopWith(replacementsLost)
	}
	if _, isDue := p.EpochToCheck(log); isDue {
		return false, p.wait("the source's new leader must confirm that it has lost no records")
	}
	return true, Effects{}
}
