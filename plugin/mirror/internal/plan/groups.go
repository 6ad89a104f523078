package plan

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
)

// Offset is a committed offset, or the start offset of a share group.
type Offset struct {
	At       int64
	Metadata string
	// IsCopy and CommitMs say whether the mirror or a client has committed a local offset. Both are zero for share groups.
	IsCopy   bool  // A mirror has committed the offset.
	CommitMs int64 // When a client committed the offset, in Unix milliseconds.
	// Epoch is the leader epoch that the group committed with the offset at the source. Only values above 0 count, because the Go
	// client sarama and Kafka's offset reset for share groups both write 0 when they know no epoch.
	Epoch int32
}

// NoOffset stands for the offset of a group that has none.
const NoOffset = -1

// Offsets has offsets by group and partition.
type Offsets map[string]map[client.TopicPartition]Offset

func (o Offsets) of(group string, p client.TopicPartition) Offset {
	if offset, has := o[group][p]; has {
		return offset
	}
	return Offset{At: NoOffset}
}

// Where lists the groups that have an offset for which matches returns true, sorted.
func (o Offsets) Where(matches func(group string, p client.TopicPartition, at Offset) bool) (groups []string) {
	for group, offsets := range o {
		for p, at := range offsets {
			if matches(group, p, at) {
				groups = append(groups, group)
				break
			}
		}
	}
	slices.Sort(groups)
	return groups
}

// GroupsIn is like Where, but looks only at the offsets in the sorted topics.
func (o Offsets) GroupsIn(topics []string, counts func(group string, at Offset) bool) []string {
	return o.Where(func(group string, p client.TopicPartition, at Offset) bool {
		_, found := slices.BinarySearch(topics, p.Topic)
		return found && counts(group, at)
	})
}

// Keep removes the offsets for which keep returns false, and the groups that then have none.
func (o Offsets) Keep(keep func(topic string, index int32) bool) {
	maps.DeleteFunc(o, func(_ string, offsets map[client.TopicPartition]Offset) bool {
		maps.DeleteFunc(offsets, func(p client.TopicPartition, _ Offset) bool { return !keep(p.Topic, p.Partition) })
		return len(offsets) == 0
	})
}

// Group has the Positions of one group, by topic. The mirror coordinator stores it before each offset commit, so that it survives a crash.
type Group map[string]*GroupTopic

// GroupTopic has a group's Position for each partition of one mirror topic.
type GroupTopic struct {
	SinceMs    int64               `json:"since_ms"`
	Partitions map[int32]*Position `json:"partitions"`
	IsShare    bool                `json:"is_share,omitempty"`
}

// IsShare reports whether g is a share group.
func (g Group) IsShare() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(g)), func(t *GroupTopic) bool { return t.IsShare })
}

// GroupSet has the groups that the mirror coordinator stores under one kind of key.
type GroupSet struct {
	ByName map[string]Group
	// Changed names the groups whose positions have changed. The caller must store them before it commits any offset.
	Changed map[string]bool
}

func newGroupSet() GroupSet { return GroupSet{map[string]Group{}, map[string]bool{}} }

// set stores the position of a group in a partition. It first drops the group's positions in an earlier mirror of the topic.
func (s GroupSet) set(name string, p client.TopicPartition, sinceMs int64, at *Position) *GroupTopic {
	if s.ByName[name] == nil {
		s.ByName[name] = Group{}
	}
	t := s.ByName[name][p.Topic]
	if t == nil || t.SinceMs != sinceMs {
		t = &GroupTopic{SinceMs: sinceMs, Partitions: map[int32]*Position{}}
	}
	s.ByName[name][p.Topic], t.Partitions[p.Partition], s.Changed[name] = t, at, true
	return t
}

// Forget drops the positions of each pair of a group and a topic for which isGone returns true.
func (s GroupSet) Forget(isGone func(group, topic string, sinceMs int64) bool) {
	maps.DeleteFunc(s.ByName, func(name string, group Group) bool {
		before := len(group)
		if maps.DeleteFunc(group, func(topic string, t *GroupTopic) bool { return isGone(name, topic, t.SinceMs) }); len(group) < before {
			s.Changed[name] = true
		}
		return len(group) == 0
	})
}

