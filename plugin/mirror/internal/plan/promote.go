package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// WatchTime is how long after a promotion the coordinator checks whether producers still write to the source.
const WatchTime = 24 * time.Hour

// Promotion records the promotion of a topic. It is stored before the link is removed, so it does not prove that the promotion has ended.
type Promotion struct {
	At   time.Time `json:"at"`
	Ends []int64   `json:"ends"` // The log end offsets at the promotion, or mirrorstate.Unknown.
	// Stable has the last stable offsets. The promotion aborts the transactions above them, which the source may have committed.
	Stable []int64 `json:"stable,omitempty"`
	// Told has the offsets that `promote --source-is-lost` has reported, so that a repeated command can report them again.
	Told []CopyEnd `json:"told,omitempty"`
	// Cluster is the id that the source had.
	Cluster string `json:"cluster,omitempty"`
	// HasOutlivedCluster is true if the source has had another cluster id since, even if an undone restore has brought the old one back.
	HasOutlivedCluster bool `json:"has_outlived_cluster,omitempty"`
	// SourceID is the id of the source's topic, or empty.
	SourceID string `json:"source_id,omitempty"`
	// IsPending is true until the coordinator has seen the topic without its link. If it is deleted earlier, it counts as a deleted mirror.
	IsPending bool `json:"is_pending,omitempty"`
	// LocalID is the id of the topic here.
	LocalID kafkaid.ID `json:"local_id,omitzero"`
	// Reverse is the value of --reverse: this cluster's name among the sources of the old primary. IsFollowed is true once the old
	// primary mirrors the topic, or the operator has given that up.
	Reverse    string `json:"reverse,omitempty"`
	IsFollowed bool   `json:"is_followed,omitempty"`
	// Agreed has, by group, a checksum of the source's offsets at the promotion, or when both clusters last had the same offsets.
	Agreed map[string]uint32 `json:"agreed,omitempty"`
	// Beyond has the partitions in which the source has records after the end of the copy.
	Beyond []int32 `json:"beyond,omitempty"`
	// IsHidden is true if the source answered the last poll, but did not report the end of each partition.
	IsHidden bool `json:"is_hidden,omitempty"`
	// Shortened has the partitions whose log at the source has become shorter than the copy. Ends and Stable are lowered to match.
	Shortened []int32 `json:"shortened,omitempty"`
}

// CopyEnd tells the operator from which offset on to save the records of a lost source. Its fields are those of mirrorstate.Partition.
type CopyEnd struct {
	Partition  int32 `json:"partition"`
	End        int64 `json:"end"`
	Stable     int64 `json:"stable"`
	IsComplete bool  `json:"is_complete,omitempty"`
}

// IsWatched reports whether the coordinator still checks the source for new records of the promoted topic. p may be nil.
func (p *Promotion) IsWatched(now time.Time) bool {
	return p != nil && p.Reverse == "" && now.Sub(p.At) < WatchTime
}

// Watches is like IsWatched, but has no time limit while group offsets are copied. A group that still produces to the topic at the
// source would get copied offsets whose output is missing here.
func (s Spec) Watches(p *Promotion, now time.Time) bool {
	return p.IsWatched(now) || p != nil && p.Reverse == "" && !s.Ended && s.Choice.Groups != ""
}

// Watch compares the source's high watermarks with the end of the copy. It reports whether it has found a further partition in which
// the source may have uncopied records.
func (p *Promotion) Watch(ends []int64) (news bool) {
	for i, end := range ends {
		if i < len(p.Ends) && 0 <= end && end < p.Ends[i] { // The source has lost records, and will use their offsets again.
			if p.Ends[i], news = end, true; i < len(p.Stable) {
				p.Stable[i] = min(p.Stable[i], end)
			}
			if k := slices.IndexFunc(p.Told, func(e CopyEnd) bool { return e.Partition == int32(i) }); k >= 0 {
				p.Told[k].Stable = min(p.Told[k].Stable, end)
			}
			if !slices.Contains(p.Shortened, int32(i)) {
				p.Shortened = append(p.Shortened, int32(i))
			}
		}
		if (i >= len(p.Ends) && end > 0 || i < len(p.Ends) && end > max(p.Ends[i], 0)) && !slices.Contains(p.Beyond, int32(i)) {
			p.Beyond, news = append(p.Beyond, int32(i)), true
		}
	}
	return news
}

// Stopped names a partition of the topics that cannot catch up until an operator acts, and gives advice. It returns "" if there is none.
func Stopped(w World, reports Reports, topics []string) string {
	for _, name := range topics {
		t := w.Local[name]
		for i := range t.Partitions {
			if p := reports.Of(name, i, t.Link.SinceMs); p.Reason.NeedsOperator() || t.Link.Paused {
				if t.Link.Paused {
					p.Reason, p.Detail = mirrorstate.Paused, ""
				}
				return fmt.Sprintf("%s-%d: %s; %s, or promote it as it is with --source-is-lost", name, i, Explain(p), remedy(w.Name, name, p.Reason))
			}
		}
	}
	return ""
}

