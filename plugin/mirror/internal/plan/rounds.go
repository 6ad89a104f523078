package plan

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
)

// A Round is one snapshot of the source, from which group offsets are copied. It is read in this order: log start offsets, group
// offsets, high watermarks. So whatever a group produced before its commit lies below those high watermarks, called marks. For
// example, a group reads the topic "in" and writes its results to "out":
//
//  1. The round reads the group's offset 100 in in-0, and then the marks: 120 in in-0 and 80 in out-0, both in leader epoch 3.
//  2. The mirror has in-0 up to 120, but out-0 only up to 60. The round waits, because a failover to offset 100 would now lose the
//     results at offsets 60 to 79. Later rounds begin meanwhile.
//  3. The last stable offset of the local out-0 reaches 80, and both local leaders have fetched from the source since step 1, still
//     in epoch 3. The round ends, and the coordinator commits offset 100 here.
//
// Had the source answered in epoch 4, it might have lost records below 80. The round ends only if the source shows that it has not.
type Round struct {
	Number   int // Rounds are numbered from 1.
	Began    time.Time
	MarkedAt time.Time // A time just after the high watermarks were read.
	Topics   map[string]RoundTopic
	Offsets  Offsets
	Share    map[string]bool // Which groups in Offsets are share groups.
	Strayed  []string        // The groups that still commit at the source in topics that are no longer mirrored.
	// FollowsDiscard is true if this cluster has deleted records of its own producers. Any group first seen in this round may have written them.
	FollowsDiscard bool
	// Incomplete is not nil if some groups could not be read. The offsets of the other groups are still copied.
	Incomplete error
}

// RoundTopic is what a round has read about one topic. The slices have a value for each partition, or mirrorstate.Unknown.
type RoundTopic struct {
	SinceMs       int64
	OwnSinceMs    int64 // Local commits after this time belong to their group; see Topic.OwnSinceMs.
	IsAdopted     bool  // The topic existed before it became a mirror; see config.MirrorLink.
	Starts, Marks []int64
	Epochs        []int32 // The source's leader epochs in which the high watermarks (Marks) were read.
	// Problem says why the source's high watermarks (Marks) are missing. IsAbsent is true if the source's metadata lacks the topic, and
	// IsReplaced if the source has deleted the topic and created it again.
	Problem              string
	IsAbsent, IsReplaced bool
	Partitions           int32 // The local partition count.
}

// IsGone reports whether the source has deleted the topic that the mirror has copied.
func (t RoundTopic) IsGone() bool { return t.IsAbsent || t.IsReplaced }

// Reports has the status that the local leader of each mirror partition has reported. Each report was made after AskedAt.
type Reports struct {
	AskedAt    time.Time
	Partitions map[mirrorstate.Key]mirrorstate.Partition
}

// Of returns the report on a partition, or one with the reason NoLeader if there is none.
func (r Reports) Of(topic string, index int32, sinceMs int64) mirrorstate.Partition {
	key := mirrorstate.Key{Topic: topic, Index: index, SinceMs: sinceMs}
	if p, ok := r.Partitions[key]; ok {
		return p
	}
	const unknown = mirrorstate.Unknown
	return mirrorstate.Partition{
		Key: key, Broker: unknown, Start: unknown, End: unknown, Committed: unknown, Stable: unknown, SourceEnd: unknown, SourceEpoch: unknown, ConfirmedAgo: unknown, SyncedAgo: unknown,
		Reason: mirrorstate.NoLeader, Detail: "no broker of this cluster reports that it leads the partition",
	}
}

// Reported returns the report on each partition of the mirrors, in the order of the topics and partitions.
func (w World) Reported(reports Reports, topics ...string) (all []mirrorstate.Partition) {
	for _, name := range topics {
		for i := range w.Local[name].Partitions {
			all = append(all, reports.Of(name, i, w.Local[name].Link.SinceMs))
		}
	}
	return all
}

// Add adds a report. If two brokers report the same partition, it keeps the one with the higher leader epoch.
func (r Reports) Add(p mirrorstate.Partition) {
	if was, ok := r.Partitions[p.Key]; !ok || was.LeaderEpoch < p.LeaderEpoch {
		r.Partitions[p.Key] = p
	}
}

// HeldBy names a partition that keeps r's group offsets from being committed here, because its local last stable offset is not
// confirmed to have reached the source's high watermark in r. It returns "" if there is none. If topics is nil, it checks all topics.
func (r *Round) HeldBy(reports Reports, topics []string) string {
	if topics == nil {
		topics = slices.Sorted(maps.Keys(r.Topics))
	}
	// unheard names a partition that only awaits its next fetch. Return it only if no partition has a worse reason, because each one
	// is in that state for a moment after a poll.
	unheard := ""
	for _, name := range topics {
		t := r.Topics[name]
		// Skip an absent topic only if all its local leaders report it as deleted, because a missing permission also hides a topic from metadata.
		if t.IsAbsent && !slices.ContainsFunc(indexes(t.Partitions), func(i int32) bool { return reports.Of(name, i, t.SinceMs).Reason != mirrorstate.Deleted }) {
			continue
		}
		if t.Problem != "" {
			return name + ": " + t.Problem
		}
		for i, mark := range t.Marks {
			if why := r.lacks(reports.AskedAt, reports.Of(name, int32(i), t.SinceMs), mark, t.Epochs[i]); why == notHeard && unheard == "" {
				unheard = fmt.Sprintf("%s-%d: %s", name, i, why)
			} else if why != "" && why != notHeard {
				return fmt.Sprintf("%s-%d: %s", name, i, why)
			}
		}
	}
	return unheard
}