// Groups tracks the groups whose offsets are copied from one source. It is not safe for concurrent use.
type Groups struct {
	GroupSet
	ShareCopies ShareCopies

	retention time.Duration
}

// NewGroups returns a Groups that tracks no group yet. retention is this cluster's offsets.retention.minutes.
func NewGroups(retention time.Duration) *Groups {
	return &Groups{newGroupSet(), ShareCopies{newGroupSet()}, retention}
}

func (g *Groups) position(group string, p client.TopicPartition, sinceMs int64) *Position {
	return g.ByName[group].position(p, sinceMs)
}

func (g Group) position(p client.TopicPartition, sinceMs int64) *Position {
	if t := g[p.Topic]; t != nil && t.SinceMs == sinceMs {
		return t.Partitions[p.Partition]
	}
	return nil
}

// Observe updates the positions from round, a new snapshot of the source. local has this cluster's group offsets, which the caller must
// have read before the source's. In local, a group that was read and has no offsets must have an empty map.
func (g *Groups) Observe(round *Round, local Offsets) {
	for name, offsets := range round.Offsets {
		hasChanged := g.hasChangedAtSource(round, name)
		for p, source := range offsets {
			here, t := local.of(name, p), round.Topics[p.Topic]
			at := g.position(name, p, t.SinceMs)
			if at == nil {
				if at = (&Position{Here: here.At, Seen: NoOffset}); round.Share[name] {
					at = g.ShareCopies.firstPosition(name, p, t.SinceMs, t.IsAdopted, here.At)
				}
				at.MayLackResults = round.FollowsDiscard
				g.set(name, p, t.SinceMs, at).IsShare = round.Share[name]
			}
			if at.observe(here, source.At, at.isOwn(here, cmp.Or(t.OwnSinceMs, t.SinceMs), round.Share[name]), hasChanged) {
				g.Changed[name] = true
			}
		}
	}
	// The source may no longer have the offsets of a group that has moved. Still notice if an operator deletes that group here.
	g.each(func(name string, p client.TopicPartition, at *Position) {
		if _, has := round.Offsets[name][p]; has || round.Incomplete != nil {
			return
		}
		at.refusals = 0 // The source no longer has the offset, so the mirror has stopped trying to commit it.
		if here := local.of(name, p); at.Moved && local[name] != nil && at.observe(here, at.Seen, here.At != NoOffset, false) {
			g.Changed[name] = true
		}
	})
}

// hasChangedAtSource reports whether a group has committed a new offset at the source since the last poll. Offsets in a topic that
// the mirror sees the group read for the first time do not count. They may be old, for example if the topic was added to the mirror
// later.
func (g *Groups) hasChangedAtSource(round *Round, name string) bool {
	for p, source := range round.Offsets[name] {
		if t := g.ByName[name][p.Topic]; t != nil && len(t.Partitions) > 0 && t.SinceMs == round.Topics[p.Topic].SinceMs {
			if at := t.Partitions[p.Partition]; at == nil || at.Seen != source.At {
				return true
			}
		}
	}
	return false
}

// Recall brings the tracked offsets up to date when the source is lost, so that no poll can do that. local has this cluster's group
// offsets, and unread names the groups whose offsets could not be read, which Recall skips.
//
// It returns the groups whose consumers have begun to commit here since the last poll. It does not record those commits, so that a
// repeated command warns about the same groups again.
func (g *Groups) Recall(w World, local Offsets, unread map[string]error) (unseen []string) {
	return g.where(func(name string, p client.TopicPartition, at *Position) bool {
		here, has := local[name][p]
		if unread[name] != nil {
			return false
		}
		if !has || here.IsCopy || !at.Moved && slices.Contains(at.Sent, here.At) {
			at.Here, at.Moved, at.IsDisputed, at.commitMs = local.of(name, p).At, false, false, 0
		}
		return !at.Moved && here.At > at.Here && has && w.IsMirror(p.Topic)
	})
}

