package assign

import (
	"slices"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// SimpleName is the name of the assignor of share groups.
const SimpleName = "simple"

// SimpleAssignor assigns partitions to the members of a share group (KIP-932), in which several
// members may read the same partition. It assigns only the partitions in assignable, and does not use
// Group.Counts. It follows these rules:
//   - Every partition gets the same number of members. That number is the smallest that leaves no
//     member idle.
//   - The partition counts of any two members differ by at most one.
//   - Members keep their previous partitions where the first two rules allow it.
//
// If the members subscribe to different topics, the rules apply to each topic separately.
func SimpleAssignor(g Group, assignable PartitionSet) map[string]PartitionSet {
	members, target := g.membersSortedByID(), map[string]PartitionSet{}
	subscribers, subscribed := map[kafkaid.ID][]Member{}, PartitionSet{}
	for _, m := range members {
		target[m.ID] = PartitionSet{}
		for _, topic := range m.Topics {
			if partitions := assignable[topic]; len(partitions) > 0 {
				subscribers[topic], subscribed[topic] = append(subscribers[topic], m), partitions
			}
		}
	}
	if len(subscribed) > 0 && g.allSubscribeToSameTopics() {
		assignShareGroupPartitions(members, subscribed, target)
		return target
	}
	for topic, partitions := range subscribed {
		assignShareGroupPartitions(subscribers[topic], PartitionSet{topic: partitions}, target)
	}
	return target
}

// shareAssignmentBuilder holds the working state while partitions are assigned to members that all
// subscribe to the same topics.
type shareAssignmentBuilder struct {
	members             []Member
	partitions          PartitionSet
	topics              []kafkaid.ID // The sorted topic ids of the field partitions.
	membersPerPartition int
	readers             map[topicPartition][]int // The members that read each partition, as indexes into members.
	loads               []int                    // The number of partitions of each member.
}

type topicPartition struct {
	topic  kafkaid.ID
	number int32
}

// assignShareGroupPartitions distributes the partitions among the members and adds the result to the target
// map. There must be at least one member and one partition.
func assignShareGroupPartitions(members []Member, partitions PartitionSet, target map[string]PartitionSet) {
	count := partitions.Len()
	s := shareAssignmentBuilder{
		members: members, partitions: partitions, topics: partitions.Topics(),
		membersPerPartition: (len(members) + count - 1) / count,
		readers:             map[topicPartition][]int{}, loads: make([]int, len(members)),
	}
	total := count * s.membersPerPartition
	minLoad, extras := total/len(members), total%len(members)
	for i := range members {
		s.keepPreviousPartitions(i, minLoad)
	}
	for i := 0; i < len(members) && extras > 0; i++ {
		if s.keepPreviousPartitions(i, minLoad+1); s.loads[i] > minLoad {
			extras--
		}
	}
	for _, topic := range s.topics {
		for _, n := range partitions[topic] {
			p := topicPartition{topic, n}
			for len(s.readers[p]) < s.membersPerPartition {
				s.assignToMember(p, s.findLeastLoadedMember(s.readers[p]))
			}
			for _, i := range s.readers[p] {
				target[members[i].ID].Add(topic, n)
			}
		}
	}
}

func (s *shareAssignmentBuilder) assignToMember(p topicPartition, member int) {
	s.readers[p] = append(s.readers[p], member)
	s.loads[member]++
}

// keepPreviousPartitions gives a member its previous partitions, until it has maxLoad partitions.
func (s *shareAssignmentBuilder) keepPreviousPartitions(member, maxLoad int) {
	for _, topic := range s.topics {
		for _, n := range s.members[member].Assigned[topic] {
			p := topicPartition{topic, n}
			if s.loads[member] < maxLoad && s.partitions.Has(topic, n) &&
				len(s.readers[p]) < s.membersPerPartition && !slices.Contains(s.readers[p], member) {
				s.assignToMember(p, member)
			}
		}
	}
}

func (s *shareAssignmentBuilder) findLeastLoadedMember(except []int) int {
	best := -1
	for i, load := range s.loads {
		if (best < 0 || load < s.loads[best]) && !slices.Contains(except, i) {
			best = i
		}
	}
	return best
}
