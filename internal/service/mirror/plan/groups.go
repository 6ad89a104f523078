package plan

import (
	"maps"
	"slices"

	"github.com/moldau-broker/moldau/internal/client"
)

// Offset is a committed offset, or the start offset of a share group.
type Offset struct {
	At       int64
	Metadata string
}

// NoOffset stands for the offset of a group that has none.
const NoOffset = -1

// Offsets has offsets by group and partition.
type Offsets map[string]map[client.TopicPartition]Offset

// Keep removes the offsets of the other partitions, and the groups that are left without any.
func (o Offsets) Keep(keep func(topic string, index int32) bool) {
	maps.DeleteFunc(o, func(_ string, offsets map[client.TopicPartition]Offset) bool {
		maps.DeleteFunc(offsets, func(p client.TopicPartition, _ Offset) bool { return !keep(p.Topic, p.Partition) })
		return len(offsets) == 0
	})
}

// Group lets the coordinator tell its own commits from those of a group that has moved here. It is stored before each
// commit, so that holds after a crash, too.
type Group map[string]*GroupTopic

// GroupTopic has the positions of a group in one mirror.
type GroupTopic struct {
	SinceMs    int64               `json:"since_ms"`
	Partitions map[int32]*Position `json:"partitions"`
}

// Position is the state of a group in one partition.
type Position struct {
	// Here is the offset that was last seen in this cluster. Sent has those that may have been committed over it since.
	Here int64   `json:"here"`
	Sent []int64 `json:"sent,omitempty"`
	// Moved is true if Here is the group's own. It stays until the source's offset is no longer Source.
	Moved  bool  `json:"moved,omitempty"`
	Source int64 `json:"source,omitempty"`

	metadata string
	isSeen   bool // By this coordinator.
	movedIn  int  // The round that has read Source. Earlier ones have older offsets.
}

// maxSent is how many commits in a row may have an unclear outcome.
const maxSent = 4

// Groups has the copied groups of one source. The owner only, one at a time.
type Groups struct {
	ByName map[string]Group
	// Changed has the groups that the caller must store before it commits.
	Changed map[string]bool
}

// NewGroups returns Groups without any.
func NewGroups() *Groups { return &Groups{map[string]Group{}, map[string]bool{}} }

func (g *Groups) position(group string, p client.TopicPartition, sinceMs int64) *Position {
	if t := g.ByName[group][p.Topic]; t != nil && t.SinceMs == sinceMs {
		return t.Partitions[p.Partition]
	}
	return nil
}

// Observe takes a new round, and the offsets that its groups had here before the source was asked for theirs.
func (g *Groups) Observe(round *Round, local Offsets) {
	for name, offsets := range round.Offsets {
		for p, source := range offsets {
			here, has := local[name][p]
			if !has {
				here.At = NoOffset
			}
			sinceMs := round.Topics[p.Topic].SinceMs
			at := g.position(name, p, sinceMs)
			if at == nil { // The source counts, also over an older offset here. That repeats records at worst.
				at = g.add(name, p, sinceMs, here.At)
			}
			if at.observe(here, source.At, round.Number) {
				g.Changed[name] = true
			}
		}
	}
}

func (g *Groups) add(name string, p client.TopicPartition, sinceMs, here int64) *Position {
	if g.ByName[name] == nil {
		g.ByName[name] = Group{}
	}
	t := g.ByName[name][p.Topic]
	if t == nil || t.SinceMs != sinceMs {
		t = &GroupTopic{sinceMs, map[int32]*Position{}}
		g.ByName[name][p.Topic] = t
	}
	t.Partitions[p.Partition], g.Changed[name] = &Position{Here: here}, true
	return t.Partitions[p.Partition]
}

