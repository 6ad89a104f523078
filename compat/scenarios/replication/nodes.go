package replication

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// three returns the broker under test and the two followers of its topics.
func three(t *scenario.T) (a, b, c int32) {
	nodes := t.Replicas()
	if len(nodes) < 3 {
		t.NotApplicable("the cluster has fewer than three brokers")
	}
	return nodes[0], nodes[1], nodes[2]
}

// inCluster plays a scenario only if there are three brokers.
func inCluster(run func(*scenario.T)) func(*scenario.T) {
	return func(t *scenario.T) {
		three(t)
		run(t)
	}
}

// moveTo moves the leaders of a topic to a broker, and sends the following requests there.
func moveTo(t *scenario.T, topic string, node int32) {
	t.MoveLeaders(topic, node)
	t.Use(node)
}

// partitionOf returns the metadata of a topic's only partition.
func partitionOf(t *scenario.T, topic string) kmsg.MetadataResponseTopicPartition {
	return scenario.One(t, "partitions of "+topic, t.Partitions(topic))
}

// sameNodes fails the scenario unless both lists have the same nodes in any order.
func sameNodes(t *scenario.T, what string, got []int32, want ...int32) {
	scenario.EqualLists(t, what, slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want)))
}

// waitForHighWatermark waits until the broker's replica has this high watermark.
func waitForHighWatermark(t *scenario.T, topic string, hw int64) {
	t.Until(fmt.Sprintf("high watermark %d on broker %d", hw, t.Node()), func() bool {
		got := t.Fetch(11, topic, hw)
		return got.ErrorCode == 0 && got.HighWatermark == hw
	})
}

func fetched(t *scenario.T, resp *kmsg.FetchResponse) kmsg.FetchResponseTopicPartition {
	return scenario.One(t, "partitions", scenario.One(t, "topics", resp.Topics).Partitions)
}

func produced(t *scenario.T, resp *kmsg.ProduceResponse) kmsg.ProduceResponseTopicPartition {
	return scenario.One(t, "partitions", scenario.One(t, "topics", resp.Topics).Partitions)
}

// produceRequest returns a request with one record for partition 0.
func produceRequest(t *scenario.T, version, acks int16, topic, value string) *kmsg.ProduceRequest {
	return t.ProduceRequest(version, acks, topic, scenario.Portion{Records: scenario.PlainBatch(value).Bytes()})
}

// described returns what DescribeTopicPartitions says about a topic's only partition.
func described(t *scenario.T, topic string) kmsg.DescribeTopicPartitionsResponseTopicPartition {
	req := kmsg.NewPtrDescribeTopicPartitionsRequest()
	req.Topics = []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: topic}}
	resp := scenario.Ask[*kmsg.DescribeTopicPartitionsResponse](t, 0, req)
	return scenario.One(t, "partitions", scenario.One(t, "topics", resp.Topics).Partitions)
}