// CommitsHeldBy is like HeldBy, but ignores the topics that the source has deleted and created again, because their new records arrive
// only after `moldau mirror recopy`. The offsets of the groups that read those topics are not copied; see GroupsOfReplaced.
func (r *Round) CommitsHeldBy(reports Reports) string {
	topics := make([]string, 0, len(r.Topics))
	for _, name := range slices.Sorted(maps.Keys(r.Topics)) {
		t := r.Topics[name]
		// Ignore a recreated topic only if all its local leaders have stopped copying, because one source broker may have outdated metadata.
		if !t.IsReplaced || slices.ContainsFunc(indexes(t.Partitions), func(i int32) bool {
			reason := reports.Of(name, i, t.SinceMs).Reason
			return reason != mirrorstate.Diverged && reason != mirrorstate.Deleted
		}) {
			topics = append(topics, name)
		}
	}
	return r.HeldBy(reports, topics)
}

// Replaced lists the topics that the source has deleted and created again, sorted.
func (r *Round) Replaced() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.Topics)), func(name string) bool { return !r.Topics[name].IsReplaced })
}

// GroupsOfReplaced lists the groups that have an offset in one of the Replaced topics. Their offsets are not copied, because they
// may also produce to that topic, as Kafka Streams does with its repartition topics.
func (r *Round) GroupsOfReplaced() []string { return r.GroupsOf(r.Replaced()) }

// WithoutGroups returns a shallow copy of r without the offsets of the given groups.
func (r *Round) WithoutGroups(groups []string) *Round {
	rest := *r
	rest.Offsets = maps.Clone(r.Offsets)
	for _, name := range groups {
		delete(rest.Offsets, name)
	}
	return &rest
}

const notHeard = "its leader has not heard from the source since the sync cycle began"

func indexes(n int32) (all []int32) {
	for i := range n {
		all = append(all, i)
	}
	return all
}

func isConfirmedAfter(since, askedAt time.Time, p mirrorstate.Partition) bool {
	return p.ConfirmedAgo >= 0 && askedAt.Add(-p.ConfirmedAgo).After(since)
}

func (r *Round) lacks(askedAt time.Time, p mirrorstate.Partition, mark int64, epoch int32) string {
	// Require a fetch after r's high watermarks were read, because the source may have lost records and reused their offsets.
	isConfirmed := isConfirmedAfter(r.MarkedAt, askedAt, p)
	if mark == mirrorstate.Unknown {
		return "the source did not report its end, or one of its replicas does not confirm its leader"
	}
	// Also wait until the log has all that the source had when the leader last reconnected. The source may have gone back to a disk
	// snapshot meanwhile, and its leader epochs would not show that.
	mark = max(mark, p.ResumedEnd)
	// Compaction at the source may have removed a group's output in favor of newer records with the same keys, so wait for those too.
	switch mark = max(mark, p.ReplacementsEnd); {
	case isConfirmed && epoch >= 0 && p.SourceEpoch >= 0 && p.SourceEpoch != epoch: // The source's new leader may have lost records that were not copied yet.
		return "its leader at the source has changed since the sync cycle began"
	case isConfirmed && p.Stable >= mark:
		return ""
	case p.Reason != "":
		return Explain(p)
	case p.Committed < mark:
		return fmt.Sprintf("the copy is %d offsets behind", mark-p.Committed)
	case p.Stable < mark:
		return fmt.Sprintf("a transaction of the source is open since offset %d", p.Stable)
	}
	return notHeard
}

// Explain says why a partition's leader is not copying records.
func Explain(p mirrorstate.Partition) string {
	if p.Detail == "" {
		return string(p.Reason)
	}
	return fmt.Sprintf("%s (%s)", p.Reason, p.Detail)
}

// Rounds holds the snapshots of the source whose records are not all copied yet, oldest first. It keeps several, because a lagging mirror
// would never catch up with the newest one.
type Rounds struct {
	pending []*Round
	Newest  *Round // The last round that was added, even if it has ended, or nil.
	Last    *Round // The last round that had all groups and whose offsets were committed here, or nil.
	// incompleteSince is when the mirror began to copy the offsets of only some groups, because the others could not be read. It is
	// zero if the last round that ended had all groups.
	incompleteSince time.Time
}

const maxPending = 8

