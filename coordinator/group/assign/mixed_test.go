package assign

import (
	"testing"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// TestUniformTieGoesToMemberThatBeganWithFewer checks that the uniform assignor breaks a tie between
// two members as Apache Kafka 4.4 does.
func TestUniformTieGoesToMemberThatBeganWithFewer(t *testing.T) {
	onlyA, onlyB, shared := kafkaid.ID{1}, kafkaid.ID{2}, kafkaid.ID{3}
	got := UniformAssignor(Group{
		Counts: map[kafkaid.ID]int32{onlyA: 3, onlyB: 2, shared: 2},
		Members: []Member{
			{ID: "a", Topics: []kafkaid.ID{onlyA, shared}, Assigned: PartitionSet{onlyA: {0, 1, 2}}},
			{ID: "b", Topics: []kafkaid.ID{onlyB, shared}, Assigned: PartitionSet{onlyB: {0}}},
		},
	})
	if len(got["b"][shared]) != 2 {
		t.Errorf("got %v, want both partitions of the shared topic on member b", got)
	}
}
