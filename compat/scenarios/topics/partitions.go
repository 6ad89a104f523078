package topics

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// partitionsScenarios test CreatePartitions and DescribeTopicPartitions.
var partitionsScenarios = []scenario.Scenario{
	{ID: "topics.partitions.sets", Level: scenario.Core, Rule: "CreatePartitions sets the number of partitions, and returns INVALID_PARTITIONS if it is not larger.", Sources: []string{"KIP-195"}, Run: testCreatePartitionsIncreasesCount},
	{ID: "topics.partitions.ids", Level: scenario.Core, Rule: "New partitions get the next indexes and can be used.", Sources: []string{"KIP-195"}, Run: testNewPartitionsGetNextIDs},
	{ID: "topics.partitions.validate-only", Level: scenario.Core, Rule: "CreatePartitions with validate_only creates no partition.", Sources: []string{"KIP-195"}, Run: testCreatePartitionsValidateOnly},
	{ID: "topics.partitions.errors", Level: scenario.Core, Rule: "CreatePartitions rejects unknown topics and invalid assignments.", Sources: []string{"KIP-195"}, Run: testCreatePartitionsErrors},
	{ID: "topics.partitions.all-fields", Level: scenario.Detail, Rule: "In every version CreatePartitions returns an error code and a message for each topic.", Sources: []string{"KIP-195"}, Run: testCreatePartitionsResponseFields},
	{ID: "topics.describe-partitions.limit-before-unknown", Level: scenario.Detail, Rule: "When DescribeTopicPartitions reaches its limit, the cursor names the next requested topic even if that topic does not exist.", Sources: []string{"KIP-966"}, Since: "3.8", Run: testDescribeCursorAtUnknownTopic},
}

func testCreatePartitionsIncreasesCount(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.CreatePartitions, 0, 3, func(v int16) {
		topic := t.CreateUniqueTopic(3)
		t.RequireNoErrorCode("3 to 5", t.CreatePartitions(v, topic, 5, nil).ErrorCode)
		t.WaitForPartitions(topic, 5)
		scenario.RequireEqual(t, "partitions", len(t.TopicMetadata(t.NewestAPIVersion(kmsg.Metadata, 8), topic).Partitions), 5)
		for _, n := range []int32{5, 4, 0, -1} {
			got := t.CreatePartitions(v, topic, n, nil)
			t.RequireErrorCode(fmt.Sprintf("5 to %d", n), got.ErrorCode, kerr.InvalidPartitions)
			t.CheckErrorMessage(got.ErrorMessage, "")
		}
	})
}

func testNewPartitionsGetNextIDs(t *scenario.T) {
	topic := t.CreateUniqueTopic(2)
	t.RequireNoErrorCode("2 to 5", t.CreatePartitions(t.NewestAPIVersion(kmsg.CreatePartitions, 1), topic, 5, nil).ErrorCode)
	t.WaitForPartitions(topic, 5)
	seen := map[int32]bool{}
	for _, p := range t.TopicMetadata(t.NewestAPIVersion(kmsg.Metadata, 8), topic).Partitions {
		seen[p.Partition] = true
	}
	for p := range int32(5) {
		scenario.RequireEqual(t, fmt.Sprintf("partition %d exists", p), seen[p], true)
	}
	t.MustProduceToPartition(topic, 4, scenario.NewBatchFromValues("a"))
}

func testCreatePartitionsValidateOnly(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.ForEachAPIVersion(kmsg.CreatePartitions, 0, 3, func(v int16) {
		validate := func(r *kmsg.CreatePartitionsRequest) { r.ValidateOnly = true }
		t.RequireNoErrorCode("validate", t.CreatePartitions(v, topic, 3, validate).ErrorCode)
		t.RequireErrorCode("validate less", t.CreatePartitions(v, topic, 1, validate).ErrorCode, kerr.InvalidPartitions)
		scenario.RequireEqual(t, "partitions", len(t.TopicMetadata(t.NewestAPIVersion(kmsg.Metadata, 8), topic).Partitions), 1)
	})
}