// Add appends a new round to the waiting ones. If too many wait, it drops the one whose two neighbors began closest together.
func (r *Rounds) Add(round *Round) {
	r.pending = slices.DeleteFunc(r.pending, round.hasLessThan)
	if r.pending, r.Newest = append(r.pending, round), round; len(r.pending) <= maxPending {
		return
	}
	span := func(i int) time.Duration { return r.pending[i+1].Began.Sub(r.pending[i-1].Began) }
	drop := 1
	for i := 2; i < len(r.pending)-1; i++ {
		if span(i) < span(drop) {
			drop = i
		}
	}
	r.pending = slices.Delete(r.pending, drop, drop+1)
}

// EachOutdated visits each partition of a waiting round whose high watermark comes from an earlier source leader than the newest round's.
func (r *Rounds) EachOutdated(visit func(*Round, client.TopicPartition)) {
	for _, round := range r.pending {
		for name, t := range round.Topics {
			for i, epoch := range t.Epochs {
				if p := (client.TopicPartition{Topic: name, Partition: int32(i)}); t.Marks[i] >= 0 && 0 <= epoch && epoch < r.Newest.Epoch(p) {
					visit(round, p)
				}
			}
		}
	}
}

// hasLessThan reports whether the source seems to have lost records between the snapshots earlier and r, without an election. That
// is so if a high watermark is lower in r, and its leader epoch is not known to have risen.
func (r *Round) hasLessThan(earlier *Round) bool {
	for name, t := range earlier.Topics {
		for i, was := range t.Marks {
			if now := r.Topics[name].Marks; i < len(now) && now[i] >= 0 && now[i] < was && (t.Epochs[i] < 0 || t.Epochs[i] >= r.Topics[name].Epochs[i]) {
				return true
			}
		}
	}
	return false
}

// MayHaveLostOffsets reports whether the caller must check again that no group offset lies past the end of its leader epoch at the source.
// That is so if, since the earlier snapshot, a source leader has changed or a group has committed with an old epoch. earlier may be nil.
func (r *Round) MayHaveLostOffsets(earlier *Round) bool {
	if earlier == nil || !maps.EqualFunc(r.Topics, earlier.Topics, func(a, b RoundTopic) bool { return slices.Equal(a.Epochs, b.Epochs) }) {
		return true
	}
	return len(r.Offsets.Where(func(group string, p client.TopicPartition, o Offset) bool {
		return o.Epoch > 0 && o.Epoch < r.Epoch(p) && o != earlier.Offsets[group][p]
	})) > 0
}

// Ready returns the newest round whose records are all copied, so that its group offsets may be committed here. It returns nil if there is none.
func (r *Rounds) Ready(reports Reports) *Round {
	for _, round := range slices.Backward(r.pending) {
		if round.CommitsHeldBy(reports) == "" && !round.wouldSkipRecords(r.Newest, reports) {
			return round
		}
	}
	return nil
}

// wouldSkipRecords reports whether a group offset in r lies below the local log start, because the source deleted those records before
// they were copied. The caller then waits for a later snapshot of the source, in which the group has a higher offset.
func (r *Round) wouldSkipRecords(newest *Round, reports Reports) bool {
	return len(r.Offsets.Where(func(_ string, p client.TopicPartition, o Offset) bool {
		if r.Topics[p.Topic].IsReplaced { // The offset belongs to the recreated topic, not to this log.
			return false
		}
		start := reports.Of(p.Topic, p.Partition, r.Topics[p.Topic].SinceMs).Start
		return o.At < start && r.Start(p.Topic, p.Partition) < start && (r == newest || newest.Start(p.Topic, p.Partition) >= start)
	})) > 0
}

// Start returns the source's log start offset of a partition, or 0 if that is unknown. r may be nil.
func (r *Round) Start(topic string, index int32) int64 {
	if r == nil || int(index) >= len(r.Topics[topic].Starts) {
		return 0
	}
	return max(r.Topics[topic].Starts[index], 0)
}

// End records that a round's group offsets are committed here. It removes that round and all earlier ones from the waiting rounds.
func (r *Rounds) End(round *Round) {
	r.pending = slices.DeleteFunc(r.pending, func(p *Round) bool { return p.Number <= round.Number })
	if round.Incomplete == nil {
		r.Last, r.incompleteSince = round, time.Time{}
	} else if r.incompleteSince.IsZero() {
		r.incompleteSince = round.Began
	}
}

// Waiting returns the oldest round whose group offsets still wait to be committed here, or nil.
func (r *Rounds) Waiting() *Round {
	if len(r.pending) == 0 {
		return nil
	}
	return r.pending[0]
}

// Forget removes promoted topics from Newest and Last. It drops all waiting rounds, because those may wait for records of these topics.
func (r *Rounds) Forget(topics []string) {
	r.pending = nil
	for _, round := range []*Round{r.Newest, r.Last} {
		if round != nil {
			for _, topic := range topics {
				delete(round.Topics, topic)
			}
			round.Offsets.Keep(func(topic string, _ int32) bool { _, has := round.Topics[topic]; return has })
		}
	}
}
