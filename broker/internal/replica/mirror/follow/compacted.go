package follow

import "github.com/moldau-broker/moldau/internal/tagged/mirrorstate"

// A compactedRange records that this leader has skipped records that the source had compacted away. The newer records with the same keys
// lie below end. If the source loses those before they are copied, and elects an uncompacted replica, it has the old values again.
// Comparing the last batch would not show that.
type compactedRange struct {
	end   int64
	epoch int32 // A leader epoch in which the source had all records below end, or -1.
}

var replacementsLost = stop{mirrorstate.Stale, "the source has lost records that were not copied yet, " +
	"so it may again have older values or tombstones that compaction has kept from the mirror"}

// NeedsEndConfirmed reports whether the caller must send ListOffsets to confirm the source's high watermark (Response.IsEndUnconfirmed).
// It is true during any wait of the partition, so that the answer is already there when the mirror coordinator's history arrives.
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
	p.lacksReplacements, p.pending, p.confirmed = true, mark{}, mark{} // Withdraw the confirmations, so that no round ends on this log.
}

// checkCompactedRange reports whether the source still has the newer records for which it compacted away those that this leader
// skipped. It runs after the last batch is compared, so that a diverged log is reported first.
func (p *Partition) checkCompactedRange(log Log) (bool, Effects) {
	if p.lacksReplacements {
		return false, p.stopWith(replacementsLost)
	}
	if _, isDue := p.EpochToCheck(log); isDue {
		return false, p.wait("the source's new leader must confirm that it has lost no records")
	}
	return true, Effects{}
}
