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

// Promotion records that a mirror topic is made writable. It is stored before the topic changes, so it does not prove that the promotion finished.
type Promotion struct {
	At   time.Time `json:"at"`
	Ends []int64   `json:"ends"` // The log end offsets at the promotion, or mirrorstate.Unknown.
	// Stable has each partition's last stable offset at the promotion. The promotion aborts the transactions that are open from
	// there on, even if the source has committed them.
	Stable []int64 `json:"stable,omitempty"`
	// Told has the end offsets of the partitions as `promote --source-is-lost` reported them, so that a repeated command can report them again.
	Told []CopyEnd `json:"told,omitempty"`
	// Cluster is the cluster id of the source that the topic was mirrored from.
	Cluster string `json:"cluster,omitempty"`
	// HasOutlivedCluster is true if a restore has given the source a new cluster id since the promotion. It stays true if the restore is undone.
	HasOutlivedCluster bool `json:"has_outlived_cluster,omitempty"`
	// SourceID is the topic id at the source. It is empty if the source has no topic ids.
	SourceID string `json:"source_id,omitempty"`
	// IsPending is true until the coordinator has seen the topic become writable.
	IsPending bool `json:"is_pending,omitempty"`
	// PromotionsBefore is the number of promotions that the controller had counted before this one. If its count is still the same,
	// this promotion has not taken effect.
	PromotionsBefore int64 `json:"promotions_before,omitempty"`
	// LocalID is the topic id in this cluster.
	LocalID kafkaid.ID `json:"local_id,omitzero"`
	// Reverse is the value of --reverse: the source name under which the old primary knows this cluster. IsFollowed is true once the
	// old primary mirrors the topic, or the operator has stopped waiting for that with `promote --source-is-lost`.
	Reverse    string `json:"reverse,omitempty"`
	IsFollowed bool   `json:"is_followed,omitempty"`
	// Agreed has, by group, a checksum of the group's offsets at the source. It is taken at the promotion, and again whenever they
	// equal the local offsets. A different checksum shows that the group still runs at the source.
	Agreed map[string]uint32 `json:"agreed,omitempty"`
	// Beyond lists the partitions in which the source has records at or above Ends, which were never copied.
	Beyond []int32 `json:"beyond,omitempty"`
	// IsHidden is true if the source was reachable at the last check, but did not report the high watermark of each partition.
	IsHidden bool `json:"is_hidden,omitempty"`
	// Shortened lists the partitions whose high watermark at the source has fallen below Ends. Ends and Stable are then lowered to match.
	Shortened []int32 `json:"shortened,omitempty"`
}

// CopyEnd says how far one partition was copied when its source was lost. If the source returns, the operator must rescue the
// records past these offsets. See mirrorstate.Partition for the fields.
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

// Watches reports whether the coordinator must still check the source for new records in a promoted topic. It checks for WatchTime
// after the promotion, and beyond that for as long as it copies group offsets. A group that still produces to the topic at the
// source would otherwise get its offsets copied without a warning, although its output is missing here.
func (s Spec) Watches(p *Promotion, now time.Time) bool {
	return p.IsWatched(now) || p != nil && p.Reverse == "" && !s.Ended && s.Choice.Groups != ""
}

// Watch compares ends, the source's present high watermarks, with the log end offsets at the promotion. It reports whether it has newly
// found a partition in which the source has more records than were copied, or has lost copied records.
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
	for _, p := range w.Reported(reports, topics...) {
		if w.Local[p.Topic].Link.Paused {
			p.Reason, p.Detail = mirrorstate.Paused, ""
		} else if !p.Reason.NeedsOperator() {
			continue
		}
		return fmt.Sprintf("%s-%d: %s; %s, or promote it as it is with --source-is-lost", p.Topic, p.Index, Explain(p), remedy(w.Name, p.Topic, p.Reason))
	}
	return ""
}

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
	for _, p := range w.Reported(reports, topics...) {
		if p.Reason == mirrorstate.NoLeader {
			return fmt.Sprintf("%s-%d: %s", p.Topic, p.Index, Explain(p))
		}
	}
	return ""
}

// Uncommitted names a partition of the topics whose local high watermark is below the source's high watermark in r, or returns "".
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

// Unequal names a partition of the topics whose local log end offset differs from the source's high watermark in r, or returns "".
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

