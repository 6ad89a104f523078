package replication

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// followerScenarios test what a broker answers for a partition that it does not lead.
var followerScenarios = []scenario.Scenario{
	{ID: "replication.follower.rejects", Level: scenario.Core, Rule: "A follower and a broker without a replica return NOT_LEADER_OR_FOLLOWER for requests that need the leader.", Sources: []string{"Partition.scala"}, Since: "2.6", Run: testFollowerReturnsNotLeader},
	{ID: "replication.follower.acks-0", Level: scenario.Core, Rule: "A follower closes the connection after a Produce with acks=0, so that the client refreshes its metadata.", Sources: []string{"KafkaApis.scala"}, Run: testAcks0ProduceToFollower},
	{ID: "replication.follower.fetch", Level: scenario.Core, Rule: "From version 11 a consumer can fetch from a follower, which has the same bytes as the leader.", Sources: []string{"KIP-392"}, Since: "2.4", Run: testFetchFromFollower},
	{ID: "replication.follower.fetch-waits", Level: scenario.Core, Rule: "A fetch that waits at a follower returns when a new record is committed.", Sources: []string{"KIP-392"}, Since: "3.4", Run: testFetchFromFollowerWaitsForData},
	{ID: "replication.follower.acks-all", Level: scenario.Detail, Rule: "When a Produce with acks=all returns, every in-sync replica has the records.", Sources: []string{"Partition.scala"}, Run: makeScenarioRequireThreeBrokers(testAcksAllReplicatesToISR)},
	{ID: "replication.follower.delete-records", Level: scenario.Core, Rule: "When DeleteRecords returns, every follower has moved its log start.", Sources: []string{"KIP-107"}, Since: "2.4", Run: makeScenarioRequireThreeBrokers(testFollowersApplyDeleteRecords)},
	{ID: "replication.hint.produce", Level: scenario.Core, Rule: "From version 10 a Produce to the wrong broker returns the leader, its epoch and its address.", Sources: []string{"KIP-951"}, Since: "3.7", Run: testProduceErrorIncludesCurrentLeader},
	{ID: "replication.hint.fetch", Level: scenario.Core, Rule: "From version 16 a Fetch with an old epoch or to the wrong broker returns the leader, its epoch and its address.", Sources: []string{"KIP-951"}, Since: "3.7", Run: testFetchErrorIncludesCurrentLeader},
}

// createTopicLedBySecondBroker creates a topic with one record. Of the three brokers that
// threeBrokerIDsOrSkip returns, the first becomes a follower, the second becomes the leader, and the
// third has no replica. The scenario's later requests go to the leader.
func createTopicLedBySecondBroker(t *scenario.T) string {
	a, b, c := threeBrokerIDsOrSkip(t)
	topic := t.CreateUniqueTopic(1)
	t.ReassignPartitionsAndWait(topic, scenario.ReplicaAssignment{0: {a, b}})
	moveLeadersToBroker(t, topic, b)
	t.MustProduce(topic, scenario.NewBatchFromValues("a"))
	t.RunOnBroker(c, func() {
		t.WaitUntil("the deletion of the third replica", func() bool { return !brokerHasPartitionLog(t, topic) })
	})
	return topic
}

