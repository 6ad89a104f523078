package admin

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// reassignScenarios test reassignments.
var reassignScenarios = []scenario.Scenario{
	{ID: "admin.reassign.none", Level: scenario.Core, Rule: "If no reassignment is in progress, ListPartitionReassignments returns none, and a cancellation returns NO_REASSIGNMENT_IN_PROGRESS.", Sources: []string{"KIP-455"}, Run: testNoReassignmentInProgress},
	{ID: "admin.reassign.errors", Level: scenario.Core, Rule: "Reassignments to unknown brokers, of unknown topics or to no replicas are rejected.", Sources: []string{"KIP-455"}, Run: testReassignErrors},
	{ID: "admin.reassign.same", Level: scenario.Core, Rule: "A reassignment to the current replicas is complete at once.", Sources: []string{"KIP-455"}, Run: testReassignToSameReplicas},
	{ID: "admin.reassign.factor", Level: scenario.Detail, Rule: "From version 1 a request can forbid a change of the replication factor, and the response repeats this flag.", Sources: []string{"KIP-860"}, Since: "4.1", Run: testAllowReplicationFactorChange},
	{ID: "admin.reassign.all-fields", Level: scenario.Detail, Rule: "AlterPartitionReassignments returns an error code and a message for each partition; ListPartitionReassignments returns the running ones.", Sources: []string{"KIP-455"}, Run: testReassignResponses},
}

func reassignPartition(t *scenario.T, version int16, topic string, partition int32, replicas []int32) int16 {
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.Topics = append(req.Topics, kmsg.AlterPartitionAssignmentsRequestTopic{
		Topic:      topic,
		Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Partition: partition, Replicas: replicas}},
	})
	resp := scenario.RoundTrip[*kmsg.AlterPartitionAssignmentsResponse](t, version, req)
	t.RequireNoErrorCode("reassign", resp.ErrorCode)
	return scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", resp.Topics).Partitions).ErrorCode
}

func testNoReassignmentInProgress(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.ForEachAPIVersion(kmsg.AlterPartitionAssignments, 0, 1, func(v int16) {
		t.RequireErrorCode("cancel", reassignPartition(t, v, topic, 0, nil), kerr.NoReassignmentInProgress)
	})
	t.ForEachAPIVersion(kmsg.ListPartitionReassignments, 0, 0, func(v int16) {
		req := kmsg.NewPtrListPartitionReassignmentsRequest()
		rt := kmsg.ListPartitionReassignmentsRequestTopic{Topic: topic, Partitions: []int32{0}}
		req.Topics = append(req.Topics, rt)
		resp := scenario.RoundTrip[*kmsg.ListPartitionReassignmentsResponse](t, v, req)
		t.RequireNoErrorCode("list", resp.ErrorCode)
		scenario.RequireEqual(t, "topics", len(resp.Topics), 0)
		req.Topics = nil
		for _, rt := range scenario.RoundTrip[*kmsg.ListPartitionReassignmentsResponse](t, v, req).Topics {
			scenario.RequireEqual(t, "the topic is in the response", rt.Topic == topic, false)
		}
	})
}

func testReassignErrors(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	node := t.CurrentBrokerID()
	t.ForEachAPIVersion(kmsg.AlterPartitionAssignments, 0, 1, func(v int16) {
		t.RequireErrorCode("unknown broker", reassignPartition(t, v, topic, 0, []int32{node + 1000}), kerr.InvalidReplicaAssignment)
		t.CheckDetails(func() {
			t.RequireErrorCode("no replicas", reassignPartition(t, v, topic, 0, []int32{}), kerr.InvalidReplicaAssignment)
			t.RequireErrorCode("the same broker twice", reassignPartition(t, v, topic, 0, []int32{node, node}), kerr.InvalidReplicaAssignment)
		})
		t.RequireErrorCode("unknown partition", reassignPartition(t, v, topic, 5, []int32{node}), kerr.UnknownTopicOrPartition)
		t.RequireErrorCode("unknown topic", reassignPartition(t, v, t.UniqueName("missing"), 0, []int32{node}), kerr.UnknownTopicOrPartition)
	})
}

func testReassignToSameReplicas(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.ForEachAPIVersion(kmsg.AlterPartitionAssignments, 0, 1, func(v int16) {
		t.RequireNoErrorCode("reassign", reassignPartition(t, v, topic, 0, t.DefaultReplicaIDs()))
		t.MustProduce(topic, scenario.NewBatchFromValues("a"))
	})
}

