package plan

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Equal log end offsets do not prove that a mirror has all records of its source. A partition is known to be complete only if it began
// empty and has never skipped offsets that the source had compacted away, or if `moldau mirror verify` has found no difference. The
// coordinator stores that proof (Progress.IsTrusted), so a partition for which nothing is stored must be verified.

// TrustEmpty marks the new, empty partitions [from, to) as matching the source (Progress.IsTrusted), unless they already have stored
// state. It reports whether the topic must be stored.
func (t *Topic) TrustEmpty(from, to int32) (isChanged bool) {
	for i := from; i < to; i++ {
		if t.Partitions[i] == nil {
			t.change(i).IsTrusted, isChanged = true, true
		}
	}
	return isChanged
}

// RequireComparison clears Progress.IsTrusted of each partition, until it passes a run of `moldau mirror verify` that begins after now.
func (t *Topic) RequireComparison(now time.Time) {
	t.distrustedAt = now
	for _, p := range t.Partitions {
		p.IsTrusted = false
	}
}

// RequireMatch stops each partition as diverged until its leader finds that its last batch equals the source's. The coordinator calls
// it if it may have forgotten that a partition had diverged.
func (t *Topic) RequireMatch(partitions int32) {
	for i := range partitions {
		p := t.change(i)
		if p.CheckedBelow = 0; p.Stop == "" {
			p.Stop, p.Detail = mirrorstate.Diverged, config.MirrorsTopic+" has lost records, and nothing shows that the mirror still matches its source"
		}
	}
}

// voidComparisons makes the coordinator ignore a partition's success in any run of `moldau mirror verify` that began before the time at.
func (t *Topic) voidComparisons(index int32, at time.Time) {
	if t.failedAt == nil {
		t.failedAt = map[int32]time.Time{}
	}
	t.failedAt[index] = at
}

// OnCompared records whether a partition has passed `moldau mirror verify`, and reports whether the topic must be stored. The leader
// must have made the report p after that run began, but before the run read any record. t may be nil.
func (t *Topic) OnCompared(began, now time.Time, p mirrorstate.Partition, hasPassed bool) bool {
	if t == nil || t.SinceMs != p.SinceMs {
		return false
	}
	switch was := t.progress(p.Index); {
	case !hasPassed:
		t.voidComparisons(p.Index, now)
		t.change(p.Index).IsTrusted = false
		return was.IsTrusted
	case was.isComplete() || began.Before(t.distrustedAt) || began.Before(t.failedAt[p.Index]) || p.Committed < max(was.GapsBelow, p.ReplacementsEnd):
		return false
	// The partition has skipped compacted records. Until its leader has fetched once, it is unknown how far the log must reach to
	// have their replacements, so the verify cannot count.
	case was.GapsBelow > 0 && p.ConfirmedAgo < 0:
		return false
	}
	next := t.change(p.Index)
	if next.GapsBelow > 0 {
		next.ComparedEnd = max(next.ComparedEnd, next.GapsBelow, p.ReplacementsEnd)
	}
	next.IsTrusted, next.GapsBelow = true, 0
	return true
}

// noteLoss requires a new `moldau mirror verify` if the leader's report p shows that this cluster has lost records, and copying them again
// may give a different log. For example, the winner of an unclean election here may have missed a tombstone that the source has removed
// since. next is the partition's state to update. mayDifferAfterLoss is true if the source compacts, or the topic once had local producers.
func (t *Topic) noteLoss(next *Progress, mayDifferAfterLoss bool, now time.Time, p mirrorstate.Partition) {
	isShorter := p.End < next.ComparedEnd
	isNew := p.LossEpoch > next.LossEpoch && (mayDifferAfterLoss || next.CompactedEnd > 0 || next.ComparedEnd > 0)
	if p.LossEpoch > next.LossEpoch {
		next.LossEpoch, next.MayBeShort, t.lossSeenAt = p.LossEpoch, true, now
	}
	if isShorter {
		next.GapsBelow, next.ComparedEnd = max(next.GapsBelow, next.ComparedEnd), 0
	}
	if isShorter || isNew && p.End > 0 {
		next.IsTrusted = false
		t.voidComparisons(p.Index, now)
	}
}

// MayBeShort reports whether a partition may have lost records on which copied group offsets rely. A new leader does not remember such
// a loss, so the suspicion lasts until the mirror has caught up with a later snapshot of the source. t may be nil.
func (t *Topic) MayBeShort(p mirrorstate.Partition) bool {
	t = cmp.Or(t, new(Topic))
	// Log recovery cannot notice missing newest segments, so check that the log still reaches the end that the copied group offsets need.
	if int(p.Index) < len(t.NeededEnds) && p.Reason != mirrorstate.NoLeader && p.End < t.NeededEnds[p.Index] {
		return true
	}
	seen := t.progress(p.Index)
	return p.MayBeShort || p.LossEpoch > seen.LossEpoch || seen.MayBeShort
}

