package assign

import (
	"cmp"
	"container/heap"
	"slices"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// balanceRounds limits how many balancing passes the assignor makes over the topics. Most groups
// are balanced after one or two passes.
const balanceRounds = 16

// mixedSubscriptionAssignor computes a uniform assignment for members that subscribe to different topics.
// It identifies a member by its index in the members slice, which is sorted by id.
type mixedSubscriptionAssignor struct {
	counts  map[kafkaid.ID]int32
	members []Member
	readers map[kafkaid.ID][]int // The subscribers of each topic.
	owners  map[kafkaid.ID][]int // The member assigned to each partition, or nobody (-1).
	load    []int                // The number of partitions of each member.
}

const nobody = -1

// assignUniformMixedSubscription computes the assignment when members subscribe to different topics. Each member
// keeps its partitions of the topics that it still subscribes to. Each remaining partition
// goes to the subscriber with the fewest partitions. Then partitions move from the most loaded
// to the least loaded members, topic by topic, until the balance no longer improves.
func assignUniformMixedSubscription(g Group) map[string]PartitionSet {
	b := newMixedSubscriptionAssignor(g)
	topics := b.topicsByPartitionsPerSubscriber()
	for _, topic := range topics {
		b.assignUnownedPartitions(topic)
	}
	last := -1 // The last topic with a partition that moved.
	for range balanceRounds {
		for i, topic := range topics {
			if i == last {
				return b.buildAssignment()
			}
			if b.balanceTopic(topic) || last == -1 {
				last = i
			}
		}
	}
	return b.buildAssignment()
}

func newMixedSubscriptionAssignor(g Group) *mixedSubscriptionAssignor {
	b := &mixedSubscriptionAssignor{
		counts: g.Counts, members: g.membersSortedByID(),
		readers: make(map[kafkaid.ID][]int), owners: make(map[kafkaid.ID][]int),
		load: make([]int, len(g.Members)),
	}
	for i, m := range b.members {
		for _, topic := range sortedTopicIDs(slices.Values(m.Topics)) {
			if b.counts[topic] > 0 {
				b.readers[topic] = append(b.readers[topic], i)
			}
		}
	}
	for topic := range b.readers {
		b.owners[topic] = slices.Repeat([]int{nobody}, int(b.counts[topic]))
	}
	for i, m := range b.members {
		topics := newTopicIDSet(m.Topics)
		for topic, list := range m.Assigned {
			owners := b.owners[topic]
			for _, n := range list {
				if topics[topic] && int(n) < len(owners) && owners[n] == nobody {
					owners[n] = i
					b.load[i]++
				}
			}
		}
	}
	return b
}

// topicsByPartitionsPerSubscriber returns the topics sorted by partitions per subscriber, highest first.
// In a tie, the topic with fewer subscribers comes first.
func (b *mixedSubscriptionAssignor) topicsByPartitionsPerSubscriber() []kafkaid.ID {
	topics := sortedTopicIDs(func(yield func(kafkaid.ID) bool) {
		for topic := range b.readers {
			if !yield(topic) {
				return
			}
		}
	})
	slices.SortStableFunc(topics, func(s, t kafkaid.ID) int {
		ns, nt := int64(len(b.readers[s])), int64(len(b.readers[t]))
		return cmp.Or(
			cmp.Compare(int64(b.counts[t])*ns, int64(b.counts[s])*nt),
			cmp.Compare(ns, nt),
		)
	})
	return topics
}

// leastLoadedSubscriber returns the index of the topic's subscriber that has the fewest partitions.
// In a tie, the first such subscriber wins.
func (b *mixedSubscriptionAssignor) leastLoadedSubscriber(topic kafkaid.ID) int {
	return slices.MinFunc(b.readers[topic], func(i, j int) int {
		return cmp.Or(cmp.Compare(b.load[i], b.load[j]), cmp.Compare(i, j))
	})
}

// assignUnownedPartitions assigns the partitions of a topic that have no owner.
func (b *mixedSubscriptionAssignor) assignUnownedPartitions(topic kafkaid.ID) {
	queue := &memberLoadHeap{members: slices.Clone(b.readers[topic]), load: b.load, initialLoad: slices.Clone(b.load)}
	heap.Init(queue)
	for n, owner := range b.owners[topic] {
		if owner == nobody {
			i := queue.members[0]
			b.owners[topic][n] = i
			b.load[i]++
			heap.Fix(queue, 0)
		}
	}
}

// memberLoadHeap is a min-heap of members, ordered by their current number of partitions. Ties are
// broken as in Kafka: first by the number of partitions that each member had when the heap was built,
// and then by member index.
type memberLoadHeap struct {
	members     []int
	load        []int
	initialLoad []int
}

func (q *memberLoadHeap) Len() int      { return len(q.members) }
func (q *memberLoadHeap) Swap(i, j int) { q.members[i], q.members[j] = q.members[j], q.members[i] }

// Push and Pop implement heap.Interface. The heap never grows or shrinks.
func (q *memberLoadHeap) Push(any) {}
func (q *memberLoadHeap) Pop() any { return nil }

func (q *memberLoadHeap) Less(i, j int) bool {
	m, n := q.members[i], q.members[j]
	return cmp.Or(cmp.Compare(q.load[m], q.load[n]), cmp.Compare(q.initialLoad[m], q.initialLoad[n]), cmp.Compare(m, n)) < 0
}

// balanceTopic moves partitions of one topic from the subscriber with the most partitions to the
// subscriber with the fewest. It stops when a move would no longer improve the balance. It reports
// whether any partition moved.
func (b *mixedSubscriptionAssignor) balanceTopic(topic kafkaid.ID) (moved bool) {
	has := make(map[int][]int) // The topic's partitions by owner, sorted.
	for n, owner := range b.owners[topic] {
		has[owner] = append(has[owner], n)
	}
	for {
		to := b.leastLoadedSubscriber(topic)
		from := nobody
		for _, i := range b.readers[topic] {
			if len(has[i]) > 0 && (from == nobody || b.load[i] >= b.load[from]) {
				from = i
			}
		}
		if from == nobody || b.load[from]-b.load[to] <= 1 {
			return moved
		}
		list := has[from]
		n := list[len(list)-1]
		has[from], has[to] = list[:len(list)-1], append(has[to], n)
		b.owners[topic][n] = to
		b.load[from]--
		b.load[to]++
		moved = true
	}
}

func (b *mixedSubscriptionAssignor) buildAssignment() map[string]PartitionSet {
	out := make(map[string]PartitionSet, len(b.members))
	for _, m := range b.members {
		out[m.ID] = make(PartitionSet)
	}
	for topic, owners := range b.owners {
		for n, i := range owners {
			has := out[b.members[i].ID]
			has[topic] = append(has[topic], int32(n))
		}
	}
	return out
}