func testAllowReplicationFactorChange(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.ForEachAPIVersion(kmsg.AlterPartitionAssignments, 1, 1, func(v int16) {
		for _, may := range []bool{true, false} {
			req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
			req.AllowReplicationFactorChange = may
			rt := kmsg.AlterPartitionAssignmentsRequestTopic{Topic: topic}
			for _, replicas := range [][]int32{t.DefaultReplicaIDs(), {}} {
				rt.Partitions = append(rt.Partitions, kmsg.AlterPartitionAssignmentsRequestTopicPartition{Replicas: replicas})
			}
			req.Topics = append(req.Topics, rt)
			resp := scenario.RoundTrip[*kmsg.AlterPartitionAssignmentsResponse](t, v, req)
			t.RequireNoErrorCode("reassign", resp.ErrorCode)
			scenario.RequireEqual(t, "the flag for a changed replication factor", resp.AllowReplicationFactorChange, may)
			partitions := scenario.RequireOneElement(t, "topics", resp.Topics).Partitions
			scenario.RequireEqual(t, "partitions", len(partitions), 2)
			t.RequireNoErrorCode("the same number", partitions[0].ErrorCode)
			t.RequireErrorCode("none", partitions[1].ErrorCode, kerr.InvalidReplicaAssignment)
		}
	})
}

func testReassignResponses(t *scenario.T) {
	topic, missing := t.CreateUniqueTopic(2), t.UniqueName("missing")
	t.ForEachAPIVersion(kmsg.AlterPartitionAssignments, 0, 1, func(v int16) {
		req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
		req.TimeoutMillis = 5000
		add := func(name string, replicas map[int32][]int32) {
			rt := kmsg.AlterPartitionAssignmentsRequestTopic{Topic: name}
			for n, r := range scenario.InOrder(replicas) {
				rt.Partitions = append(rt.Partitions, kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: n, Replicas: r})
			}
			req.Topics = append(req.Topics, rt)
		}
		node := t.DefaultReplicaIDs()
		add(topic, map[int32][]int32{0: node, 1: nil, 2: node, -1: node})
		add(missing, map[int32][]int32{0: node})
		got := scenario.RoundTrip[*kmsg.AlterPartitionAssignmentsResponse](t, v, req)
		refused := func(n int32, e *kerr.Error, says string) kmsg.AlterPartitionAssignmentsResponseTopicPartition {
			return kmsg.AlterPartitionAssignmentsResponseTopicPartition{Partition: n, ErrorCode: e.Code, ErrorMessage: &says}
		}
		want := scenario.BuildPtrWithDefaults(func(r *kmsg.AlterPartitionAssignmentsResponse) {
			r.AllowReplicationFactorChange = true
			r.Topics = []kmsg.AlterPartitionAssignmentsResponseTopic{
				{Topic: topic, Partitions: []kmsg.AlterPartitionAssignmentsResponseTopicPartition{
					refused(-1, kerr.UnknownTopicOrPartition, "Unable to find partition "+topic+":-1."),
					{Partition: 0},
					{Partition: 1, ErrorCode: kerr.NoReassignmentInProgress.Code},
					refused(2, kerr.UnknownTopicOrPartition, "Unable to find partition "+topic+":2."),
				}},
				{Topic: missing, Partitions: []kmsg.AlterPartitionAssignmentsResponseTopicPartition{
					refused(0, kerr.UnknownTopicOrPartition, "Unable to find a topic named "+missing+"."),
				}},
			}
		})
		for _, r := range []*kmsg.AlterPartitionAssignmentsResponse{got, want} {
			scenario.SortBy(r.Topics, func(rt kmsg.AlterPartitionAssignmentsResponseTopic) string { return rt.Topic })
			for _, rt := range r.Topics {
				scenario.SortBy(rt.Partitions, func(p kmsg.AlterPartitionAssignmentsResponseTopicPartition) int32 { return p.Partition })
			}
		}
		scenario.RequireEqualFields(t, "AlterPartitionReassignments", got, want)
	})
	t.ForEachAPIVersion(kmsg.ListPartitionReassignments, 0, 0, func(v int16) {
		req := kmsg.NewPtrListPartitionReassignmentsRequest()
		req.TimeoutMillis = 5000
		req.Topics = []kmsg.ListPartitionReassignmentsRequestTopic{{Topic: topic, Partitions: []int32{0, 1, 2}}}
		scenario.RequireEqualFields(t, "ListPartitionReassignments", scenario.RoundTrip[*kmsg.ListPartitionReassignmentsResponse](t, v, req), kmsg.NewPtrListPartitionReassignmentsResponse())
	})
}