// Lacking lists the topics that lack source records which no further fetch will bring, because the local log starts later than the
// source's, or is corrupt. If topics is nil, it checks all topics. text describes the first such partition.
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
			if !t.IsAbsent && (valueOr(t.Starts, i, mirrorstate.Unknown) < 0 || reports.Of(name, i, t.SinceMs).Start < 0) {
				return false
			}
		}
	}
	return true
}

// UnknownStart names a partition of the topics whose log start the source has not reported, or returns "".
func (r *Round) UnknownStart(topics []string) string {
	for _, name := range topics {
		t := r.Topics[name]
		for i := range t.Partitions {
			if valueOr(t.Starts, i, mirrorstate.Unknown) < 0 {
				return fmt.Sprintf("%s-%d", name, i)
			}
		}
	}
	return ""
}

// StartHints returns, by broker, the requests that advance the local log starts to the source's. It is empty if no replica starts lower.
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

// Changed describes how the source's high watermarks or group offsets in the topics differ between r and a later snapshot, or returns "".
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

// IsOlder reports whether a partition of the topic has changed its leader at the source since the snapshot r. epochs has the present leader epochs.
func (r *Round) IsOlder(topic string, epochs []int32) bool {
	for i, epoch := range r.Topics[topic].Epochs {
		if i < len(epochs) && epoch >= 0 && epochs[i] > epoch {
			return true
		}
	}
	return false
}

// Strayed lists the groups whose offset is higher at the source than here, in a promoted topic or in a topic that the source mirrors
// from this cluster, sorted. The mirror never copies such an offset.
func (w World) Strayed(source, local Offsets) []string {
	return source.Where(func(group string, p client.TopicPartition, there Offset) bool {
		return w.isFurtherAtSource(p, there, local.of(group, p)) && (w.Topics[p.Topic].IsPromoted() || w.ReverseMirrors[p.Topic])
	})
}

// MayBeReverseMirrors lists the topics that this cluster does not copy, and in which a group's offset is higher at the source. The
// source may mirror them from this cluster. The caller must read their settings at the source to find out, before it calls Strayed.
func (w World) MayBeReverseMirrors(source, local Offsets) (topics []string) {
	chosen, _ := w.Spec.Choice.TopicPattern() // The start command has validated the pattern.
	for group, offsets := range source {
		for p, there := range offsets {
			isUncopied := !w.Topics[p.Topic].IsPromoted() && w.Source[p.Topic].Partitions > 0
			if isUncopied && w.isFurtherAtSource(p, there, local.of(group, p)) && (w.Spec.Ended || !chosen.MatchesTopic(p.Topic)) {
				topics = append(topics, p.Topic)
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(topics)))
}

// isFurtherAtSource reports whether a group's offset is higher at the source than here, in a local topic that does not mirror this source.
func (w World) isFurtherAtSource(p client.TopicPartition, there, here Offset) bool {
	return !w.IsMirror(p.Topic) && p.Partition < w.Local[p.Topic].Partitions && here.At < there.At
}

// GroupsOf lists the groups that have an offset at the source in one of the topics. topics and the result are sorted.
func (r *Round) GroupsOf(topics []string) (groups []string) {
	return r.Offsets.GroupsIn(topics, func(string, Offset) bool { return true })
}

// LooseLimit returns a limit function for Groups.Due, for committing r's group offsets even if not all records have been copied. It
// caps each offset at the local last stable offset, and skips any topic that is not in the sorted topics.
func (r *Round) LooseLimit(reports Reports, topics []string) func(client.TopicPartition) int64 {
	return func(p client.TopicPartition) int64 {
		if _, found := slices.BinarySearch(topics, p.Topic); !found {
			return -1
		}
		report := reports.Of(p.Topic, p.Partition, r.Topics[p.Topic].SinceMs)
		return max(report.Stable, report.Start) // An offset below the log start could make a consumer reset to the end.
	}
}

// UnheardSince lists the partitions of the topics whose leaders have not fetched successfully from the source after since, each with the reason.
func UnheardSince(since time.Time, w World, reports Reports, topics []string) (unheard []string) {
	for _, p := range w.Reported(reports, topics...) {
		if !isConfirmedAfter(since, reports.AskedAt, p) {
			unheard = append(unheard, fmt.Sprintf("%s-%d: %s", p.Topic, p.Index, cmp.Or(Explain(p), "no response was received")))
		}
	}
	return unheard
}
