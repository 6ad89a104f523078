// Package assign contains the assignors of consumer groups (KIP-848), which decide which member of a
// group reads which partition.
//
// An assignor is a pure function of a Group. The order of the members does not matter, and every
// partition of a subscribed topic goes to exactly one subscriber. Start reading at UniformAssignor,
// which is Kafka's default.
//
// Package group decides when a group gets a new assignment, and how the members move to that
// assignment. No assignor of Kafka 4.4 uses racks; a change of racks only makes the group compute a
// new assignment.
package assign

import (
	"bytes"
	"maps"
	"slices"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// PartitionSet is a set of partitions: for each topic a sorted list, which is never empty.
type PartitionSet map[kafkaid.ID][]int32

// Has reports whether a partition is in the set.
func (p PartitionSet) Has(topic kafkaid.ID, partition int32) bool {
	_, found := slices.BinarySearch(p[topic], partition)
	return found
}

// Add adds a partition.
func (p PartitionSet) Add(topic kafkaid.ID, partition int32) {
	list := p[topic]
	if i, found := slices.BinarySearch(list, partition); !found {
		p[topic] = slices.Insert(list, i, partition)
	}
}

// Topics lists the topics, sorted.
func (p PartitionSet) Topics() []kafkaid.ID { return sortedTopicIDs(maps.Keys(p)) }

// Len returns the number of partitions.
func (p PartitionSet) Len() (n int) {
	for _, list := range p {
		n += len(list)
	}
	return n
}

// Clone copies the set.
func (p PartitionSet) Clone() PartitionSet {
	out := make(PartitionSet, len(p))
	for topic, list := range p {
		out[topic] = slices.Clone(list)
	}
	return out
}

// Equal reports whether both sets are the same.
func (p PartitionSet) Equal(q PartitionSet) bool {
	return maps.EqualFunc(p, q, slices.Equal[[]int32])
}

// IsSubsetOf reports whether q contains all of p.
func (p PartitionSet) IsSubsetOf(q PartitionSet) bool {
	for topic, list := range p {
		for _, n := range list {
			if !q.Has(topic, n) {
				return false
			}
		}
	}
	return true
}

// Overlaps reports whether p and q have a partition in common.
func (p PartitionSet) Overlaps(q PartitionSet) bool {
	for topic, list := range p {
		for _, n := range list {
			if q.Has(topic, n) {
				return true
			}
		}
	}
	return false
}

// Member is a group member as an assignor sees it.
type Member struct {
	ID string
	// Instance is the group.instance.id of a static member.
	Instance *string
	// Topics lists the existing topics to which the member subscribes.
	Topics []kafkaid.ID
	// Assigned is the member's part of the previous target assignment. It may contain
	// deleted topics.
	Assigned PartitionSet
}

// Group describes a consumer group to an assignor. The assignor must not modify it.
type Group struct {
	Members []Member
	// Counts holds the number of partitions of each subscribed topic.
	Counts map[kafkaid.ID]int32
}

// Assignor computes an assignment: the partitions of each member. Members that are
// missing in the result get none.
type Assignor func(Group) map[string]PartitionSet

// Names of Kafka's assignors.
const (
	UniformName = "uniform"
	RangeName   = "range"
)

// AssignorByName returns the assignor with this name.
func AssignorByName(name string) (Assignor, bool) {
	switch name {
	case UniformName:
		return UniformAssignor, true
	case RangeName:
		return RangeAssignor, true
	}
	return nil, false
}

// allSubscribeToSameTopics reports whether all members subscribe to the same topics.
func (g Group) allSubscribeToSameTopics() bool {
	if len(g.Members) == 0 {
		return true
	}
	first := sortedTopicIDs(slices.Values(g.Members[0].Topics))
	for _, m := range g.Members[1:] {
		if slices.Equal(m.Topics, g.Members[0].Topics) {
			continue // The usual case.
		}
		if !slices.Equal(first, sortedTopicIDs(slices.Values(m.Topics))) {
			return false
		}
	}
	return true
}

// membersSortedByID returns the members sorted by id, so that the assignment does not depend on their input
// order.
func (g Group) membersSortedByID() []Member {
	return slices.SortedFunc(slices.Values(g.Members), func(a, b Member) int {
		switch {
		case a.ID < b.ID:
			return -1
		case a.ID > b.ID:
			return 1
		}
		return 0
	})
}

func compareTopicIDs(a, b kafkaid.ID) int { return bytes.Compare(a[:], b[:]) }

// sortedTopicIDs returns topic ids sorted and without duplicates.
func sortedTopicIDs(ids func(func(kafkaid.ID) bool)) []kafkaid.ID {
	return slices.Compact(slices.SortedFunc(ids, compareTopicIDs))
}