func testCreatePartitionsErrors(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	node := t.CurrentBrokerID()
	assign := func(replicas ...[]int32) func(*kmsg.CreatePartitionsRequest) {
		return func(r *kmsg.CreatePartitionsRequest) {
			for _, rs := range replicas {
				r.Topics[0].Assignment = append(r.Topics[0].Assignment, kmsg.CreatePartitionsRequestTopicAssignment{Replicas: rs})
			}
		}
	}
	t.ForEachAPIVersion(kmsg.CreatePartitions, 0, 3, func(v int16) {
		t.RequireErrorCode("unknown", t.CreatePartitions(v, t.UniqueName("missing"), 3, nil).ErrorCode, kerr.UnknownTopicOrPartition)
		t.RequireErrorCode("too few assignments", t.CreatePartitions(v, topic, 3, assign(t.DefaultReplicaIDs())).ErrorCode, kerr.InvalidReplicaAssignment)
		t.RequireErrorCode("too many", t.CreatePartitions(v, topic, 2, assign(t.DefaultReplicaIDs(), t.DefaultReplicaIDs())).ErrorCode, kerr.InvalidReplicaAssignment)
		t.RequireErrorCode("no such broker", t.CreatePartitions(v, topic, 2, assign([]int32{node + 1000})).ErrorCode, kerr.InvalidReplicaAssignment)
		t.RequireErrorCode("other replication factor", t.CreatePartitions(v, topic, 2, assign([]int32{node, node + 1000})).ErrorCode, kerr.InvalidReplicaAssignment)
		t.CheckDetails(func() {
			req := kmsg.NewPtrCreatePartitionsRequest()
			rt := kmsg.CreatePartitionsRequestTopic{Topic: topic, Count: 3}
			req.Topics = append(req.Topics, rt, rt)
			got := scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.CreatePartitionsResponse](t, v, req).Topics)
			scenario.RequireEqual(t, "topic", got.Topic, topic)
			t.RequireErrorCode("twice", got.ErrorCode, kerr.InvalidRequest)
		})
	})
	scenario.RequireEqual(t, "partitions", len(t.TopicMetadata(t.NewestAPIVersion(kmsg.Metadata, 8), topic).Partitions), 1)
}

func testCreatePartitionsResponseFields(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.CreatePartitions, 0, 3, func(v int16) {
		name, same, missing := t.CreateUniqueTopic(1), t.CreateUniqueTopic(2), t.UniqueName("missing")
		req := &kmsg.CreatePartitionsRequest{TimeoutMillis: 5000}
		for topic, count := range scenario.InOrder(map[string]int32{name: 2, same: 2, missing: 2}) {
			req.Topics = append(req.Topics, kmsg.CreatePartitionsRequestTopic{Topic: topic, Count: count})
		}
		got := scenario.RoundTrip[*kmsg.CreatePartitionsResponse](t, v, req)
		want := &kmsg.CreatePartitionsResponse{Topics: []kmsg.CreatePartitionsResponseTopic{
			{Topic: name},
			{Topic: same, ErrorCode: kerr.InvalidPartitions.Code, ErrorMessage: new("Topic already has 2 partition(s).")},
			{Topic: missing, ErrorCode: kerr.UnknownTopicOrPartition.Code},
		}}
		for _, r := range []*kmsg.CreatePartitionsResponse{got, want} {
			scenario.SortBy(r.Topics, func(rt kmsg.CreatePartitionsResponseTopic) string { return rt.Topic })
		}
		scenario.RequireEqualFields(t, "CreatePartitions", got, want)
	})
}

func testDescribeCursorAtUnknownTopic(t *scenario.T) {
	topic := t.CreateUniqueTopic(2)
	missing := topic + "-missing" // Sorted directly after topic.
	req := &kmsg.DescribeTopicPartitionsRequest{ResponsePartitionLimit: 2}
	for _, name := range []string{missing, topic} {
		req.Topics = append(req.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: name})
	}
	resp := scenario.RoundTrip[*kmsg.DescribeTopicPartitionsResponse](t, 0, req)
	got := scenario.RequireOneElement(t, "topics", resp.Topics)
	scenario.RequireEqual(t, "partitions", len(got.Partitions), 2)
	if resp.NextCursor == nil {
		t.Fatalf("there is no cursor")
	}
	scenario.RequireEqual(t, "topic of the cursor", resp.NextCursor.Topic, missing)
	scenario.RequireEqual(t, "the cursor's partition", resp.NextCursor.Partition, 0)
}
