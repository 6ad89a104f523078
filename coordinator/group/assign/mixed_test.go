package assign

import "testing"

// TestUniformTieGoesToMemberThatBeganWithFewer checks that the uniform assignor breaks a tie between
// two members as Apache Kafka 4.4 does.
func TestUniformTieGoesToMemberThatBeganWithFewer(t *testing.T) {
	onlyA, onlyB, shared := TopicID{1}, TopicID{2}, TopicID{3}
	got := UniformAssignor(Group{
		Counts: map[TopicID]int32{onlyA: 3, onlyB: 2, shared: 2},
		Members: []Member{
			{ID: "a", Topics: []TopicID{onlyA, shared}, Assigned: PartitionSet{onlyA: {0, 1, 2}}},
			{ID: "b", Topics: []TopicID{onlyB, shared}, Assigned: PartitionSet{onlyB: {0}}},
		},
	})
	if len(got["b"][shared]) != 2 {
		t.Errorf("got %v, want both partitions of the shared topic on member b", got)
	}
}
