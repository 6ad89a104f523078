package assign

import (
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// UniformAssignor distributes the partitions evenly and moves as few as possible. If all members
// subscribe to the same topics, their numbers of partitions differ by at most one.
// Otherwise the result is as even as the subscriptions allow.
func UniformAssignor(g Group) map[string]PartitionSet {
	if len(g.Members) == 0 {
		return nil
	}
	if g.allSubscribeToSameTopics() {
		return assignUniformSameSubscription(g)
	}
	return assignUniformMixedSubscription(g)
}

// memberPartitionQuota records how many more partitions a member can be assigned.
type memberPartitionQuota struct {
	member string
	room   int
}

// assignUniformSameSubscription computes the assignment when all members subscribe to the same topics. Each
// member keeps its current partitions up to its fair share. The remaining partitions go to
// members that are below their share.
func assignUniformSameSubscription(g Group) map[string]PartitionSet {
	members := g.membersSortedByID()
	topics := sortedTopicIDs(func(yield func(kafkaid.ID) bool) {
		for _, id := range members[0].Topics {
			if !yield(id) {
				return
			}
		}
	})
	total := 0
	for _, id := range topics {
		total += int(g.Counts[id])
	}
	a := sameSubscriptionAssignor{
		share: total / len(members), larger: total % len(members),
		out: make(map[string]PartitionSet, len(members)), taken: make(PartitionSet),
	}
	if total == 0 {
		return a.out
	}
	for i, m := range members {
		a.keepOwnedPartitions(m, g.Counts, newTopicIDSet(topics), len(members)-i)
	}
	a.assignRemainingPartitions(topics, g.Counts)
	return a.out
}

// sameSubscriptionAssignor computes a uniform assignment for members that all subscribe to the same
// topics.
type sameSubscriptionAssignor struct {
	share  int // The number of partitions for each member.
	larger int // How many of the remaining members get one extra partition.
	room   []memberPartitionQuota
	out    map[string]PartitionSet
	taken  PartitionSet
}

// keepOwnedPartitions lets a member keep its current partitions, up to its fair share. The argument
// "left" counts the members that still have to be processed, including m.
func (a *sameSubscriptionAssignor) keepOwnedPartitions(m Member, counts map[kafkaid.ID]int32, topics map[kafkaid.ID]bool, left int) {
	room, one := a.share, a.larger > 0
	if one {
		room++
	}
	kept := make(PartitionSet, len(m.Assigned))
	for _, topic := range m.Assigned.Topics() {
		if !topics[topic] {
			continue
		}
		for _, n := range m.Assigned[topic] {
			// If the previous target assignment lists a partition for several members, the
			// first member keeps the partition.
			if room == 0 || n >= counts[topic] || a.taken.Has(topic, n) {
				continue
			}
			kept[topic] = append(kept[topic], n)
			a.taken.Add(topic, n)
			room--
		}
	}
	if room > 0 && one && left > a.larger {
		// Some members must get one extra partition, because the partitions do not divide evenly.
		// This member does not currently own enough partitions to keep an extra one. Leave the extra
		// partition for a later member that may already own it, so that fewer partitions move.
		room--
		one = false
	}
	if one {
		a.larger--
	}
	if room > 0 {
		a.room = append(a.room, memberPartitionQuota{m.ID, room})
	}
	a.out[m.ID] = kept
}

// assignRemainingPartitions assigns the partitions that no member has kept.
func (a *sameSubscriptionAssignor) assignRemainingPartitions(topics []kafkaid.ID, counts map[kafkaid.ID]int32) {
	for _, topic := range topics {
		for n := range counts[topic] {
			if a.taken.Has(topic, n) {
				continue
			}
			if len(a.room) == 0 {
				panic("BUG: partitions are left, and no member has room")
			}
			next := &a.room[0]
			a.out[next.member].Add(topic, n)
			if next.room--; next.room == 0 {
				a.room = a.room[1:]
			}
		}
	}
}

func newTopicIDSet(topics []kafkaid.ID) map[kafkaid.ID]bool {
	set := make(map[kafkaid.ID]bool, len(topics))
	for _, id := range topics {
		set[id] = true
	}
	return set
}
