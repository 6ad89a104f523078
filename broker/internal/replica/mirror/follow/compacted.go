package follow

import "github.com/moldau-broker/moldau/internal/tagged/mirrorstate"

// A compactedRange records that this leader has skipped old values that the source had compacted away. The newer records with the same
// keys lie below end. If the source elects a replica that lacks those newer records and is not compacted yet, the old values count
// again, but the mirror lacks them. Comparing the last batch of both logs would not show that.
type compactedRange struct {
	end   int64
	epoch int32 // A leader epoch in which the source had all records below end, or -1.
}

var replacementsLost = stop{mirrorstate.Stale, "the source has lost records that were not copied yet, " +
	"so it may again have older values or tombstones that compaction has kept from the mirror"}

// NeedsEndConfirmed reports whether the caller must send ListOffsets to confirm the source's high watermark (Response.IsEndUnconfirmed). A
// partition needs that to skip compacted offsets. It asks during any wait, such as for the mirror coordinator, so that it does not wait twice.
func (p *Partition) NeedsEndConfirmed() bool {
	return p.isEndUnconfirmed && (p.needsHistory || p.stop.reason == mirrorstate.Waiting)
}

// EpochToCheck returns a past leader epoch of the source. If isDue, the caller must ask the source where that epoch ends, and call
// OnEpochEnd. That offset shows whether an election has lost records; the high watermark does not, because the log may have grown again.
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
	p.lacksReplacements, p.pending, p.confirmed = true, mark{}, mark{} // Forget the successful fetches, so that the coordinator copies no group offsets that rely on this log.
}

// checkCompactedRange reports whether copying may resume after this leader has skipped compacted records. The source must still have
// the newer records with the same keys. Call it after comparing the last batch, so that a diverged log is reported first.
func (p *Partition) checkCompactedRange(log Log) (bool, Effects) {
	if p.lacksReplacements {
		return false, p.stopWith(replacementsLost)
	}
	if _, isDue := p.EpochToCheck(log); isDue {
		return false, p.wait("the source's new leader must confirm that it has lost no records")
	}
	return true, Effects{}
}
