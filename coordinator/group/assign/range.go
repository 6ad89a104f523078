package assign

import (
	"cmp"
	"slices"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// RangeAssignor gives each member consecutive partitions of each topic. If several topics have the
// same number of partitions and the same subscribers, a member gets the same partition numbers in
// each of those topics. Static members come first, sorted by instance id, so that they keep their
// partitions when they rejoin with a new member id.
func RangeAssignor(g Group) map[string]PartitionSet {
	members := slices.Clone(g.Members)
	slices.SortFunc(members, func(a, b Member) int {
		switch {
		case a.Instance != nil && b.Instance != nil:
			return cmp.Compare(*a.Instance, *b.Instance)
		case a.Instance != nil:
			return -1
		case b.Instance != nil:
			return 1
		}
		return cmp.Compare(a.ID, b.ID)
	})
	readers := make(map[kafkaid.ID]int32)
	for _, m := range members {
		for topic := range newTopicIDSet(m.Topics) {
			readers[topic]++
		}
	}
	given := make(map[kafkaid.ID]struct{ next, larger int32 }, len(readers))
	out := make(map[string]PartitionSet, len(members))
	for _, m := range members {
		has := make(PartitionSet)
		for _, topic := range sortedTopicIDs(slices.Values(m.Topics)) {
			count, n := g.Counts[topic], readers[topic]
			run := given[topic]
			end := run.next + count/n
			if run.larger < count%n {
				end++
				run.larger++
			}
			for p := run.next; p < end; p++ {
				has[topic] = append(has[topic], p)
			}
			run.next = end
			given[topic] = run
		}
		out[m.ID] = has
	}
	return out
}
