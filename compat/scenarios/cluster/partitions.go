package cluster

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// partitionsScenarios test DescribeTopicPartitions.
var partitionsScenarios = []scenario.Scenario{
	{ID: "cluster.topic-partitions.paging", Level: scenario.Core, Rule: "DescribeTopicPartitions returns each partition on exactly one page, and a cursor for the next page.", Sources: []string{"KIP-966"}, Since: "3.8", Run: testDescribePartitionsPaging},
	{ID: "cluster.topic-partitions.topics", Level: scenario.Core, Rule: "DescribeTopicPartitions returns the requested topics, and an error for an unknown one.", Sources: []string{"KIP-966"}, Since: "3.8", Run: testDescribePartitionsSortOrder},
	{ID: "cluster.topic-partitions.cursor", Level: scenario.Detail, Rule: "DescribeTopicPartitions returns INVALID_REQUEST for each topic if the cursor has a negative partition.", Sources: []string{"KIP-966"}, Since: "3.8", Run: testRejectsNegativeCursorPartition},
	{ID: "cluster.topic-partitions.cursor-elsewhere", Level: scenario.Detail, Rule: "The topic of a cursor must be one of the requested topics, else each topic returns INVALID_REQUEST; a request for all topics accepts any cursor.", Sources: []string{"KIP-966"}, Since: "3.8", Run: testCursorTopicMustBeInRequest},
	{ID: "cluster.topic-partitions.limit", Level: scenario.Detail, Rule: "DescribeTopicPartitions treats a partition limit below 1 as 1.", Sources: []string{"KIP-966"}, Since: "3.8", Run: testDescribePartitionsLimit},
	{ID: "cluster.topic-partitions.all-fields", Level: scenario.Detail, Rule: "DescribeTopicPartitions returns every field of topics and partitions, and the cursor of the next page.", Sources: []string{"KIP-966"}, Since: "3.8", Run: testDescribeTopicPartitionsResponse},
	{ID: "cluster.topic-partitions.empty-name", Level: scenario.Detail, Rule: "An empty topic name fails all topics of a DescribeTopicPartitions request with UNKNOWN_SERVER_ERROR.", Sources: []string{"DescribeTopicPartitionsRequestHandler.java"}, Since: "3.8", Run: testDescribePartitionsOfEmptyName},
}

func describeTopicPartitions(t *scenario.T, limit int32, cursor *kmsg.DescribeTopicPartitionsRequestCursor, topics ...string) *kmsg.DescribeTopicPartitionsResponse {
	req := &kmsg.DescribeTopicPartitionsRequest{ResponsePartitionLimit: limit, Cursor: cursor}
	for _, name := range topics {
		req.Topics = append(req.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: name})
	}
	return scenario.RoundTrip[*kmsg.DescribeTopicPartitionsResponse](t, 0, req)
}

func testDescribePartitionsPaging(t *scenario.T) {
	topic := t.CreateUniqueTopic(5)
	var seen []int32
	var cursor *kmsg.DescribeTopicPartitionsRequestCursor
	for range 4 {
		resp := describeTopicPartitions(t, 2, cursor, topic)
		rt := scenario.RequireOneElement(t, "topics", resp.Topics)
		t.RequireNoErrorCode("topic", rt.ErrorCode)
		t.RequireStringEqual("name", rt.Topic, topic)
		scenario.RequireEqual(t, "id", rt.TopicID, t.TopicID(topic))
		for _, p := range rt.Partitions {
			t.RequireNoErrorCode("partition", p.ErrorCode)
			scenario.RequireEqual(t, "leader", p.LeaderID, t.CurrentBrokerID())
			scenario.CheckDetail(t, "leader epoch", p.LeaderEpoch, 0)
			seen = append(seen, p.Partition)
		}
		if resp.NextCursor == nil {
			break
		}
		scenario.RequireEqual(t, "next topic", resp.NextCursor.Topic, topic)
		scenario.RequireEqual(t, "next partition", resp.NextCursor.Partition, int32(len(seen)))
		cursor = &kmsg.DescribeTopicPartitionsRequestCursor{Topic: resp.NextCursor.Topic, Partition: resp.NextCursor.Partition}
	}
	scenario.RequireEqualLists(t, "partitions", seen, []int32{0, 1, 2, 3, 4})
}