func testFollowerReturnsNotLeader(t *scenario.T) {
	a, _, c := threeBrokerIDsOrSkip(t)
	topic, want := createTopicLedBySecondBroker(t), kerr.NotLeaderForPartition
	for role, node := range scenario.InOrder(map[string]int32{"a follower": a, "no replica": c}) {
		t.SetCurrentBroker(node)
		t.ForEachAPIVersion(kmsg.Produce, 3, 13, func(v int16) {
			t.RequireErrorCode(role, t.Produce(v, topic, scenario.NewBatchFromValues("b").Bytes()).ErrorCode, want)
		})
		t.ForEachAPIVersion(kmsg.Fetch, 4, 10, func(v int16) { t.RequireErrorCode(role, t.Fetch(v, topic, 0).ErrorCode, want) })
		t.ForEachAPIVersion(kmsg.ListOffsets, 1, 10, func(v int16) { t.RequireErrorCode(role, t.ListOffset(v, topic, -1).ErrorCode, want) })
		t.ForEachAPIVersion(kmsg.OffsetForLeaderEpoch, 2, 4, func(v int16) { t.RequireErrorCode(role, t.OffsetForLeaderEpoch(v, topic, 0, -1, 0).ErrorCode, want) })
		t.ForEachAPIVersion(kmsg.DeleteRecords, 0, 2, func(v int16) { t.RequireErrorCode(role, t.DeletePartitionRecords(v, topic, 0, 1).ErrorCode, want) })
	}
}

func testAcks0ProduceToFollower(t *scenario.T) {
	_, b, _ := threeBrokerIDsOrSkip(t)
	topic := t.CreateUniqueTopic(1)
	t.SetCurrentBroker(b)
	t.SendRequest(t.Conn(), 7, newProduceRequest(t, 7, 0, topic, "a"))
	t.RequireConnClosed(t.Conn())
}

func testFetchFromFollower(t *scenario.T) {
	_, b, _ := threeBrokerIDsOrSkip(t)
	topic := t.CreateUniqueTopic(1, "message.timestamp.type=LogAppendTime")
	for codec := range int16(5) {
		t.MustProduce(topic, scenario.NewBatchFromTimestamps(codec, 1, 2))
	}
	want := t.Fetch(11, topic, 0).RecordBatches
	t.SetCurrentBroker(b)
	waitForHighWatermark(t, topic, 10)
	t.ForEachAPIVersion(kmsg.Fetch, 11, 18, func(v int16) {
		got := t.Fetch(v, topic, 0)
		t.RequireNoErrorCode("fetch", got.ErrorCode)
		scenario.RequireEqualLists(t, "bytes", got.RecordBatches, want)
		scenario.RequireEqual(t, "stable offset", got.LastStableOffset, 10)
		t.RequireErrorCode("fetch beyond the end", t.Fetch(v, topic, 11).ErrorCode, kerr.OffsetOutOfRange)
	})
}

// startLongPollFetch sends a Fetch request whose maximum wait exceeds the scenario's time limit. It
// returns a function that reads the response.
func startLongPollFetch(t *scenario.T, version int16, topic string, offset int64) func() kmsg.FetchResponseTopicPartition {
	conn, req := t.Dial(), t.NewFetchRequest(version, topic, scenario.PartitionToFetch{Offset: offset})
	req.MaxWaitMillis = 600_000
	sent := t.SendRequest(conn, version, req)
	return func() kmsg.FetchResponseTopicPartition {
		return onlyPartitionOfFetchResponse(t, scenario.ReceiveResponse[*kmsg.FetchResponse](t, conn, sent))
	}
}

func testFetchFromFollowerWaitsForData(t *scenario.T) {
	a, b, _ := threeBrokerIDsOrSkip(t)
	topic := t.CreateUniqueTopic(1)
	t.SetCurrentBroker(b)
	waitForHighWatermark(t, topic, 0)
	receive := startLongPollFetch(t, 11, topic, 0)
	t.SetCurrentBroker(a)
	t.MustProduce(topic, scenario.NewBatchFromValues("a"))
	scenario.RequireEqualLists(t, "values", scenario.RecordValues(t.DecodeRecords(receive().RecordBatches)), []string{"a"})
}

func testAcksAllReplicatesToISR(t *scenario.T) {
	topic := t.CreateUniqueTopic(1, "min.insync.replicas=3")
	req := scenario.NewListOffsetsRequest(topic, 0, -1, -1)
	req.ReplicaID = -2 // Kafka's debugging replica id: even a follower returns its log end offset.
	for range 10 {
		end := t.MustProduce(topic, scenario.NewBatchFromValues("a")) + 1
		for _, node := range t.DefaultReplicaIDs() {
			t.RunOnBroker(node, func() {
				got := scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.ListOffsetsResponse](t, 4, req).Topics).Partitions)
				t.RequireNoErrorCode("ListOffsets on broker "+t.CurrentBrokerIDString(), got.ErrorCode)
				scenario.RequireEqual(t, "log end on broker "+t.CurrentBrokerIDString(), got.Offset, end)
			})
		}
	}
}