// Relink keeps the groups' tracked offsets in a topic after the source was restored from a backup. sinceMs identifies the topic's new mirror setting.
func (g *Groups) Relink(topic string, sinceMs int64) {
	for _, s := range []GroupSet{g.GroupSet, g.ShareCopies.GroupSet} {
		for name, group := range s.ByName {
			if t := group[topic]; t != nil {
				t.SinceMs, s.Changed[name] = sinceMs, true
			}
		}
	}
}

// Mark returns the source's high watermark of a partition, or mirrorstate.Unknown.
func (r *Round) Mark(p client.TopicPartition) int64 {
	return valueOr(r.Topics[p.Topic].Marks, p.Partition, mirrorstate.Unknown)
}

// Epoch returns the source's leader epoch of a partition, or mirrorstate.Unknown.
func (r *Round) Epoch(p client.TopicPartition) int32 {
	return valueOr(r.Topics[p.Topic].Epochs, p.Partition, mirrorstate.Unknown)
}

// valueOr returns the value of a partition, or fallback if the list is too short.
func valueOr[T any](byPartition []T, index int32, fallback T) T {
	if int(index) < len(byPartition) {
		return byPartition[index]
	}
	return fallback
}

// Drop forgets the positions in topics that are no longer mirrors. If listed is not nil, it also forgets the groups not in it.
func (g *Groups) Drop(w World, listed map[string]bool) {
	isGone := func(_, topic string, sinceMs int64) bool {
		return !w.IsMirror(topic) || w.Local[topic].Link.SinceMs != sinceMs
	}
	isUnlisted := func(name string) bool { return listed != nil && !listed[name] }
	g.each(func(name string, p client.TopicPartition, at *Position) {
		if t := g.ByName[name][p.Topic]; t.IsShare && isUnlisted(name) {
			g.ShareCopies.remember(name, p, t.SinceMs, at)
		}
	})
	g.ShareCopies.Forget(isGone)
	g.Forget(func(name, topic string, sinceMs int64) bool { return isUnlisted(name) || isGone(name, topic, sinceMs) })
}

// KeepTopics makes the mirror remember which topics a group reads, while the group's offsets cannot be read. If such a topic was
// replaced by a new mirror, Drop would forget it. KeepTopics instead assigns the group's entry to the new mirror, without its
// outdated offsets.
func (g *Groups) KeepTopics(w World, name string) {
	for topic, t := range g.ByName[name] {
		if sinceMs := w.Local[topic].Link.SinceMs; w.IsMirror(topic) && sinceMs != t.SinceMs {
			t.SinceMs, t.Partitions, g.Changed[name] = sinceMs, map[int32]*Position{}, true
		}
	}
}

// Moved lists the groups whose own consumers have committed here, sorted.
func (g *Groups) Moved() []string {
	return g.where(func(_ string, _ client.TopicPartition, at *Position) bool {
		return at.Moved
	})
}

// HasMoved reports whether the group's own consumers have committed its local offset in a partition.
func (g *Groups) HasMoved(group string, p client.TopicPartition) bool {
	t := g.ByName[group][p.Topic]
	return t != nil && t.Partitions[p.Partition] != nil && t.Partitions[p.Partition].Moved
}

// HasLeftCopy reports whether the group's own consumers have committed a local offset that differs from the group's offset at the source.
func (g *Groups) HasLeftCopy(group string, p client.TopicPartition) bool {
	if !g.HasMoved(group, p) {
		return false
	}
	at := g.ByName[group][p.Topic].Partitions[p.Partition]
	return at.Here != at.Seen
}

func (g *Groups) where(matches func(group string, p client.TopicPartition, at *Position) bool) (names []string) {
	g.each(func(name string, p client.TopicPartition, at *Position) {
		if matches(name, p, at) {
			names = append(names, name)
		}
	})
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

func (g *Groups) each(visit func(group string, p client.TopicPartition, at *Position)) {
	for name, group := range g.ByName {
		for topic, t := range group {
			for index, at := range t.Partitions {
				visit(name, client.TopicPartition{Topic: topic, Partition: index}, at)
			}
		}
	}
}
