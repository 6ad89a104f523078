package assign

import (
	"maps"
	"slices"
	"strconv"
	"testing"

	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// TestSimpleIsBalancedAndStable changes the members and partitions of a group several times. It
// checks that each result of SimpleAssignor is balanced, and that a second run changes nothing.
func TestSimpleIsBalancedAndStable(t *testing.T) {
	topics := []kafkaid.ID{{1}, {2}}
	rapid.Check(t, func(t *rapid.T) {
		var target map[string]PartitionSet
		for range 6 {
			ids := rapid.SliceOfNDistinct(rapid.IntRange(0, 15), 1, 12, rapid.ID).Draw(t, "members")
			count, partitions := rapid.IntRange(1, 20).Draw(t, "partitions"), PartitionSet{}
			for n := range int32(count) {
				partitions.Add(topics[n%2], n)
			}
			assignAgain := func() map[string]PartitionSet {
				var g Group
				for _, id := range ids {
					g.Members = append(g.Members, Member{ID: strconv.Itoa(id), Topics: topics, Assigned: target[strconv.Itoa(id)]})
				}
				return SimpleAssignor(g, partitions)
			}
			target = assignAgain()
			var loads []int
			readers := make([]int, count)
			for _, assigned := range target {
				loads = append(loads, assigned.Len())
				for _, n := range slices.Concat(assigned[topics[0]], assigned[topics[1]]) {
					readers[n]++
				}
			}
			if want := (len(ids) + count - 1) / count; slices.Min(readers) != want || slices.Max(readers) != want {
				t.Fatalf("the partitions have %v members, want %d each", readers, want)
			}
			if slices.Min(loads) == 0 || slices.Max(loads)-slices.Min(loads) > 1 {
				t.Fatalf("the members have %v partitions", loads)
			}
			if again := assignAgain(); !maps.EqualFunc(target, again, PartitionSet.Equal) {
				t.Fatalf("without a change, %v became %v", target, again)
			}
		}
	})
}