func testFollowersApplyDeleteRecords(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduce(topic, scenario.NewBatchFromValues("a", "b", "c"))
	got := t.DeleteRecords(topic, 2)
	t.RequireNoErrorCode("delete records", got.ErrorCode)
	scenario.RequireEqual(t, "low watermark", got.LowWatermark, 2)
	for _, node := range t.DefaultReplicaIDs() {
		t.SetCurrentBroker(node)
		t.RequireErrorCode("fetch from broker "+t.CurrentBrokerIDString(), t.Fetch(11, topic, 1).ErrorCode, kerr.OffsetOutOfRange)
		scenario.RequireEqual(t, "log start on broker "+t.CurrentBrokerIDString(), t.Fetch(11, topic, 2).LogStartOffset, 2)
	}
}

func testProduceErrorIncludesCurrentLeader(t *scenario.T) {
	a, b, c := threeBrokerIDsOrSkip(t)
	topic := createTopicLedBySecondBroker(t)
	leader, epoch := t.CurrentBrokerMetadata(), singlePartitionMetadata(t, topic).LeaderEpoch
	for role, node := range scenario.InOrder(map[string]int32{"a follower": a, "no replica": c}) {
		t.SetCurrentBroker(node)
		t.ForEachAPIVersion(kmsg.Produce, 10, 13, func(v int16) {
			resp := scenario.RoundTrip[*kmsg.ProduceResponse](t, v, newProduceRequest(t, v, -1, topic, "b"))
			hint := onlyPartitionOfProduceResponse(t, resp).CurrentLeader
			scenario.RequireEqual(t, role+": leader and epoch", [2]int32{hint.LeaderID, hint.LeaderEpoch}, [2]int32{b, epoch})
			scenario.RequireEqual(t, role+": address", scenario.FormatValue(kmsg.MetadataResponseBroker(scenario.RequireOneElement(t, "brokers", resp.Brokers))), scenario.FormatValue(leader))
		})
	}
}

func testFetchErrorIncludesCurrentLeader(t *scenario.T) {
	a, b, c := threeBrokerIDsOrSkip(t)
	topic := createTopicLedBySecondBroker(t)
	leader, epoch := t.CurrentBrokerMetadata(), singlePartitionMetadata(t, topic).LeaderEpoch
	for node, want := range scenario.InOrder(map[int32]*kerr.Error{a: kerr.FencedLeaderEpoch, b: kerr.FencedLeaderEpoch, c: kerr.NotLeaderForPartition}) {
		t.SetCurrentBroker(node)
		t.ForEachAPIVersion(kmsg.Fetch, 16, 18, func(v int16) {
			req := t.NewFetchRequest(v, topic, scenario.PartitionToFetch{})
			req.Topics[0].Partitions[0].CurrentLeaderEpoch = epoch - 1
			resp := scenario.RoundTrip[*kmsg.FetchResponse](t, v, req)
			got := onlyPartitionOfFetchResponse(t, resp)
			t.RequireErrorCode("fetch from broker "+t.CurrentBrokerIDString(), got.ErrorCode, want)
			scenario.RequireEqual(t, "leader and epoch", [2]int32{got.CurrentLeader.LeaderID, got.CurrentLeader.LeaderEpoch}, [2]int32{b, epoch})
			scenario.RequireEqual(t, "address", scenario.FormatValue(kmsg.MetadataResponseBroker(scenario.RequireOneElement(t, "brokers", resp.Brokers))), scenario.FormatValue(leader))
		})
	}
}