// observe reports whether the stored position has become wrong.
func (at *Position) observe(here Offset, source int64, round int) (changed bool) {
	wasSeen := at.isSeen
	at.isSeen, at.metadata = true, here.Metadata
	switch {
	case here.At == at.Here:
		return false
	case slices.Contains(at.Sent, here.At):
		changed, at.Moved = at.Moved, false
	case !at.Moved && (here.At == NoOffset || !wasSeen && here.At < at.Here):
		changed = true // The offset has expired, or a power cut or a restore has taken the last commits.
	default:
		// While a moved group works, a new coordinator comes to the same result from the stored position.
		changed = !at.Moved || at.Source != source
		at.Moved, at.Source, at.movedIn = true, source, round
	}
	at.Here, at.Sent = here.At, nil
	return changed
}

// Commit is an offset to commit here, if the group still has the offset If.
type Commit struct {
	client.TopicPartition
	Offset

	If       int64
	position *Position
}

// Due returns the commits of a round by group. limit returns the highest offset for a partition, or a negative one to
// leave it out.
func (g *Groups) Due(round *Round, limit func(client.TopicPartition) int64) map[string][]Commit {
	due := map[string][]Commit{}
	for name, offsets := range round.Offsets {
		for p, source := range offsets {
			at, want := g.position(name, p, round.Topics[p.Topic].SinceMs), Offset{min(source.At, limit(p)), source.Metadata}
			switch {
			case at == nil || !at.isSeen || want.At < 0:
			case at.Moved && (round.Number <= at.movedIn || source.At == at.Source):
			case want.At == at.Here && (want.Metadata == at.metadata || at.Moved):
			default:
				if !slices.Contains(at.Sent, want.At) {
					at.Sent, g.Changed[name] = append(at.Sent[max(len(at.Sent)+1-maxSent, 0):], want.At), true
				}
				due[name] = append(due[name], Commit{p, want, at.Here, at})
			}
		}
	}
	return due
}

// Mark returns the high watermark of a partition, or mirrorstate.Unknown.
func (r *Round) Mark(p client.TopicPartition) int64 {
	if marks := r.Topics[p.Topic].Marks; int(p.Partition) < len(marks) {
		return marks[p.Partition]
	}
	return -1
}

// OnCommitted says that a commit has succeeded.
func (c Commit) OnCommitted() {
	at := c.position
	at.Here, at.metadata, at.Sent, at.Moved = c.At, c.Metadata, nil, false
}

// OnRefused says that a commit has certainly not happened, because the group has members or another offset. newest is
// the newest round.
func (g *Groups) OnRefused(group string, c Commit, newest *Round) {
	at := c.position
	at.Sent, g.Changed[group] = slices.DeleteFunc(at.Sent, func(o int64) bool { return o == c.At }), true
	if source, has := newest.Offsets[group][c.TopicPartition]; at.Moved && has { // It must not go back when its members restart.
		at.Source, at.movedIn = source.At, newest.Number
	}
}

// Drop forgets the positions in topics that are no mirrors any more. If listed is not nil, it also forgets the groups
// that are not in it.
func (g *Groups) Drop(w World, listed map[string]bool) {
	maps.DeleteFunc(g.ByName, func(name string, group Group) bool {
		before := len(group)
		maps.DeleteFunc(group, func(topic string, t *GroupTopic) bool {
			return !w.IsMirror(topic) || w.Local[topic].Link.SinceMs != t.SinceMs || listed != nil && !listed[name]
		})
		if len(group) < before {
			g.Changed[name] = true
		}
		return len(group) == 0
	})
}

// Moved lists the groups that have offsets of their own here, sorted.
func (g *Groups) Moved() (names []string) {
	g.each(func(name string, _ client.TopicPartition, at *Position) {
		if at.Moved {
			names = append(names, name)
		}
	})
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// Lowest returns for each partition the lowest offset that the mirror has given to a group. It is 0 while a group waits
// for its first offset.
func (g *Groups) Lowest() map[client.TopicPartition]int64 {
	lowest := map[client.TopicPartition]int64{}
	g.each(func(_ string, p client.TopicPartition, at *Position) {
		if was, has := lowest[p]; !at.Moved && (!has || at.Here < was) {
			lowest[p] = max(at.Here, 0)
		}
	})
	return lowest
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
