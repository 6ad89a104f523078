package repair

import (
	"bytes"
	"math"
	"slices"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// A start after a crash reads the newest leader epochs from the batches. It gives a hole the epoch before it, although later
// ones may have begun in it. Only the next intact batch bounds them, and further holes or a gap of compaction may come first.

// MayHideEndOfEpoch reports whether a leader epoch may end in holes[0]. holes are ascending, and end is that of the log.
func MayHideEndOfEpoch(log Log, holes []Range, end int64, epoch int32) bool {
	next, err := nextIntact(log, holes, end)
	latest := next
	if err != nil {
		latest = end
	}
	return log.EpochForOffset(next-1) <= epoch && epoch < log.EpochForOffset(latest)
}

// nextIntact returns the offset of the first intact batch after holes[0], or end if there is none. With an error, that batch may be later.
func nextIntact(log Log, holes []Range, end int64) (int64, error) {
	for i, h := range holes {
		to := end
		if i+1 < len(holes) {
			to = holes[i+1].From
		}
		if h.To >= to {
			continue
		}
		for b, err := range log.Batches(h.To, to) {
			if err != nil {
				return h.To, err
			}
			return b.BaseOffset(), nil
		}
	}
	return end, nil
}

// intactAfter is nextIntact for the hole with an offset. It returns false if the offset is in no hole.
func (a *attempt) intactAfter(offset int64) (next int64, ok bool) {
	for i, h := range a.Holes {
		if offset < h.From || h.To <= offset {
			continue
		}
		if a.intact == nil {
			a.intact = make([]int64, len(a.Holes))
		}
		if a.intact[i] == 0 {
			var err error
			a.intact[i], err = nextIntact(a.Log, a.Holes[i:], a.End)
			a.noteFailedRead(Range{a.intact[i], a.intact[i] + 1}, err) // After other errors, the next attempt knows of another hole.
		}
		return a.intact[i], true
	}
	return 0, false
}

// epochAfter returns the leader epoch that a request for the batches of a hole names. If an intact batch follows the hole, none
// of them has a later epoch.
func (a *attempt) epochAfter(h Range) int32 {
	next, _ := a.intactAfter(h.From)
	return a.Log.EpochForOffset(min(max(next, h.To), a.End-1))
}

// mayHaveEpochOf reports whether our log may have had the leader epoch of b at its offset.
func (a *attempt) mayHaveEpochOf(b batch.Batch) bool {
	least := a.Log.EpochForOffset(b.BaseOffset())
	most := least
	if next, inHole := a.intactAfter(b.BaseOffset()); inHole && a.Log.EpochForOffset(next-1) == least {
		if most = a.Log.EpochForOffset(next); most < 0 { // The log has no intact batch with an epoch.
			most = math.MaxInt32
		}
	}
	return least <= b.LeaderEpoch() && b.LeaderEpoch() <= most
}

// hasHiddenEpoch reports whether b has a later leader epoch than our log knows at its offset.
func (a *attempt) hasHiddenEpoch(b batch.Batch) bool {
	return b.LeaderEpoch() > a.Log.EpochForOffset(b.BaseOffset())
}

// agreesBeforeHole reports whether the source has our records up to the hole with an offset, as far as its log, which begins at
// start, can show that. A batch of a hidden epoch would otherwise make our earlier records pass for those of that epoch's leader.
func (s *source) agreesBeforeHole(offset, start int64) bool {
	for _, h := range slices.Backward(s.Holes) { // Only an intact batch has a true epoch.
		if h.From <= offset && offset <= h.To {
			offset = h.From
		}
	}
	epoch := s.Log.EpochForOffset(offset - 1)
	return epoch < 0 || offset < start || s.agreesUpTo(offset, epoch)
}

// isGuess reports whether a batch of the source counts as ours only because a hole may hide its epoch.
func (s *source) isGuess(b batch.Batch) bool { return s.differs && s.hasHiddenEpoch(b) }

// continuesTaken is agreesBeforeHole for the batches that this attempt has put into holes, maybe from another source.
func (s *source) continuesTaken(b batch.Batch) bool {
	last := s.taken
	if last == nil || last.NextOffset() > b.BaseOffset() || !s.isGuess(b) { // A compacted log is read more than once.
		return true
	}
	return last.LeaderEpoch() == b.LeaderEpoch() || s.agreesUpTo(last.NextOffset(), last.LeaderEpoch())
}

// agreesUpTo reports whether the source has a leader epoch up to an offset.
func (s *source) agreesUpTo(offset int64, epoch int32) bool {
	if s.comparedTo != offset {
		status := s.Ask(Request{s.id, offset, epoch}).Status
		s.result.Unanswered = s.result.Unanswered || status == Silent
		s.agrees, s.comparedTo = status == Served || status == Damaged, offset
	}
	return s.agrees
}

// beginsHole reports whether the damaged bytes begin with the header of b, which proves that b is ours. If two neighbors have their
// epochs in the wrong order, a scan may blame the intact one, and a start then believes the epoch of the other.
func (a *attempt) beginsHole(b batch.Batch) bool {
	i := slices.IndexFunc(a.Holes, func(h Range) bool { return h.From <= b.BaseOffset() && b.BaseOffset() < h.To })
	return i >= 0 && bytes.HasPrefix(a.Damaged(a.Holes[i]).Bytes, b[:batch.HeaderLen])
}

// epochTrust says which batches count as ours by their leader epoch alone.
type epochTrust int8

const (
	noEpochs     epochTrust = iota
	hiddenEpochs            // Those that have begun in a hole. A replica with an earlier one there has diverged.
	allEpochs
)

func (a *attempt) trusts(b batch.Batch) bool {
	return a.trust == allEpochs || a.trust == hiddenEpochs && a.hasHiddenEpoch(b)
}
