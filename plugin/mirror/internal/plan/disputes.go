package plan

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
)

// This file names the groups whose offsets here may be wrong.

// Disputed lists the groups whose own offsets in some topics do not continue the source's: they are lower, may be
// older, or may lack their results. Nil means all topics. Both lists are sorted.
func (g *Groups) Disputed(topics []string) (names []string) {
	g.each(func(name string, p client.TopicPartition, at *Position) {
		if _, found := slices.BinarySearch(topics, p.Topic); at.Moved && (at.Here < at.Seen || (at.IsDisputed || at.MayLackResults) && at.Here > at.Seen) && (found || topics == nil) {
			names = append(names, name)
		}
	})
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// DisputedWriters is Disputed for a promotion of some topics. It adds the groups of other mirrors, which may write to them, unless
// the newest round lacks these, and they have all their results. They may be no longer chosen, and no commit would end their dispute.
// newest may be nil.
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

// Tried lists the groups that are further here, and may not have begun where they have ended at the source, sorted.
func (g *Groups) Tried() (names []string) {
	g.each(func(name string, _ client.TopicPartition, at *Position) {
		if at.Moved && (at.MayBeTrial || at.IsUnproven) && at.Here > at.Seen {
			names = append(names, name)
		}
	})
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// OnDiscarded is for a deletion of records that were written here. A group that is further here than at the source may have
// written them, also since the last look. No later commit brings them back.
func (g *Groups) OnDiscarded() {
	g.each(func(name string, _ client.TopicPartition, at *Position) {
		if !at.MayLackResults {
			at.MayLackResults, g.Changed[name] = true, true
		}
	})
}

// Unconfirmed lists the groups whose own offsets the source has reached later, although last, the last round that has ended, is
// not that far. What they have written there may not be here. last may be nil. Both lists are sorted.
func (g *Groups) Unconfirmed(last *Round, topics []string) (names []string) {
	g.each(func(name string, p client.TopicPartition, at *Position) {
		ended, has := last.offset(name, p)
		if _, found := slices.BinarySearch(topics, p.Topic); found && at.Moved && (at.IsDisputed || at.MayBeTrial) && at.Here == at.Seen && (!has || ended.At < at.Here) {
			names = append(names, name)
		}
	})
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// Behind lists the groups that keep an old copy of an offset in some topics, because they have members here. Their last commits
// were refused that many times. Nil means all topics. Both lists are sorted.
func (g *Groups) Behind(topics []string, times int) (names []string) {
	g.each(func(name string, p client.TopicPartition, at *Position) {
		if _, found := slices.BinarySearch(topics, p.Topic); !at.Moved && at.refusals >= times && (found || topics == nil) {
			names = append(names, name)
		}
	})
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// Undone lists the groups of a round that no longer have, in the sorted topics, the offsets that were last seen or committed
// here, sorted. A later commit of the group itself does not count.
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

// BeyondEnd names the groups whose offsets lie after the end of a partition of the sorted topics, sorted. A power cut may
// have taken the records below them.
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

// Orphans lists the groups that have an offset which the source lacks, and which is a copy or older than the mirror, sorted.
// The start of a share group may always be one.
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

// LacksOffsetsOf reports whether a round lacks an offset that an earlier one has, which may be nil.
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

// Rewound lists the groups that the source has set back behind an offset which they have here, or which an earlier round will bring.
// What they write again at the source arrives before the lower offset does. Observe forgets the latter.
func (g *Groups) Rewound(round *Round) (names []string) {
	g.each(func(name string, p client.TopicPartition, at *Position) {
		if source, has := round.offset(name, p); has && !at.Moved && source.At < max(at.Here, at.Seen) {
			names = append(names, name)
		}
	})
	return names
}

// BehindCompaction names the groups that have stopped at the source within the part of a mirror that is compacted here, sorted. The source may
// compact much later. Such a group may then have read a value there, whose tombstone is gone here. It also names those whose copied offset
// is older than that, and which would repeat only a part of their work. Nil means all topics.
func (g *Groups) BehindCompaction(now time.Time, w World, reports Reports, topics []string) (found []string) {
	g.each(func(name string, p client.TopicPartition, at *Position) {
		t := w.Local[p.Topic]
		report := reports.Of(p.Topic, p.Partition, t.Link.SinceMs)
		report.CompactedEnd = max(report.CompactedEnd, w.progress(p.Topic, p.Partition).CompactedEnd)
		seen := at.Seen
		if !at.Moved { // Seen is not stored at each look, so a new coordinator may have an old one.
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