// remedy returns the advice for a stopped mirror that blocks a planned promotion.
func remedy(source, topic string, reason mirrorstate.Reason) string {
	switch reason {
	case mirrorstate.Paused:
		return fmt.Sprintf("run `moldau mirror resume %s %s`", source, topic)
	case mirrorstate.Deleted:
		return fmt.Sprintf("delete the copy in this cluster with `moldau topics delete %s`", topic)
	case mirrorstate.Denied:
		return "fix the credentials or their permissions at the source"
	case mirrorstate.OtherCluster:
		return "fix the source's address in " + config.MirrorSources
	case mirrorstate.Corrupt:
		return fmt.Sprintf("repair the topic at the source, run `moldau mirror recopy %s %s` if the corruption is here", source, topic)
	}
	return fmt.Sprintf("save the records that the source lacks and run `moldau mirror recopy %s %s`", source, topic)
}

// Unreported names a partition of the topics on which no leader has reported, or returns "".
func Unreported(w World, reports Reports, topics []string) string {
	for _, name := range topics {
		for i := range w.Local[name].Partitions {
			if p := reports.Of(name, i, w.Local[name].Link.SinceMs); p.Reason == mirrorstate.NoLeader {
				return fmt.Sprintf("%s-%d: %s", name, i, Explain(p))
			}
		}
	}
	return ""
}

// Uncommitted names a partition of the topics whose local high watermark is below the source's in the round, or returns "".
func (r *Round) Uncommitted(reports Reports, topics []string) string {
	for _, name := range topics {
		for i, mark := range r.Topics[name].Marks {
			if reports.Of(name, int32(i), r.Topics[name].SinceMs).Committed < mark {
				return fmt.Sprintf("%s-%d has records that its replicas have not copied", name, i)
			}
		}
	}
	return ""
}

// Unequal names a partition of the topics whose log end differs from the source's high watermark in the round, or returns "".
func (r *Round) Unequal(reports Reports, topics []string) string {
	for _, name := range topics {
		t, has := r.Topics[name]
		if !has || t.Problem != "" {
			return name + ": " + t.Problem
		}
		for i, mark := range t.Marks {
			if p := reports.Of(name, int32(i), t.SinceMs); p.End != mark {
				return fmt.Sprintf("%s-%d: the source's end was %d, and the copy ends at %d", name, i, mark, p.End)
			}
		}
	}
	return ""
}

// Lacking lists the topics that miss records of the source below their log end, where no fetch will bring them: the log starts later
// than the source's, or has a corrupt range. Nil means all topics. text describes the first case.
func (r *Round) Lacking(w World, reports Reports, topics []string) (lacking []string, text string) {
	if topics == nil {
		topics = slices.Sorted(maps.Keys(r.Topics))
	}
	for _, name := range topics {
		for i, start := range r.Topics[name].Starts {
			if p := reports.Of(name, int32(i), r.Topics[name].SinceMs); p.HasCorruptRange {
				lacking, text = append(lacking, name), cmp.Or(text, fmt.Sprintf("%s-%d is corrupt here, which another replica may still repair", name, i))
			} else if end := w.LostEnd(p); end > max(start, 0) {
				lacking, text = append(lacking, name), cmp.Or(text, fmt.Sprintf("%s-%d has lost records before offset %d through corruption", name, i, end))
			} else if start >= 0 && p.Start > start {
				lacking, text = append(lacking, name), cmp.Or(text, fmt.Sprintf("%s-%d begins at offset %d here, and at %d at the source", name, i, p.Start, start))
			} else if start >= 0 && p.FollowerStart > start {
				lacking, text = append(lacking, name), cmp.Or(text, fmt.Sprintf("%s-%d begins at offset %d on a follower here, and at %d at the source", name, i, p.FollowerStart, start))
			}
		}
	}
	return slices.Compact(lacking), text
}

// KnowsStarts reports whether both clusters have reported all log start offsets, so that Lacking can miss nothing. r may be nil.
func (r *Round) KnowsStarts(reports Reports) bool {
	if r == nil {
		return false
	}
	for name, t := range r.Topics {
		for i := range t.Partitions {
			if !t.IsAbsent && (!t.hasStart(i) || reports.Of(name, i, t.SinceMs).Start < 0) {
				return false
			}
		}
	}
	return true
}

func (t RoundTopic) hasStart(partition int32) bool {
	return int(partition) < len(t.Starts) && t.Starts[partition] >= 0
}

// UnknownStart names a partition of the topics whose log start the source has not reported, or returns "".
func (r *Round) UnknownStart(topics []string) string {
	for _, name := range topics {
		t := r.Topics[name]
		for i := range t.Partitions {
			if !t.hasStart(i) {
				return fmt.Sprintf("%s-%d", name, i)
			}
		}
	}
	return ""
}

// StartHints returns, by broker, the hints that advance the local log starts to the source's. It is empty if all replicas are there.
func (r *Round) StartHints(reports Reports, topics []string) map[int32][]mirrorstate.Hint {
	hints := map[int32][]mirrorstate.Hint{}
	for _, name := range topics {
		for i, start := range r.Topics[name].Starts {
			if p := reports.Of(name, int32(i), r.Topics[name].SinceMs); p.ReplicasStart < start && p.Broker >= 0 {
				hints[p.Broker] = append(hints[p.Broker], mirrorstate.Hint{Key: p.Key, Start: start})
			}
		}
	}
	return hints
}

