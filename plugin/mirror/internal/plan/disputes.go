package plan

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
)

// Disputed lists the groups whose consumers have committed in this cluster, but would skip or repeat records if they continued from
// those offsets. The result is sorted. newest is the latest snapshot of the source, or nil.
//
// A group without offsets in that snapshot runs only here. It is listed only if records that it may have produced here were deleted.
func (g *Groups) Disputed(newest *Round) []string {
	return g.where(func(name string, _ client.TopicPartition, at *Position) bool {
		isAtSource := newest == nil || newest.Incomplete != nil || newest.Offsets[name] != nil
		return at.Moved && (at.MayLackResults && at.Here > at.Seen || isAtSource && (at.IsDisputed || at.Here < at.Seen))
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

// Behind lists the groups whose offsets cannot be copied, because the group coordinator rejects commits while a group has local
// members. times is how many rejections in a row make a group count. The result is sorted.
func (g *Groups) Behind(times int) []string {
	return g.where(func(_ string, _ client.TopicPartition, at *Position) bool { return !at.Moved && at.refusals >= times })
}

// Undone lists the groups in round whose local offset in the topics has disappeared or changed since the mirror coordinator last read
// it, as after a power cut. A newer commit by the group itself does not count. topics and the result are sorted.
func (g *Groups) Undone(round *Round, local Offsets, topics []string) []string {
	return round.Offsets.Where(func(name string, p client.TopicPartition, _ Offset) bool {
		at := g.position(name, p, round.Topics[p.Topic].SinceMs)
		if _, isChosen := slices.BinarySearch(topics, p.Topic); !isChosen || at == nil || at.Here == NoOffset {
			return false
		}
		here, has := local[name][p]
		hasGoneOn := here.CommitMs > at.commitMs || round.Share[name] && at.Moved && here.At > at.Here
		return !has || here.At != at.Here && !hasGoneOn
	})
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
func (r *Round) Orphans(local Offsets) []string {
	return local.Where(func(name string, p client.TopicPartition, here Offset) bool {
		t, isMirror := r.Topics[p.Topic]
		_, has := r.Offsets[name][p]
		return here.CommitMs <= t.SinceMs && isMirror && !has
	})
}

// LacksOffsetsOf reports whether a group offset that the source had in the earlier snapshot is missing from r. earlier may be nil.
func (r *Round) LacksOffsetsOf(earlier *Round) bool {
	return earlier != nil && len(earlier.Offsets.Where(func(name string, p client.TopicPartition, _ Offset) bool {
		_, has := r.Offsets[name][p]
		return !has
	})) > 0
}

// Rewound lists the groups whose offset at the source is now below its local copy, or below its own value at the previous poll of the
// source. Call it before Observe, which overwrites that previous value.
func (g *Groups) Rewound(round *Round) []string {
	return g.where(func(name string, p client.TopicPartition, at *Position) bool {
		source, has := round.Offsets[name][p]
		return has && !at.Moved && source.At < max(at.Here, at.Seen)
	})
}

// BehindCompaction names the groups whose offset lies in the compacted part of a mirror. After a failover, such a group could miss the
// tombstone of a value that it read at the source, or would reprocess only some of the records. If topics is nil, it checks all topics.
func (g *Groups) BehindCompaction(now time.Time, w World, reports Reports, topics []string) (found []string) {
	g.each(func(name string, p client.TopicPartition, at *Position) {
		t := w.Local[p.Topic]
		report := reports.Of(p.Topic, p.Partition, t.Link.SinceMs)
		report.CompactedEnd = max(report.CompactedEnd, w.progress(p.Topic, p.Partition).CompactedEnd)
		if at.Seen < max(report.Start, 1) || at.Here >= report.CompactedEnd || report.CompactedEnd <= report.Start || topics != nil && !slices.Contains(topics, p.Topic) {
			return
		}
		_, retention := cleanupOf(t.Settings)
		stored := cmp.Or(w.Topics[p.Topic], new(Topic))
		if stored.LowestRetention != nil {
			retention = min(retention, *stored.LowestRetention)
		}
		isOlderThanLink := t.Link.Adopted || stored.OwnSinceMs > 0
		mayMissTombstones := at.Seen < report.CompactedEnd && (isOlderThanLink || now.Sub(time.UnixMilli(t.Link.SinceMs)) > retention)
		if mayMissTombstones || !at.Moved && at.Here != NoOffset && at.Seen >= report.CompactedEnd {
			found = append(found, fmt.Sprintf("%s (%v)", name, p))
		}
	})
	return slices.Sorted(slices.Values(found))
}
