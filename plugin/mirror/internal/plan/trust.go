package plan

import (
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
)

// Equal log end offsets do not prove that a mirror has all records of its source. A partition is known to be complete only if it
// began empty and has passed no gap, or if a comparison has found no difference. The coordinator stores that proof
// (Progress.IsTrusted), so a partition without a stored record needs a comparison by default.

// TrustEmpty marks the new, empty partitions [from, to) as trusted, unless they already have a record. It reports whether the topic
// must be stored.
func (t *Topic) TrustEmpty(from, to int32) (isChanged bool) {
	for i := from; i < to; i++ {
		if t.Partitions[i] == nil {
			t.change(i).IsTrusted, isChanged = true, true
		}
	}
	return isChanged
}

// RequireComparison makes each partition untrusted until it passes a comparison that begins after now.
func (t *Topic) RequireComparison(now time.Time) {
	t.distrustedAt = now
	for _, p := range t.Partitions {
		p.IsTrusted = false
	}
}

// voidComparisons makes the comparisons of a partition that began before a time count for nothing.
func (t *Topic) voidComparisons(index int32, at time.Time) {
	if t.failedAt == nil {
		t.failedAt = map[int32]time.Time{}
	}
	t.failedAt[index] = at
}

// OnCompared records whether a partition has passed a comparison, and reports whether the topic must be stored. The leader must have
// made the report p after the comparison began, but before it read any record. t may be nil.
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
	case was.GapsBelow > 0 && p.ConfirmedAgo < 0: // A new leader does not know ReplacementsEnd yet.
		return false
	}
	next := t.change(p.Index)
	if next.GapsBelow > 0 {
		next.ComparedEnd = max(next.ComparedEnd, next.GapsBelow, p.ReplacementsEnd)
	}
	next.IsTrusted, next.GapsBelow = true, 0
	return true
}

// noteLoss requires a new comparison if this cluster has lost records, and copying them again may not give the same log. For
// example, the winner of an unclean election may have missed a tombstone that the source has removed since.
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

// MayBeShort reports whether a partition may have lost records on which copied group offsets rely. Only a later round rules that
// out, because a new leader does not remember the loss. t may be nil.
func (t *Topic) MayBeShort(p mirrorstate.Partition) bool {
	var seen Progress
	if t != nil {
		seen = t.progress(p.Index)
	}
	// Recovery cannot notice that the newest segments are missing, so compare the log end with that of the last round.
	if t != nil && int(p.Index) < len(t.NeededEnds) && p.Reason != mirrorstate.NoLeader && p.End < t.NeededEnds[p.Index] {
		return true
	}
	return p.MayBeShort || p.LossEpoch > seen.LossEpoch || seen.MayBeShort
}

// NoteRound records a round that is about to end, and reports whether the topic must be stored before the round commits offsets.
func (t *Topic) NoteRound(seen RoundTopic, commits bool) (isChanged bool) {
	isChanged, t.IsPassedOver = t.IsPassedOver != seen.IsGone(), seen.IsGone()
	if commits && !seen.IsGone() && !slices.Equal(t.NeededEnds, seen.Marks) {
		isChanged, t.NeededEnds = true, slices.Clone(seen.Marks)
	}
	return isChanged
}

// NoteCovered records that a round has ended that waited for the topic. It reports whether the topic must be stored.
func (t *Topic) NoteCovered(roundBegan time.Time) (changed bool) {
	changed, t.CoveredMs = t.CoveredMs != t.SinceMs, t.SinceMs
	for _, p := range t.Partitions {
		if p.MayBeShort && roundBegan.After(t.lossSeenAt) {
			p.MayBeShort, changed = false, true
		}
	}
	return changed
}

// noteReturn requires a comparison if a crash of the source has brought back deleted records. The leader has resumed without
// checking them, so the mirror may have other records at those offsets.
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

// Unverified lists the topics that have a partition which needs a comparison.
func (w World) Unverified(topics []string) []string {
	return slices.DeleteFunc(slices.Clone(topics), func(name string) bool {
		return !w.hasPartition(name, func(p Progress) bool { return !p.isComplete() })
	})
}

// BeforeGap names a partition of the topics that is stopped, or has not yet copied past all known gaps. It returns "" if there is none.
func (w World) BeforeGap(reports Reports, topics []string) string {
	for _, name := range topics {
		for i := range w.Local[name].Partitions {
			if p := reports.Of(name, i, w.Local[name].Link.SinceMs); p.Reason != "" || p.Committed < max(w.progress(name, i).GapsBelow, p.ReplacementsEnd) {
				at := client.TopicPartition{Topic: name, Partition: i}.String()
				if p.Reason != "" {
					at += ", which has the state " + Explain(p) + ","
				}
				return at
			}
		}
	}
	return ""
}

// NoteCompaction requires a comparison when compaction is turned off in either cluster, because the two cleaners may have removed
// different records. source has the source's settings, or is nil. endsHere is true if the mirror is about to stop compacting. It
// reports whether the topic must be stored.
func (t *Topic) NoteCompaction(now time.Time, source map[string]string, endsHere bool) bool {
	was := t.SourceCompacts
	if t.SourceCompacts = Compacts(source); endsHere || was && !t.SourceCompacts {
		t.RequireComparison(now)
	}
	t.WasCompacted = t.WasCompacted || endsHere
	return endsHere || was != t.SourceCompacts
}
