package plan

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
)

// Disputed lists the groups whose own local offsets in the topics cannot be trusted: they are below the source's, may be older than
// the source's, or the records that the group produced were deleted. Nil means all topics. topics and the result are sorted.
func (g *Groups) Disputed(topics []string) []string {
	return g.where(func(_ string, p client.TopicPartition, at *Position) bool {
		_, found := slices.BinarySearch(topics, p.Topic)
		return at.Moved && (at.Here < at.Seen || (at.IsDisputed || at.MayLackResults) && at.Here > at.Seen) && (found || topics == nil)
	})
}

// DisputedWriters lists the disputed groups that matter when the topics are promoted. Groups that read other mirrors count too,
// because they may produce to these topics. Such a group is left out if the newest round has no offsets for it and none of its
// output was deleted, because no copied offset could ever end its dispute. newest may be nil.
func (g *Groups) DisputedWriters(newest *Round, topics []string) []string {
	own := g.Disputed(topics)
	g.each(func(name string, _ client.TopicPartition, at *Position) {
		if at.MayLackResults && at.Moved && at.Here > at.Seen {
			own = append(own, name)
		}
	})
	return slices.DeleteFunc(g.Disputed(nil), func(name string) bool {
		return !slices.Contains(own, name) && newest != nil && newest.Offsets[name] == nil
	})
}

// Tried lists the groups that may have skipped records, sorted: their local offset is ahead of the source's, and nothing shows that
// they resumed here where they had stopped at the source.
func (g *Groups) Tried() []string {
	return g.where(func(_ string, _ client.TopicPartition, at *Position) bool {
		return at.Moved && (at.MayBeTrial || at.IsUnproven) && at.Here > at.Seen
	})
}

// OnDiscarded records that locally produced records were deleted. It flags all groups, because any may have produced them.
func (g *Groups) OnDiscarded() {
	g.each(func(name string, _ client.TopicPartition, at *Position) {
		if !at.MayLackResults {
			at.MayLackResults, g.Changed[name] = true, true
		}
	})
}

// Unconfirmed lists the groups whose offset at the source has caught up with their own local one only after the round last. The
// records that they produced at the source may not be copied yet. last may be nil. topics and the result are sorted.
func (g *Groups) Unconfirmed(last *Round, topics []string) []string {
	return g.where(func(name string, p client.TopicPartition, at *Position) bool {
		ended, has := last.offset(name, p)
		_, found := slices.BinarySearch(topics, p.Topic)
		return found && at.Moved && (at.IsDisputed || at.MayBeTrial) && at.Here == at.Seen && (!has || ended.At < at.Here)
	})
}

// Behind lists the groups that keep an outdated copied offset in the topics, because they have local members and the given number of
// commits in a row was rejected. Nil means all topics. topics and the result are sorted.
func (g *Groups) Behind(topics []string, times int) []string {
	return g.where(func(_ string, p client.TopicPartition, at *Position) bool {
		_, found := slices.BinarySearch(topics, p.Topic)
		return !at.Moved && at.refusals >= times && (found || topics == nil)
	})
}

// Undone lists the groups of a round whose local offset in the topics was lost or changed since the coordinator last saw it, unless
// the group itself has committed since. topics and the result are sorted.
func (g *Groups) Undone(round *Round, local Offsets, topics []string) (names []string) {
	for name, offsets := range round.Offsets {
		for p := range offsets {
			at := g.position(name, p, round.Topics[p.Topic].SinceMs)
			if _, isChosen := slices.BinarySearch(topics, p.Topic); !isChosen || at == nil || at.Here == NoOffset {
				continue
			}
			here, has := local[name][p]
			hasGoneOn := here.CommitMs > max(at.CommitMs, at.GivenUpMs) || round.Share[name] && at.Moved && here.At > at.Here
			if !has || here.At != at.Here && !hasGoneOn {
				names = append(names, name)
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// BeyondEnd names each group and partition whose local offset is past the log end, as after a power cut. topics and the result are sorted.
func (w World) BeyondEnd(local Offsets, reports Reports, topics []string) (ahead []string) {
	for group, offsets := range local {
		for p, o := range offsets {
			_, isChosen := slices.BinarySearch(topics, p.Topic)
			if end := reports.Of(p.Topic, p.Partition, w.Local[p.Topic].Link.SinceMs).End; isChosen && end >= 0 && o.At > end {
				ahead = append(ahead, fmt.Sprintf("%v (group %s)", p, group))
			}
		}
	}
	return slices.Sorted(slices.Values(ahead))
}

// Orphans lists the groups that have a local offset but none at the source, sorted. An offset counts only if it is a copy, is older
// than the mirror, or belongs to a share group, whose offsets do not show who has set them.
func (r *Round) Orphans(local Offsets) (names []string) {
	for name, offsets := range local {
		for p, here := range offsets {
			t, isMirror := r.Topics[p.Topic]
			if _, has := r.Offsets[name][p]; here.CommitMs <= t.SinceMs && isMirror && !has {
				names = append(names, name)
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// LacksOffsetsOf reports whether an offset of the earlier round is missing from r. earlier may be nil.
func (r *Round) LacksOffsetsOf(earlier *Round) bool {
	if earlier == nil {
		return false
	}
	for name, offsets := range earlier.Offsets {
		for p := range offsets {
			if _, has := r.offset(name, p); !has {
				return true
			}
		}
	}
	return false
}

// Rewound lists the groups whose offset at the source has fallen below the local one, or below that of the previous poll. Call it
// before Observe, which overwrites the offset of the previous poll.
func (g *Groups) Rewound(round *Round) (names []string) {
	g.each(func(name string, p client.TopicPartition, at *Position) {
		if source, has := round.offset(name, p); has && !at.Moved && source.At < max(at.Here, at.Seen) {
			names = append(names, name)
		}
	})
	return names
}

// BehindCompaction names the groups whose offset lies in the part of a mirror that is already compacted here. Such a group may have
// read a value at the source and would miss its tombstone here, or would reprocess only some records. Nil means all topics.
func (g *Groups) BehindCompaction(now time.Time, w World, reports Reports, topics []string) (found []string) {
	g.each(func(name string, p client.TopicPartition, at *Position) {
		t := w.Local[p.Topic]
		report := reports.Of(p.Topic, p.Partition, t.Link.SinceMs)
		report.CompactedEnd = max(report.CompactedEnd, w.progress(p.Topic, p.Partition).CompactedEnd)
		seen := at.Seen
		if !at.Moved { // Seen is not stored after each poll, so a new coordinator may have an old value.
			seen = max(seen, at.Here)
		}
		if seen < max(report.Start, 1) || at.Here >= report.CompactedEnd || report.CompactedEnd <= report.Start || topics != nil && !slices.Contains(topics, p.Topic) {
			return
		}
		_, retention := cleanupOf(t.Settings)
		stored := cmp.Or(w.Topics[p.Topic], new(Topic))
		if stored.LowestRetention != nil {
			retention = min(retention, *stored.LowestRetention)
		}
		isOlderThanLink := t.Link.Adopted || stored.OwnSinceMs > 0
		mayMissTombstones := seen < report.CompactedEnd && (isOlderThanLink || now.Sub(time.UnixMilli(t.Link.SinceMs)) > retention)
		if mayMissTombstones || !at.Moved && at.Here != NoOffset && seen >= report.CompactedEnd {
			found = append(found, fmt.Sprintf("%s (%v)", name, p))
		}
	})
	return slices.Sorted(slices.Values(found))
}
