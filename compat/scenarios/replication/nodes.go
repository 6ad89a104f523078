package replication

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// threeBrokerIDsOrSkip returns three node ids: the broker under test and the two followers of its
// topics. It skips the scenario if the cluster has fewer than three brokers.
func threeBrokerIDsOrSkip(t *scenario.T) (a, b, c int32) {
	nodes := t.DefaultReplicaIDs()
	if len(nodes) < 3 {
		t.Skipf("the cluster has fewer than three brokers")
	}
	return nodes[0], nodes[1], nodes[2]
}

// makeScenarioRequireThreeBrokers wraps a scenario function so that it runs only if the cluster has at least three
// brokers.
func makeScenarioRequireThreeBrokers(run func(*scenario.T)) func(*scenario.T) {
	return func(t *scenario.T) {
		threeBrokerIDsOrSkip(t)
		run(t)
	}
}

// moveLeadersToBroker makes the given broker the leader of all partitions of a topic, and directs
// subsequent requests to that broker.
func moveLeadersToBroker(t *scenario.T, topic string, node int32) {
	t.MovePartitionLeaders(topic, node)
	t.SetCurrentBroker(node)
}

// singlePartitionMetadata returns the metadata of a topic's only partition.
func singlePartitionMetadata(t *scenario.T, topic string) kmsg.MetadataResponseTopicPartition {
	return scenario.RequireOneElement(t, "partitions of "+topic, t.PartitionMetadata(topic))
}

// checkSameNodeIDs fails the scenario unless both lists have the same nodes in any order.
func checkSameNodeIDs(t *scenario.T, what string, got []int32, want ...int32) {
	scenario.RequireEqualLists(t, what, slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want)))
}

// waitForHighWatermark waits until the current broker reports the high watermark hw for partition 0
// of the topic.
func waitForHighWatermark(t *scenario.T, topic string, hw int64) {
	t.WaitUntil(fmt.Sprintf("high watermark %d on broker %d", hw, t.CurrentBrokerID()), func() bool {
		got := t.Fetch(11, topic, hw)
		return got.ErrorCode == 0 && got.HighWatermark == hw
	})
}

func onlyPartitionOfFetchResponse(t *scenario.T, resp *kmsg.FetchResponse) kmsg.FetchResponseTopicPartition {
	return scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", resp.Topics).Partitions)
}

func onlyPartitionOfProduceResponse(t *scenario.T, resp *kmsg.ProduceResponse) kmsg.ProduceResponseTopicPartition {
	return scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", resp.Topics).Partitions)
}

// newProduceRequest returns a request with one record for partition 0.
func newProduceRequest(t *scenario.T, version, acks int16, topic, value string) *kmsg.ProduceRequest {
	return t.NewProduceRequest(version, acks, topic, scenario.PartitionToProduce{Records: scenario.NewBatchFromValues(value).Bytes()})
}

// describePartition returns what DescribeTopicPartitions says about a topic's only partition.
func describePartition(t *scenario.T, topic string) kmsg.DescribeTopicPartitionsResponseTopicPartition {
	req := kmsg.NewPtrDescribeTopicPartitionsRequest()
	req.Topics = []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: topic}}
	resp := scenario.RoundTrip[*kmsg.DescribeTopicPartitionsResponse](t, 0, req)
	return scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", resp.Topics).Partitions)
}
