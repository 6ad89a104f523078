package follow

import "github.com/moldau-broker/moldau/internal/tagged/mirrorstate"

// A compactedRange records that the mirror has skipped offsets that the source had compacted away. That is safe only as long as the
// source has the newer records that replaced them, which all lie below end.
//
// For example, a key has values at the offsets 10 and 50, and the source's leader has removed offset 10. The mirror skips it, and
// copies up to 30. The source then elects a replica that ends at 40 and still has offset 10. That value is current again, but the
// mirror lacks it. Comparing the last batch of both logs would not show that.
type compactedRange struct {
	end   int64
	epoch int32 // A leader epoch in which the source had all records below end, or -1.
}

var replacementsLost = stop{mirrorstate.Stale, "the source has lost records that were not copied yet, " +
	"so it may again have older values or tombstones that compaction has kept from the mirror"}

// NeedsEndConfirmed reports whether the caller must send ListOffsets to the source, to confirm the high watermark that the fetches
// have reported. The partition may skip compacted offsets only after that; see Response.IsEndUnconfirmed. It asks whenever it is
// waiting for something else anyway, so that the two waits overlap.
func (p *Partition) NeedsEndConfirmed() bool {
	return p.isEndUnconfirmed && (p.needsHistory || p.stop.reason == mirrorstate.Waiting)
}

// EpochToCheck tells whether the caller must check that an election at the source has lost no records. If isDue is true, the caller
// asks the source at which offset the returned leader epoch ends, and passes the answer to OnEpochEnd. The high watermark cannot
// show such a loss, because the source's log may have grown again.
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
	// Also forget the successful fetches. Otherwise the coordinator could take them as proof that this log is current, and copy
	// group offsets.
	p.lacksReplacements, p.pending, p.confirmed = true, mark{}, mark{}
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
