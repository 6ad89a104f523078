package scenario

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ReplicaAssignment maps each partition of a topic to its replicas. The first replica is the
// preferred leader.
type ReplicaAssignment map[int32][]int32

// PartitionMetadata returns the metadata of a topic's partitions, sorted by partition index. The
// result is empty if the broker does not know the topic.
func (t *T) PartitionMetadata(topic string) []kmsg.MetadataResponseTopicPartition {
	all := t.TopicMetadata(t.NewestAPIVersion(kmsg.Metadata, 9), topic).Partitions
	SortBy(all, func(p kmsg.MetadataResponseTopicPartition) int32 { return p.Partition })
	return all
}

// StartReassignment starts reassigning partitions to the given replicas. A nil replica list
// cancels that partition's reassignment.
func (t *T) StartReassignment(topic string, to ReplicaAssignment) {
	rt := kmsg.AlterPartitionAssignmentsRequestTopic{Topic: topic}
	for p, replicas := range to {
		rt.Partitions = append(rt.Partitions, kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: p, Replicas: replicas})
	}
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.Topics = append(req.Topics, rt)
	resp := RoundTrip[*kmsg.AlterPartitionAssignmentsResponse](t, 0, req)
	t.RequireNoErrorCode("reassign "+topic, resp.ErrorCode)
	for _, p := range RequireOneElement(t, "topics", resp.Topics).Partitions {
		t.RequireNoErrorCode("reassign "+topic, p.ErrorCode)
	}
}

// ReassignPartitionsAndWait moves partitions to the given replicas and waits until all replicas are in sync.
func (t *T) ReassignPartitionsAndWait(topic string, to ReplicaAssignment) {
	t.StartReassignment(topic, to)
	t.RunOnEachBroker(func() {
		t.WaitUntil(fmt.Sprintf("replicas %v of %s to be in sync", to, topic), func() bool {
			now := t.PartitionMetadata(topic)
			for p, replicas := range to {
				if int(p) >= len(now) || !slices.Equal(now[p].Replicas, replicas) || len(now[p].ISR) != len(replicas) {
					return false
				}
			}
			return true
		})
	})
}

// ElectPreferredLeader asks for the election of a partition's preferred leader and returns the error
// code.
func (t *T) ElectPreferredLeader(topic string, partition int32) int16 {
	req := kmsg.NewPtrElectLeadersRequest()
	req.Topics = []kmsg.ElectLeadersRequestTopic{{Topic: topic, Partitions: []int32{partition}}}
	resp := RoundTrip[*kmsg.ElectLeadersResponse](t, t.NewestAPIVersion(kmsg.ElectLeaders, 2), req)
	t.RequireNoErrorCode("ElectLeaders", resp.ErrorCode)
	return RequireOneElement(t, "partitions", RequireOneElement(t, "topics", resp.Topics).Partitions).ErrorCode
}

// reassignAndElectLeaders reassigns partitions and waits until their preferred leaders serve them.
func (t *T) reassignAndElectLeaders(topic string, to ReplicaAssignment) {
	if len(to) == 0 {
		return
	}
	t.ReassignPartitionsAndWait(topic, to)
	for p, replicas := range to {
		if code := t.ElectPreferredLeader(topic, p); code != kerr.ElectionNotNeeded.Code {
			t.RequireNoErrorCode("elect a leader of "+topic, code)
		}
		t.RunOnBroker(replicas[0], func() {
			t.WaitUntil("the new leader of "+topic, func() bool {
				return t.ListPartitionOffset(t.NewestAPIVersion(kmsg.ListOffsets, 5), topic, p, -1, -1).ErrorCode == 0
			})
		})
	}
}

// MovePartitionLeaders makes a broker the leader of all partitions of a topic. The broker also becomes
// the preferred leader, so that the controller does not move the partitions back.
func (t *T) MovePartitionLeaders(topic string, node int32) {
	to := ReplicaAssignment{}
	for _, p := range t.PartitionMetadata(topic) {
		if p.Leader != node || p.Replicas[0] != node {
			others := slices.DeleteFunc(slices.Clone(p.Replicas), func(n int32) bool { return n == node })
			to[p.Partition] = append([]int32{node}, others...)[:len(p.Replicas)]
		}
	}
	t.reassignAndElectLeaders(topic, to)
}
