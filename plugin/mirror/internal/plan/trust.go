package plan

import (
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
)

// Equal ends do not show that a mirror has all records of its source. Only two things do: the partition was empty under
// its present link and has passed no gap since, or a comparison has found no difference. Each is stored, and
// Progress is zero without it. So a new link or a lost record needs a comparison, and no code has to ask for one.

// TrustEmpty is for the partitions [from, to), which are made under the topic's link. It leaves those alone of which
// something is known, and reports whether the topic must be stored.
func (t *Topic) TrustEmpty(from, to int32) (isChanged bool) {
	for i := from; i < to; i++ {
		if t.Partitions[i] == nil {
			t.change(i).IsTrusted, isChanged = true, true
		}
	}
	return isChanged
}

// Doubt makes all partitions need a comparison that has not begun yet.
func (t *Topic) Doubt(now time.Time) {
	t.doubtedAt = now
	for _, p := range t.Partitions {
		p.IsTrusted = false
	}
}

// voidComparisons is for news against a partition. A comparison that has begun earlier may have read it before that.
func (t *Topic) voidComparisons(index int32, at time.Time) {
	if t.failedAt == nil {
		t.failedAt = map[int32]time.Time{}
	}
	t.failedAt[index] = at
}

// OnCompared takes the result of a comparison of one partition, and the report that its leader gave after the comparison
// began, but before its first read. It reports whether the topic must be stored. t may be nil.
func (t *Topic) OnCompared(began, now time.Time, p mirrorstate.Partition, hasPassed bool) bool {
	if t == nil || t.SinceMs != p.SinceMs {
		return false
	}
	switch was := t.progress(p.Index); {
	case !hasPassed:
		t.voidComparisons(p.Index, now)
		t.change(p.Index).IsTrusted = false
		return was.IsTrusted
	case was.isComplete() || began.Before(t.doubtedAt) || began.Before(t.failedAt[p.Index]) || p.Committed < max(was.GapsBelow, p.ThinnedEnd):
		return false
	case was.GapsBelow > 0 && p.ConfirmedAgo < 0: // A new leader does not know ThinnedEnd yet.
		return false
	}
	next := t.change(p.Index)
	if next.GapsBelow > 0 {
		next.ComparedEnd = max(next.ComparedEnd, next.GapsBelow, p.ThinnedEnd)
	}
	next.IsTrusted, next.GapsBelow = true, 0
	return true
}

// noteLoss asks for a new comparison after a loss in this cluster. A shorter log may lack the records that have replaced
// those in its gaps. A replica that wins an unclean election may have missed a tombstone, wherever its log ends.
// A topic that had records of its own may copy the rest of their transaction again, with another producer id.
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

// MayBeShort reports whether a partition may have lost records for which a round has vouched. Only a later round rules that
// out. Its leader cannot, because it forgets the loss, and one broker of the source can tell an old end. t may be nil.
func (t *Topic) MayBeShort(p mirrorstate.Partition) bool {
	var seen Progress
	if t != nil {
		seen = t.progress(p.Index)
	}
	// A start cannot notice each loss. Without its newest files, a log can look as if it had been killed before it wrote them.
	if t != nil && int(p.Index) < len(t.NeededEnds) && p.Reason != mirrorstate.NoLeader && p.End < t.NeededEnds[p.Index] {
		return true
	}
	return p.MayBeShort || p.LossEpoch > seen.LossEpoch || seen.MayBeShort
}

// NoteRound takes a round that is about to end, and whether it commits offsets. It reports whether the topic must be stored before that.
func (t *Topic) NoteRound(seen RoundTopic, commits bool) (isChanged bool) {
	isChanged, t.IsPassedOver = t.IsPassedOver != seen.IsGone(), seen.IsGone()
	if commits && !seen.IsGone() && !slices.Equal(t.NeededEnds, seen.Marks) {
		isChanged, t.NeededEnds = true, slices.Clone(seen.Marks)
	}
	return isChanged
}

// Vouch notes that a round has ended which has waited for the topic. It reports whether the topic must be stored.
func (t *Topic) Vouch(roundBegan time.Time) (changed bool) {
	changed, t.VouchedMs = t.VouchedMs != t.SinceMs, t.SinceMs
	for _, p := range t.Partitions {
		if p.MayBeShort && roundBegan.After(t.lossSeenAt) {
			p.MayBeShort, changed = false, true
		}
	}
	return changed
}

// noteReturn asks for a comparison if a crash of the source has undone a deletion that had left nothing to anchor on.
// The mirror may have other records at those offsets, or get them back by a crash of its own.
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
	return w.progress(p.Topic, p.Index).isComplete() && !w.IsDamaged(p) && !w.HasStopped(p.Topic, p.Index) && w.UndonePromotion(p.Topic) == nil &&
		!slices.Contains([]mirrorstate.Reason{mirrorstate.NoLeader, mirrorstate.OtherCluster, mirrorstate.Diverged, mirrorstate.Stale}, p.Reason)
}

// IsDamaged reports whether damage has taken records of a partition that it would still have.
func (w World) IsDamaged(p mirrorstate.Partition) bool {
	return p.HasHole || w.LostEnd(p) > max(p.Start, 0)
}

// Unverified lists those of the topics that need a comparison.
func (w World) Unverified(topics []string) []string {
	return slices.DeleteFunc(slices.Clone(topics), func(name string) bool {
		return !w.hasPartition(name, func(p Progress) bool { return !p.isComplete() })
	})
}

// BeforeGap names a partition of the topics that does not copy, or still has gaps ahead. Otherwise it returns "".
func (w World) BeforeGap(reports Reports, topics []string) string {
	for _, name := range topics {
		for i := range w.Local[name].Partitions {
			if p := reports.Of(name, i, w.Local[name].Link.SinceMs); p.Reason != "" || p.Committed < max(w.progress(name, i).GapsBelow, p.ThinnedEnd) {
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

// NoteCompaction takes the source's settings, which are nil if it hides them, and whether the mirror now ends to compact. Once a cleaner
// stops, the records that only one side has removed stay different. It reports whether the topic must be stored.
func (t *Topic) NoteCompaction(now time.Time, source map[string]string, endsHere bool) bool {
	was := t.SourceCompacts
	if t.SourceCompacts = Compacts(source); endsHere || was && !t.SourceCompacts {
		t.Doubt(now)
	}
	t.WasCompacted = t.WasCompacted || endsHere
	return endsHere || was != t.SourceCompacts
}
