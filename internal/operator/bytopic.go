package operator

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/internal/operator/placement"
)

// ByTopic joins the refusals of a topic that have the same reason, and puts the user's topics before the internal ones.
// Otherwise the 50 partitions of __consumer_offsets would hide what the user can act on.
func (s *State) ByTopic(refusals []placement.Refusal) (joined []placement.Refusal) {
	type kind struct{ topic, reason string }
	var kinds []kind
	partitions := map[kind][]string{}
	for _, r := range slices.SortedStableFunc(slices.Values(refusals), s.userTopicsFirst) {
		k := kind{topicOf(r), r.Reason}
		if partitions[k] == nil {
			kinds = append(kinds, k)
		}
		partitions[k] = append(partitions[k], r.Partition)
	}
	for _, k := range kinds {
		name := partitions[k][0]
		if more := len(partitions[k]) - 1; more > 0 {
			name += fmt.Sprintf(" (and %d more of %s)", more, k.topic)
		}
		joined = append(joined, placement.Refusal{Partition: name, Reason: k.reason})
	}
	return joined
}

func (s *State) userTopicsFirst(a, b placement.Refusal) int {
	rank := map[bool]int{true: 1}
	return cmp.Compare(rank[s.internal[topicOf(a)]], rank[s.internal[topicOf(b)]])
}

func topicOf(r placement.Refusal) string { return r.Partition[:strings.LastIndex(r.Partition, "-")] }