func testDescribePartitionsSortOrder(t *scenario.T) {
	a, b, missing := t.UniqueName("a"), t.UniqueName("b"), t.UniqueName("missing")
	t.CreateTopic(a, 2)
	t.CreateTopic(b, 1)
	resp := describeTopicPartitions(t, 100, nil, b, missing, a, "a b")
	var names []string
	for _, rt := range resp.Topics {
		names = append(names, *rt.Topic)
		switch *rt.Topic {
		case missing:
			t.RequireErrorCode("unknown", rt.ErrorCode, kerr.UnknownTopicOrPartition)
		case "a b":
			t.CheckDetails(func() { t.RequireErrorCode("bad name", rt.ErrorCode, kerr.InvalidTopicException) })
		default:
			t.RequireNoErrorCode(*rt.Topic, rt.ErrorCode)
			scenario.CheckDetail(t, "operations", rt.AuthorizedOperations, scenario.TopicOperations)
		}
	}
	t.CheckDetails(func() { scenario.RequireEqualLists(t, "topics", names, []string{"a b", a, b, missing}) })
	scenario.RequireEqual(t, "next page", resp.NextCursor == nil, true)
	found := 0
	for _, rt := range describeTopicPartitions(t, 2000, nil).Topics {
		if *rt.Topic == a || *rt.Topic == b {
			found++
		}
	}
	scenario.RequireEqual(t, "found among all topics", found, 2)
}

func testRejectsNegativeCursorPartition(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	c := kmsg.DescribeTopicPartitionsRequestCursor{Topic: topic, Partition: -1}
	rt := scenario.RequireOneElement(t, "topics", describeTopicPartitions(t, 10, &c, topic).Topics)
	t.RequireStringEqual("topic", rt.Topic, topic)
	t.RequireErrorCode("negative partition", rt.ErrorCode, kerr.InvalidRequest)
	scenario.RequireEqual(t, "partitions", len(rt.Partitions), 0)
}

func testCursorTopicMustBeInRequest(t *scenario.T) {
	a, b, c := t.UniqueName("a"), t.UniqueName("b"), t.UniqueName("c")
	for _, name := range []string{a, b, c} {
		t.CreateTopic(name, 1)
	}
	cursor := kmsg.NewDescribeTopicPartitionsRequestCursor()
	for _, at := range []string{b, t.UniqueName("missing"), ""} {
		cursor.Topic = at
		resp := describeTopicPartitions(t, 10, &cursor, a, c)
		scenario.RequireEqual(t, "topics", len(resp.Topics), 2)
		for _, rt := range resp.Topics {
			t.RequireErrorCode("cursor at "+at, rt.ErrorCode, kerr.InvalidRequest)
			scenario.RequireEqual(t, "partitions", len(rt.Partitions), 0)
		}
	}
	cursor.Topic = a + "." // This name sorts between a and b, and the request does not list it.
	found := false
	for _, rt := range describeTopicPartitions(t, 2000, &cursor).Topics {
		t.RequireNoErrorCode("one topic, with a cursor", rt.ErrorCode)
		found = found || *rt.Topic == b
		scenario.RequireEqual(t, *rt.Topic+" is before the cursor", *rt.Topic < cursor.Topic, false)
	}
	scenario.RequireEqual(t, "all topics after the cursor, including the next one", found, true)
}

func testDescribePartitionsLimit(t *scenario.T) {
	topic := t.CreateUniqueTopic(3)
	for _, limit := range []int32{0, -1, -100} {
		resp := describeTopicPartitions(t, limit, nil, topic)
		scenario.RequireEqual(t, fmt.Sprint("partitions with limit ", limit), len(scenario.RequireOneElement(t, "topics", resp.Topics).Partitions), 1)
		if resp.NextCursor == nil {
			t.Fatalf("there is no cursor after the first of three partitions")
		}
		scenario.RequireEqual(t, "next partition", resp.NextCursor.Partition, 1)
	}
	other := topic + "b"
	t.CreateTopic(other, 1)
	resp := describeTopicPartitions(t, 3, nil, topic, other)
	scenario.RequireEqual(t, "partitions up to the limit", len(scenario.RequireOneElement(t, "topics", resp.Topics).Partitions), 3)
	if resp.NextCursor == nil {
		t.Fatalf("there is no cursor before the second topic")
	}
	scenario.RequireEqual(t, "next topic", resp.NextCursor.Topic, other)
	scenario.RequireEqual(t, "next partition", resp.NextCursor.Partition, 0)
}

