package replication

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// followerScenarios test what a broker answers for a partition that it does not lead.
var followerScenarios = []scenario.Scenario{
	{ID: "replication.follower.refuses", Says: "A follower and a broker without a replica return NOT_LEADER_OR_FOLLOWER for requests that need the leader.", Since: "2.6", Run: followerRefuses},
	{ID: "replication.follower.acks-0", Says: "A follower closes the connection after a Produce with acks=0, so that the client refreshes its metadata.", Run: followerAcksZero},
	{ID: "replication.follower.fetch", Says: "From version 11 a consumer can fetch from a follower, which has the same bytes as the leader.", Refs: []string{"KIP-392"}, Since: "2.4", Run: followerFetch},
	{ID: "replication.follower.fetch-waits", Says: "A fetch that waits at a follower returns when a new record is committed.", Refs: []string{"KIP-392"}, Since: "3.4", Run: followerFetchWaits},
	{ID: "replication.follower.acks-all", Says: "When a Produce with acks=all returns, every in-sync replica has the records.", Run: inCluster(followersHaveAckedRecords)},
	{ID: "replication.follower.delete-records", Says: "When DeleteRecords returns, every follower has moved its log start.", Refs: []string{"KIP-107"}, Since: "2.4", Run: inCluster(followersApplyDeleteRecords)},
	{ID: "replication.hint.produce", Says: "From version 10 a Produce to the wrong broker returns the leader, its epoch and its address.", Refs: []string{"KIP-951"}, Since: "3.7", Run: produceReturnsLeaderHint},
	{ID: "replication.hint.fetch", Says: "From version 16 a Fetch with an old epoch or to the wrong broker returns the leader, its epoch and its address.", Refs: []string{"KIP-951"}, Since: "3.7", Run: fetchReturnsLeaderHint},
}

// createTopicLedBySecondBroker creates a topic with one record on a cluster of three brokers: the first broker
// is a follower, the second is the leader, and the third has no replica. Subsequent requests
// go to the leader.
func createTopicLedBySecondBroker(t *scenario.T) string {
	a, b, c := requireThreeBrokers(t)
	topic := t.Topic(1)
	t.Reassign(topic, scenario.Assignment{0: {a, b}})
	moveLeadersTo(t, topic, b)
	t.Append(topic, scenario.PlainBatch("a"))
	t.On(c, func() { t.Until("the deletion of the third replica", func() bool { return !hasLog(t, topic) }) })
	return topic
}

func followerRefuses(t *scenario.T) {
	a, _, c := requireThreeBrokers(t)
	topic, want := createTopicLedBySecondBroker(t), kerr.NotLeaderForPartition
	for role, node := range map[string]int32{"a follower": a, "no replica": c} {
		t.Use(node)
		t.Each(kmsg.Produce, 3, 13, func(v int16) { t.Code(role, t.Produce(v, topic, scenario.PlainBatch("b").Bytes()).ErrorCode, want) })
		t.Each(kmsg.Fetch, 4, 10, func(v int16) { t.Code(role, t.Fetch(v, topic, 0).ErrorCode, want) })
		t.Each(kmsg.ListOffsets, 1, 10, func(v int16) { t.Code(role, t.ListOffset(v, topic, -1).ErrorCode, want) })
		t.Each(kmsg.OffsetForLeaderEpoch, 2, 4, func(v int16) { t.Code(role, t.EndOfEpoch(v, topic, 0, -1, 0).ErrorCode, want) })
		t.Each(kmsg.DeleteRecords, 0, 2, func(v int16) { t.Code(role, t.DeleteRecordsAt(v, topic, 0, 1).ErrorCode, want) })
	}
}

func followerAcksZero(t *scenario.T) {
	_, b, _ := requireThreeBrokers(t)
	topic := t.Topic(1)
	t.Use(b)
	t.Send(t.Conn(), 7, produceRequest(t, 7, 0, topic, "a"))
	t.Closes(t.Conn())
}

func followerFetch(t *scenario.T) {
	_, b, _ := requireThreeBrokers(t)
	topic := t.Topic(1, "message.timestamp.type=LogAppendTime")
	for codec := range int16(5) {
		t.Append(topic, scenario.AtTimes(codec, 1, 2))
	}
	want := t.Fetch(11, topic, 0).RecordBatches
	t.Use(b)
	waitForHighWatermark(t, topic, 10)
	t.Each(kmsg.Fetch, 11, 18, func(v int16) {
		got := t.Fetch(v, topic, 0)
		t.OK("fetch", got.ErrorCode)
		scenario.EqualLists(t, "bytes", got.RecordBatches, want)
		scenario.Equal(t, "stable offset", got.LastStableOffset, 10)
		t.Code("fetch beyond the end", t.Fetch(v, topic, 11).ErrorCode, kerr.OffsetOutOfRange)
	})
}

