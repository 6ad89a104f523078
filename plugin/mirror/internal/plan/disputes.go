package plan

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
)

// Disputed lists the groups that have committed here themselves, but whose local offsets in the topics cannot be trusted: the offsets are
// below the source's, or may be older than the source's, or the records that the group produced here were deleted. topics is sorted, or nil
// for all topics. The result is sorted.
func (g *Groups) Disputed(topics []string) []string {
	return g.where(func(_ string, p client.TopicPartition, at *Position) bool {
		_, found := slices.BinarySearch(topics, p.Topic)
		return at.Moved && (at.Here < at.Seen || (at.IsDisputed || at.MayLackResults) && at.Here > at.Seen) && (found || topics == nil)
	})
}

// DisputedWriters lists the groups with untrusted local offsets (see Disputed) that matter when the topics are promoted. That includes groups
// which read only other mirrors, because they may produce to these topics. Such a reader is left out if it has lost no output and has no
// offsets in newest, because the source then has nothing to replace its offsets with. newest is the latest snapshot of the source, or nil.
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

// Tried lists the groups that may have skipped records, sorted. Such a group has committed an offset here that is ahead of its offset
// at the source, and nothing shows that its consumers resumed here where they had stopped at the source.
func (g *Groups) Tried() []string {
	return g.where(func(_ string, _ client.TopicPartition, at *Position) bool {
		return at.Moved && (at.MayBeTrial || at.IsUnproven) && at.Here > at.Seen
	})
}

// OnDiscarded records that this cluster has deleted records of its own producers. It flags every group, because any group may have produced them.
func (g *Groups) OnDiscarded() {
	g.each(func(name string, _ client.TopicPartition, at *Position) {
		if !at.MayLackResults {
			at.MayLackResults, g.Changed[name] = true, true
		}
	})
}

// Unconfirmed lists the groups that have committed the same offset in both clusters, but whose output at the source may not be copied
// yet. last is the latest snapshot of the source whose records are all copied, or nil. A group counts if its offset in that snapshot
// was still lower or missing, and it may have kept running at the source. topics and the result are sorted.
func (g *Groups) Unconfirmed(last *Round, topics []string) []string {
	return g.where(func(name string, p client.TopicPartition, at *Position) bool {
		ended, has := last.offset(name, p)
		_, found := slices.BinarySearch(topics, p.Topic)
		return found && at.Moved && (at.IsDisputed || at.MayBeTrial) && at.Here == at.Seen && (!has || ended.At < at.Here)
	})
}

// Behind lists the groups whose offsets in the topics cannot be copied, because the group coordinator rejects commits while a group has
// local members. times is how many rejections in a row make a group count. topics is sorted, or nil for all topics. The result is sorted.
func (g *Groups) Behind(topics []string, times int) []string {
	return g.where(func(_ string, p client.TopicPartition, at *Position) bool {
		_, found := slices.BinarySearch(topics, p.Topic)
		return !at.Moved && at.refusals >= times && (found || topics == nil)
	})
}

// Undone lists the groups in round whose local offset in the topics has disappeared or changed since the mirror coordinator last read
// it, as after a power cut. A newer commit by the group itself does not count. topics and the result are sorted.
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

// Orphans lists the groups that have a local offset but none at the source, sorted. A local offset counts only if the mirror committed it,
// if it was committed before the topic became a mirror, or if it belongs to a share group, whose offsets do not show who has set them.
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

// LacksOffsetsOf reports whether a group offset that the source had in the earlier snapshot is missing from r. earlier may be nil.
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

// Rewound lists the groups whose offset at the source is now below its local copy, or below its own value at the previous poll of the
// source. Call it before Observe, which overwrites that previous value.
func (g *Groups) Rewound(round *Round) (names []string) {
	g.each(func(name string, p client.TopicPartition, at *Position) {
		if source, has := round.offset(name, p); has && !at.Moved && source.At < max(at.Here, at.Seen) {
			names = append(names, name)
		}
	})
	return names
}

// BehindCompaction names the groups whose offset lies in the compacted part of a mirror. After a failover, such a group could miss the
// tombstone of a value that it read at the source, or would reprocess only some of the records. If topics is nil, it checks all topics.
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