func testDescribeTopicPartitionsResponse(t *scenario.T) {
	a, b, missing := t.UniqueName("a"), t.UniqueName("b"), t.UniqueName("missing")
	t.CreateTopic(a, 2)
	t.CreateTopic(b, 3)
	topic := func(name string, first, behind int32) kmsg.DescribeTopicPartitionsResponseTopic {
		return scenario.BuildWithDefaults(func(rt *kmsg.DescribeTopicPartitionsResponseTopic) {
			rt.Topic, rt.TopicID, rt.AuthorizedOperations = &name, t.TopicID(name), scenario.TopicOperations
			for p := first; p < behind; p++ {
				rt.Partitions = append(rt.Partitions, scenario.BuildWithDefaults(func(rp *kmsg.DescribeTopicPartitionsResponseTopicPartition) {
					rp.Partition, rp.LeaderID, rp.LeaderEpoch = p, t.CurrentBrokerID(), 0
					rp.Replicas, rp.ISR = t.DefaultReplicaIDs(), t.DefaultReplicaIDs()
					rp.EligibleLeaderReplicas, rp.LastKnownELR = []int32{}, []int32{}
				}))
			}
		})
	}
	unknown := func(name string, e *kerr.Error) kmsg.DescribeTopicPartitionsResponseTopic {
		return scenario.BuildWithDefaults(func(rt *kmsg.DescribeTopicPartitionsResponseTopic) {
			rt.Topic, rt.ErrorCode, rt.AuthorizedOperations = &name, e.Code, scenario.TopicOperations
		})
	}
	cursor := func(topic string, partition int32) *kmsg.DescribeTopicPartitionsResponseNextCursor {
		return scenario.BuildPtrWithDefaults(func(c *kmsg.DescribeTopicPartitionsResponseNextCursor) { c.Topic, c.Partition = topic, partition })
	}
	answer := func(next *kmsg.DescribeTopicPartitionsResponseNextCursor, topics ...kmsg.DescribeTopicPartitionsResponseTopic) *kmsg.DescribeTopicPartitionsResponse {
		return scenario.BuildPtrWithDefaults(func(r *kmsg.DescribeTopicPartitionsResponse) { r.NextCursor, r.Topics = next, topics })
	}
	bad := unknown("a b", kerr.InvalidTopicException)
	scenario.RequireEqualFields(t, "all", describeTopicPartitions(t, 100, nil, b, missing, a, "a b"),
		answer(nil, bad, topic(a, 0, 2), topic(b, 0, 3), unknown(missing, kerr.UnknownTopicOrPartition)))
	scenario.RequireEqualFields(t, "as many partitions as there are", describeTopicPartitions(t, 5, nil, b, a), answer(nil, topic(a, 0, 2), topic(b, 0, 3)))
	scenario.RequireEqualFields(t, "one fewer", describeTopicPartitions(t, 4, nil, b, a), answer(cursor(b, 2), topic(a, 0, 2), topic(b, 0, 2)))
	scenario.RequireEqualFields(t, "all partitions of the first topic", describeTopicPartitions(t, 2, nil, b, a), answer(cursor(b, 0), topic(a, 0, 2)))
	from := func(topic string, partition int32) *kmsg.DescribeTopicPartitionsRequestCursor {
		return scenario.BuildPtrWithDefaults(func(c *kmsg.DescribeTopicPartitionsRequestCursor) { c.Topic, c.Partition = topic, partition })
	}
	scenario.RequireEqualFields(t, "from a partition of the cursor", describeTopicPartitions(t, 5, from(b, 1), b, a), answer(nil, topic(b, 1, 3)))
	scenario.RequireEqualFields(t, "the last", describeTopicPartitions(t, 5, from(b, 2), b, a), answer(nil, topic(b, 2, 3)))
	scenario.RequireEqualFields(t, "from after the last partition", describeTopicPartitions(t, 5, from(a, 2), b, a), answer(nil, topic(a, 2, 2), topic(b, 0, 3)))
	refused := unknown(a, kerr.InvalidRequest)
	refused.AuthorizedOperations = scenario.NotAsked
	scenario.RequireEqualFields(t, "from a negative partition", describeTopicPartitions(t, 5, from(a, -1), a), answer(nil, refused))
}

func testDescribePartitionsOfEmptyName(t *scenario.T) {
	resp := describeTopicPartitions(t, 10, nil, t.CreateUniqueTopic(1), "")
	scenario.RequireEqual(t, "topics", len(resp.Topics), 2)
	for _, topic := range resp.Topics {
		t.RequireErrorCode("topic", topic.ErrorCode, kerr.UnknownServerError)
	}
}