// waitingFetch sends a Fetch request whose maximum wait exceeds the scenario's time limit. It
// returns a function that reads the response.
func waitingFetch(t *scenario.T, version int16, topic string, offset int64) func() kmsg.FetchResponseTopicPartition {
	conn, req := t.Dial(), t.FetchRequest(version, topic, scenario.Fetching{Offset: offset})
	req.MaxWaitMillis = 600_000
	sent := t.Send(conn, version, req)
	return func() kmsg.FetchResponseTopicPartition {
		return singleFetchPartition(t, scenario.Receive[*kmsg.FetchResponse](t, conn, sent))
	}
}

func followerFetchWaits(t *scenario.T) {
	a, b, _ := requireThreeBrokers(t)
	topic := t.Topic(1)
	t.Use(b)
	waitForHighWatermark(t, topic, 0)
	receive := waitingFetch(t, 11, topic, 0)
	t.Use(a)
	t.Append(topic, scenario.PlainBatch("a"))
	scenario.EqualLists(t, "values", scenario.Values(t.Records(receive().RecordBatches)), []string{"a"})
}

func followersHaveAckedRecords(t *scenario.T) {
	topic := t.Topic(1, "min.insync.replicas=3")
	req := scenario.ListOffsetsRequest(topic, 0, -1, -1)
	req.ReplicaID = -2 // Kafka's debugging replica id: even a follower returns its log end offset.
	for range 10 {
		end := t.Append(topic, scenario.PlainBatch("a")) + 1
		for _, node := range t.Replicas() {
			t.On(node, func() {
				got := scenario.One(t, "partitions", scenario.One(t, "topics", scenario.Ask[*kmsg.ListOffsetsResponse](t, 4, req).Topics).Partitions)
				t.OK("ListOffsets on broker "+t.NodeName(), got.ErrorCode)
				scenario.Equal(t, "log end on broker "+t.NodeName(), got.Offset, end)
			})
		}
	}
}

func followersApplyDeleteRecords(t *scenario.T) {
	topic := t.Topic(1)
	t.Append(topic, scenario.PlainBatch("a", "b", "c"))
	got := t.DeleteRecords(topic, 2)
	t.OK("delete records", got.ErrorCode)
	scenario.Equal(t, "low watermark", got.LowWatermark, 2)
	for _, node := range t.Replicas() {
		t.Use(node)
		t.Code("fetch from broker "+t.NodeName(), t.Fetch(11, topic, 1).ErrorCode, kerr.OffsetOutOfRange)
		scenario.Equal(t, "log start on broker "+t.NodeName(), t.Fetch(11, topic, 2).LogStartOffset, 2)
	}
}

func produceReturnsLeaderHint(t *scenario.T) {
	a, b, c := requireThreeBrokers(t)
	topic := createTopicLedBySecondBroker(t)
	leader, epoch := t.Broker(), partitionOf(t, topic).LeaderEpoch
	for role, node := range map[string]int32{"a follower": a, "no replica": c} {
		t.Use(node)
		t.Each(kmsg.Produce, 10, 13, func(v int16) {
			resp := scenario.Ask[*kmsg.ProduceResponse](t, v, produceRequest(t, v, -1, topic, "b"))
			hint := singleProducePartition(t, resp).CurrentLeader
			scenario.Equal(t, role+": leader and epoch", [2]int32{hint.LeaderID, hint.LeaderEpoch}, [2]int32{b, epoch})
			scenario.Equal(t, role+": address", scenario.Plain(kmsg.MetadataResponseBroker(scenario.One(t, "brokers", resp.Brokers))), scenario.Plain(leader))
		})
	}
}

func fetchReturnsLeaderHint(t *scenario.T) {
	a, b, c := requireThreeBrokers(t)
	topic := createTopicLedBySecondBroker(t)
	leader, epoch := t.Broker(), partitionOf(t, topic).LeaderEpoch
	for node, want := range map[int32]*kerr.Error{a: kerr.FencedLeaderEpoch, b: kerr.FencedLeaderEpoch, c: kerr.NotLeaderForPartition} {
		t.Use(node)
		t.Each(kmsg.Fetch, 16, 18, func(v int16) {
			req := t.FetchRequest(v, topic, scenario.Fetching{})
			req.Topics[0].Partitions[0].CurrentLeaderEpoch = epoch - 1
			resp := scenario.Ask[*kmsg.FetchResponse](t, v, req)
			got := singleFetchPartition(t, resp)
			t.Code("fetch from broker "+t.NodeName(), got.ErrorCode, want)
			scenario.Equal(t, "leader and epoch", [2]int32{got.CurrentLeader.LeaderID, got.CurrentLeader.LeaderEpoch}, [2]int32{b, epoch})
			scenario.Equal(t, "address", scenario.Plain(kmsg.MetadataResponseBroker(scenario.One(t, "brokers", resp.Brokers))), scenario.Plain(leader))
		})
	}
}