// Changed describes how the source's high watermarks or group offsets in the topics differ in a later round, or returns "".
func (r *Round) Changed(later *Round, topics []string) string {
	isPromoted := map[string]bool{}
	for _, name := range topics {
		isPromoted[name] = true
		if was, now := r.Topics[name].Marks, later.Topics[name].Marks; !slices.Equal(was, now) {
			return fmt.Sprintf("the ends of %s at the source have moved from %v to %v; stop its producers", name, was, now)
		}
	}
	for _, group := range slices.Sorted(maps.Keys(later.Offsets)) {
		for p, o := range later.Offsets[group] {
			if was, had := r.Offsets[group][p]; isPromoted[p.Topic] && (!had || was != o) {
				return fmt.Sprintf("the group %s still commits offsets of %s at the source; stop its consumers", group, p.Topic)
			}
		}
	}
	for _, group := range slices.Sorted(maps.Keys(r.Offsets)) {
		for p := range r.Offsets[group] {
			if _, has := later.Offsets[group][p]; isPromoted[p.Topic] && !has && later.Incomplete == nil {
				return fmt.Sprintf("the source no longer tells an offset of the group %s in %s; check the source, and run the command again", group, p.Topic)
			}
		}
	}
	return ""
}

// IsOlder reports whether one of the given leader epochs is newer than that in which the round read the high watermark.
func (r *Round) IsOlder(topic string, epochs []int32) bool {
	for i, epoch := range r.Topics[topic].Epochs {
		if i < len(epochs) && epoch >= 0 && epochs[i] > epoch {
			return true
		}
	}
	return false
}

// Strayed lists the groups that are further at the source than here in a promoted topic or a reverse mirror, sorted. No round copies
// such an offset.
func (w World) Strayed(source, local Offsets) (groups []string) {
	w.eachFurtherAtSource(source, local, func(group, topic string) {
		if w.Topics[topic].IsPromoted() || w.ReverseMirrors[topic] {
			groups = append(groups, group)
		}
	})
	return slices.Compact(slices.Sorted(slices.Values(groups)))
}

// MayBeReverseMirrors lists the topics that the mirror does not copy, and in which a group is further at the source. The caller must
// read their settings at the source before it calls Strayed.
func (w World) MayBeReverseMirrors(source, local Offsets) (topics []string) {
	chosen, _ := w.Spec.Choice.TopicPattern() // The start command has validated it.
	w.eachFurtherAtSource(source, local, func(_, topic string) {
		if !w.Topics[topic].IsPromoted() && w.Source[topic].Partitions > 0 && (w.Spec.Ended || !chosen.MatchesTopic(topic)) {
			topics = append(topics, topic)
		}
	})
	return slices.Compact(slices.Sorted(slices.Values(topics)))
}

// eachFurtherAtSource visits the offsets that are higher at the source than here, in local topics that do not mirror this source.
func (w World) eachFurtherAtSource(source, local Offsets, visit func(group, topic string)) {
	for group, offsets := range source {
		for p, there := range offsets {
			if here, has := local[group][p]; !w.IsMirror(p.Topic) && p.Partition < w.Local[p.Topic].Partitions && (!has || here.At < there.At) {
				visit(group, p.Topic)
			}
		}
	}
}

// GroupsOf lists the groups of a round that have offsets in the topics, sorted.
func (r *Round) GroupsOf(topics []string) (groups []string) {
	for group, offsets := range r.Offsets {
		for p := range offsets {
			if _, found := slices.BinarySearch(topics, p.Topic); found {
				groups = append(groups, group)
				break
			}
		}
	}
	return slices.Sorted(slices.Values(groups))
}

// LooseLimit returns a limit for Groups.Due that does not wait for the round to end. It caps the offsets in the sorted topics at the
// local last stable offset, and skips all other topics.
func (r *Round) LooseLimit(reports Reports, topics []string) func(client.TopicPartition) int64 {
	return func(p client.TopicPartition) int64 {
		if _, found := slices.BinarySearch(topics, p.Topic); !found {
			return -1
		}
		report := reports.Of(p.Topic, p.Partition, r.Topics[p.Topic].SinceMs)
		return max(report.Stable, report.Start) // An offset below the log start could make a consumer reset to the end.
	}
}

// UnheardSince lists the partitions of the topics that have had no successful fetch since a time, each with its reason.
func UnheardSince(since time.Time, w World, reports Reports, topics []string) (unheard []string) {
	for _, name := range topics {
		for i := range w.Local[name].Partitions {
			if p := reports.Of(name, i, w.Local[name].Link.SinceMs); !isConfirmedAfter(since, reports.AskedAt, p) {
				unheard = append(unheard, fmt.Sprintf("%s-%d: %s", name, i, cmp.Or(Explain(p), "no response was received")))
			}
		}
	}
	return unheard
}