// NoteRound prepares the topic for committing the group offsets of a snapshot of the source. It records the snapshot's high
// watermarks in NeededEnds, so that a later loss of those records is noticed. seen is the topic's part of the snapshot, and commits
// is true if there are offsets to commit. If the result is true, the caller must store the topic before it commits.
func (t *Topic) NoteRound(seen RoundTopic, commits bool) (isChanged bool) {
	isChanged, t.IsPassedOver = t.IsPassedOver != seen.IsGone(), seen.IsGone()
	if commits && !seen.IsGone() && !slices.Equal(t.NeededEnds, seen.Marks) {
		isChanged, t.NeededEnds = true, slices.Clone(seen.Marks)
	}
	return isChanged
}

// NoteCovered records that the topic has caught up with the source's snapshot taken at roundBegan. It reports whether the topic must be stored.
func (t *Topic) NoteCovered(roundBegan time.Time) (changed bool) {
	changed, t.CoveredMs = t.CoveredMs != t.SinceMs, t.SinceMs
	for _, p := range t.Partitions {
		if p.MayBeShort && roundBegan.After(t.lossSeenAt) {
			p.MayBeShort, changed = false, true
		}
	}
	return changed
}

// noteReturn requires `moldau mirror verify` if a crash of the source has brought back records that it had deleted. The local leader
// resumed copying while those records were gone and could not compare them, so the mirror may have other records at those offsets.
func (t *Topic) noteReturn(next *Progress, now time.Time, p mirrorstate.Partition) {
	if next.UnanchoredEnd = max(next.UnanchoredEnd, p.UnanchoredEnd); p.Reason != "" || p.SourceStart < 0 {
		return
	}
	hadReturned := next.HasReturned
	if next.HasReturned = p.SourceStart < next.UnanchoredEnd; next.HasReturned && !hadReturned {
		next.IsTrusted = false
		t.voidComparisons(p.Index, now)
	}
}

// noteElections requires `moldau mirror verify` if the source may have lost records while no local leader was watching. The sign is
// that the source has the mirror's last batch in a newer leader epoch than any that the mirror has seen. The source may then have
// lost that batch together with earlier ones, and a producer may have sent only that batch again.
func (t *Topic) noteElections(next *Progress, now time.Time, p mirrorstate.Partition) {
	if next.CheckedBelow > 0 && p.FirstAnchorEpoch >= next.CheckedBelow {
		next.IsTrusted = false
		t.voidComparisons(p.Index, now)
	}
	next.CheckedBelow = max(next.CheckedBelow, p.CheckedBelow)
}

func (p Progress) isComplete() bool { return p.IsTrusted && p.GapsBelow == 0 }

// IsComplete reports whether a partition is known to lack none of the source's records between its start and its end.
func (w World) IsComplete(p mirrorstate.Partition) bool {
	return w.progress(p.Topic, p.Index).isComplete() && !w.HasCorruption(p) && !w.HasStopped(p.Topic, p.Index) && w.UndonePromotion(p.Topic) == nil &&
		!slices.Contains([]mirrorstate.Reason{mirrorstate.NoLeader, mirrorstate.OtherCluster, mirrorstate.Diverged, mirrorstate.Stale}, p.Reason)
}

// HasCorruption reports whether corruption has destroyed records of a partition above its log start.
func (w World) HasCorruption(p mirrorstate.Partition) bool {
	return p.HasCorruptRange || w.LostEnd(p) > max(p.Start, 0)
}

// Unverified lists the topics with a partition that is not known to be complete until it passes `moldau mirror verify`.
func (w World) Unverified(topics []string) []string {
	return slices.DeleteFunc(slices.Clone(topics), func(name string) bool {
		return !w.hasPartition(name, func(p Progress) bool { return !p.isComplete() })
	})
}

// BeforeGap names a partition of the topics that is stopped, or has not yet copied all that the source is known to have compacted, or returns "".
func (w World) BeforeGap(reports Reports, topics []string) string {
	for _, p := range w.Reported(reports, topics...) {
		if p.Reason != "" {
			return fmt.Sprintf("%s-%d, which has the state %s,", p.Topic, p.Index, Explain(p))
		}
		if p.Committed < max(w.progress(p.Topic, p.Index).GapsBelow, p.ReplacementsEnd) {
			return fmt.Sprintf("%s-%d", p.Topic, p.Index)
		}
	}
	return ""
}

// NoteCompaction requires `moldau mirror verify` when compaction is turned off in either cluster, because the two log cleaners may have
// removed different records. source has the source's topic settings, or is nil. endsHere is true if the mirror is about to stop
// compacting. It reports whether the topic must be stored.
func (t *Topic) NoteCompaction(now time.Time, source map[string]string, endsHere bool) bool {
	was := t.SourceCompacts
	if t.SourceCompacts = Compacts(source); endsHere || was && !t.SourceCompacts {
		t.RequireComparison(now)
	}
	t.WasCompacted = t.WasCompacted || endsHere
	return endsHere || was != t.SourceCompacts
}
