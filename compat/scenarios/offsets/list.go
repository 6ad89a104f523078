package offsets

import (
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// listScenarios test ListOffsets.
var listScenarios = []scenario.Scenario{
	{ID: "offsets.list.ends", Level: scenario.Core, Rule: "ListOffsets returns the latest and the earliest offset.", Sources: []string{"ReplicaManager.scala"}, Run: testListOffsetsEarliestAndLatest},
	{ID: "offsets.list.by-time", Level: scenario.Core, Rule: "For a timestamp ListOffsets returns the offset and timestamp of the first record at or after it.", Sources: []string{"KIP-79"}, Run: testListOffsetsByTimestamp},
	{ID: "offsets.list.beyond", Level: scenario.Core, Rule: "ListOffsets returns offset -1 and no error for a timestamp after all records.", Sources: []string{"KIP-79"}, Run: testListOffsetsAfterLastTimestamp},
	{ID: "offsets.list.empty", Level: scenario.Core, Rule: "ListOffsets returns offset -1 and no error for a timestamp in an empty partition.", Sources: []string{"KIP-79"}, Run: testListOffsetsEmptyPartition},
	{ID: "offsets.list.compressed", Level: scenario.Core, Rule: "ListOffsets finds the exact record also in compressed batches, by timestamp and for the highest timestamp.", Sources: []string{"FileRecords.java", "KAFKA-16342"}, Run: testListOffsetsInCompressedBatch},
	{ID: "offsets.list.max-timestamp", Level: scenario.Core, Rule: "For timestamp -3 ListOffsets returns the record with the highest timestamp; of several the first.", Sources: []string{"KIP-734"}, Run: testListOffsetsMaxTimestamp},
	{ID: "offsets.list.specials", Level: scenario.Core, Rule: "Without tiered storage the earliest local offset is the earliest offset, and the latest tiered and the earliest pending upload offset are unknown.", Sources: []string{"KIP-405", "KIP-1005", "KIP-1023"}, Since: "4.2", Run: testListTieredStorageOffsets},
	{ID: "offsets.list.specials-too-early", Level: scenario.Detail, Rule: "ListOffsets returns UNSUPPORTED_VERSION for a special timestamp that its version does not have.", Sources: []string{"ReplicaManager.scala"}, Run: testListOffsetsUnsupportedTimestamps},
	{ID: "offsets.list.twice", Level: scenario.Detail, Rule: "ListOffsets returns INVALID_REQUEST once for a partition that the request names twice.", Sources: []string{"ReplicaManager.scala"}, Since: "4.0", Run: testListOffsetsDuplicatePartition},
	{ID: "offsets.list.topic-twice", Level: scenario.Detail, Rule: "ListOffsets returns a topic once that the request names twice with different partitions, and omits topics without partitions.", Sources: []string{"ReplicaManager.scala"}, Since: "4.0", Run: testListOffsetsDuplicateTopic},
	{ID: "offsets.list.unknown", Level: scenario.Core, Rule: "ListOffsets returns UNKNOWN_TOPIC_OR_PARTITION for an unknown topic or partition.", Sources: []string{"ReplicaManager.scala"}, Run: testListOffsetsUnknownPartition},
	{ID: "offsets.list.epoch", Level: scenario.Core, Rule: "ListOffsets rejects a current leader epoch that differs from the leader's.", Sources: []string{"KIP-320"}, Run: testListOffsetsChecksLeaderEpoch},
	{ID: "offsets.list.all-fields", Level: scenario.Detail, Rule: "In every version ListOffsets returns every field of partitions of several topics, and an error for a partition that does not exist.", Sources: []string{"ReplicaManager.scala"}, Run: testListOffsetsResponseFields},
}

func testListOffsetsEarliestAndLatest(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduceBatches(topic, 5)
	t.DeleteRecords(topic, 2)
	t.ForEachAPIVersion(kmsg.ListOffsets, 1, 11, func(v int16) {
		t.RequireOffsetForTimestamp(v, topic, -1, 5, -1)
		t.RequireOffsetForTimestamp(v, topic, -2, 2, -1)
	})
}

func testListOffsetsByTimestamp(t *scenario.T) {
	topic := t.CreateUnlimitedRetentionTopic()
	t.MustProduce(topic, scenario.NewBatchFromTimestamps(scenario.CodecNone, 1000, 2000, 3000))
	t.MustProduce(topic, scenario.NewBatchFromTimestamps(scenario.CodecNone, 2500))
	t.MustProduce(topic, scenario.NewBatchFromTimestamps(scenario.CodecNone, 4000, 5000))
	t.ForEachAPIVersion(kmsg.ListOffsets, 1, 11, func(v int16) {
		t.RequireOffsetForTimestamp(v, topic, 0, 0, 1000)
		t.RequireOffsetForTimestamp(v, topic, 1000, 0, 1000)
		t.RequireOffsetForTimestamp(v, topic, 1001, 1, 2000)
		t.RequireOffsetForTimestamp(v, topic, 2200, 2, 3000)
		t.RequireOffsetForTimestamp(v, topic, 3001, 4, 4000)
		t.RequireOffsetForTimestamp(v, topic, 5000, 5, 5000)
	})
}

func testListOffsetsAfterLastTimestamp(t *scenario.T) {
	topic := t.CreateUnlimitedRetentionTopic()
	t.MustProduce(topic, scenario.NewBatchFromTimestamps(scenario.CodecNone, 1000, 2000))
	t.ForEachAPIVersion(kmsg.ListOffsets, 1, 11, func(v int16) { t.RequireOffsetForTimestamp(v, topic, 2001, -1, -1) })
}

func testListOffsetsEmptyPartition(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.ForEachAPIVersion(kmsg.ListOffsets, 1, 11, func(v int16) {
		t.RequireOffsetForTimestamp(v, topic, 1000, -1, -1)
		t.RequireOffsetForTimestamp(v, topic, 0, -1, -1)
	})
	t.ForEachAPIVersion(kmsg.ListOffsets, 1, 11, func(v int16) {
		for _, at := range []int64{-1, -2} {
			p := t.ListOffset(v, topic, at)
			t.RequireNoErrorCode("ListOffsets", p.ErrorCode)
			scenario.RequireEqual(t, "offset", p.Offset, 0)
		}
	})
}

func testListOffsetsInCompressedBatch(t *scenario.T) {
	for _, codec := range []int16{scenario.CodecGzip, scenario.CodecSnappy, scenario.CodecLz4, scenario.CodecZstd} {
		topic := t.CreateUnlimitedRetentionTopic()
		t.MustProduce(topic, scenario.NewBatchFromTimestamps(codec, 100, 300, 200))
		t.MustProduce(topic, scenario.NewBatchFromTimestamps(codec, 110, 250, 290))
		t.ForEachAPIVersion(kmsg.ListOffsets, 7, 11, func(v int16) { t.RequireOffsetForTimestamp(v, topic, -3, 1, 300) })
		t.ForEachAPIVersion(kmsg.ListOffsets, 1, 11, func(v int16) {
			t.RequireOffsetForTimestamp(v, topic, 100, 0, 100)
			t.RequireOffsetForTimestamp(v, topic, 101, 1, 300)
			t.RequireOffsetForTimestamp(v, topic, 250, 1, 300)
			t.RequireOffsetForTimestamp(v, topic, 301, -1, -1)
		})
		later := t.CreateUnlimitedRetentionTopic()
		t.MustProduce(later, scenario.NewBatchFromTimestamps(codec, 100, 110))
		t.MustProduce(later, scenario.NewBatchFromTimestamps(codec, 200, 220, 240))
		t.ForEachAPIVersion(kmsg.ListOffsets, 1, 11, func(v int16) {
			t.RequireOffsetForTimestamp(v, later, 105, 1, 110)
			t.RequireOffsetForTimestamp(v, later, 111, 2, 200)
			t.RequireOffsetForTimestamp(v, later, 230, 4, 240)
		})
	}
}

func testListOffsetsMaxTimestamp(t *scenario.T) {
	topic := t.CreateUnlimitedRetentionTopic()
	t.ForEachAPIVersion(kmsg.ListOffsets, 7, 11, func(v int16) { t.RequireOffsetForTimestamp(v, topic, -3, -1, -1) })
	t.MustProduce(topic, scenario.NewBatchFromTimestamps(scenario.CodecNone, 1000, 7000, 7000, 2000))
	t.MustProduce(topic, scenario.NewBatchFromTimestamps(scenario.CodecNone, 3000, 7000))
	t.ForEachAPIVersion(kmsg.ListOffsets, 7, 11, func(v int16) { t.RequireOffsetForTimestamp(v, topic, -3, 1, 7000) })
}

func testListTieredStorageOffsets(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduceBatches(topic, 3)
	t.DeleteRecords(topic, 1)
	t.ForEachAPIVersion(kmsg.ListOffsets, 8, 11, func(v int16) { t.RequireOffsetForTimestamp(v, topic, -4, 1, -1) })
	t.ForEachAPIVersion(kmsg.ListOffsets, 9, 11, func(v int16) { t.RequireOffsetForTimestamp(v, topic, -5, -1, -1) })
	t.ForEachAPIVersion(kmsg.ListOffsets, 11, 11, func(v int16) { t.RequireOffsetForTimestamp(v, topic, -6, -1, -1) })
}

func testListOffsetsUnsupportedTimestamps(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	since := map[int64]int16{-3: 7, -4: 8, -5: 9, -6: 11, -7: 12, -100: 12}
	t.ForEachAPIVersion(kmsg.ListOffsets, 1, 11, func(v int16) {
		for at, from := range scenario.InOrder(since) {
			if v >= from {
				continue
			}
			p := t.ListOffset(v, topic, at)
			t.RequireErrorCode(strconv.FormatInt(at, 10), p.ErrorCode, kerr.UnsupportedVersion)
			scenario.RequireEqual(t, "offset", p.Offset, -1)
			scenario.RequireEqual(t, "timestamp", p.Timestamp, -1)
		}
	})
}

func testListOffsetsDuplicatePartition(t *scenario.T) {
	topic := t.CreateUniqueTopic(2)
	t.ForEachAPIVersion(kmsg.ListOffsets, 1, 11, func(v int16) {
		req := scenario.NewListOffsetsRequest(topic, 0, -1, -1)
		ps := &req.Topics[0].Partitions
		*ps = append(*ps, (*ps)[0])
		rt := scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.ListOffsetsResponse](t, v, req).Topics)
		scenario.RequireEqual(t, "topic", rt.Topic, topic)
		p := scenario.RequireOneElement(t, "answers", rt.Partitions)
		scenario.RequireEqual(t, "partition", p.Partition, 0)
		t.RequireErrorCode("partition 0", p.ErrorCode, kerr.InvalidRequest)
		scenario.RequireEqual(t, "offset", p.Offset, -1)
	})
}

func testListOffsetsDuplicateTopic(t *scenario.T) {
	topic, empty := t.CreateUniqueTopic(2), t.CreateUniqueTopic(1)
	t.ForEachAPIVersion(kmsg.ListOffsets, 1, 11, func(v int16) {
		req := scenario.NewListOffsetsRequest(topic, 0, -1, -1)
		req.Topics = append(req.Topics, scenario.NewListOffsetsRequest(topic, 1, -1, -1).Topics...)
		req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: empty})
		rt := scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.ListOffsetsResponse](t, v, req).Topics)
		scenario.RequireEqual(t, "topic", rt.Topic, topic)
		var partitions []int32
		for _, p := range rt.Partitions {
			t.RequireNoErrorCode("partition", p.ErrorCode)
			partitions = append(partitions, p.Partition)
		}
		slices.Sort(partitions)
		scenario.RequireEqualLists(t, "partitions", partitions, []int32{0, 1})
	})
}

func testListOffsetsUnknownPartition(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	missing := t.UniqueName("missing")
	t.ForEachAPIVersion(kmsg.ListOffsets, 1, 11, func(v int16) {
		p := t.ListPartitionOffset(v, topic, 9, -1, -1)
		t.RequireErrorCode("partition 9", p.ErrorCode, kerr.UnknownTopicOrPartition)
		scenario.RequireEqual(t, "partition", p.Partition, 9)
		scenario.CheckDetail(t, "offset", p.Offset, -1)
		t.RequireErrorCode("no such topic", t.ListPartitionOffset(v, missing, 0, -1, -1).ErrorCode, kerr.UnknownTopicOrPartition)
	})
}

func testListOffsetsChecksLeaderEpoch(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	current := t.LeaderEpoch(topic)
	t.ForEachAPIVersion(kmsg.ListOffsets, 4, 11, func(v int16) {
		for _, at := range []int64{-1, -2, 1000} {
			t.RequireNoErrorCode("the leader's", t.ListPartitionOffset(v, topic, 0, at, current).ErrorCode)
			t.RequireErrorCode("a later epoch", t.ListPartitionOffset(v, topic, 0, at, current+5).ErrorCode, kerr.UnknownLeaderEpoch)
		}
	})
}

func testListOffsetsResponseFields(t *scenario.T) {
	topic, other, missing := t.CreateUnlimitedRetentionTopic(), t.CreateUniqueTopic(2), t.UniqueName("missing")
	t.MustProduce(topic, scenario.NewBatchFromTimestamps(scenario.CodecNone, 1000, 2000, 3000))
	t.ForEachAPIVersion(kmsg.ListOffsets, 1, 11, func(v int16) {
		req := &kmsg.ListOffsetsRequest{ReplicaID: -1, TimeoutMillis: 5000}
		add := func(name string, partitions ...kmsg.ListOffsetsRequestTopicPartition) {
			req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: name, Partitions: partitions})
		}
		at := func(n int32, ms int64, epoch int32) kmsg.ListOffsetsRequestTopicPartition {
			return kmsg.ListOffsetsRequestTopicPartition{Partition: n, Timestamp: ms, CurrentLeaderEpoch: epoch}
		}
		add(topic, at(0, 1500, -1), at(1, -1, -1), at(-1, -1, -1))
		add(other, at(0, -1, 0), at(1, 5, 1))
		add(missing, at(0, -1, -1))
		got := scenario.RoundTrip[*kmsg.ListOffsetsResponse](t, v, req)
		told := func(n int32, e *kerr.Error, offset, ms int64, epoch int32) kmsg.ListOffsetsResponseTopicPartition {
			return scenario.BuildWithDefaults(func(p *kmsg.ListOffsetsResponseTopicPartition) {
				p.Partition, p.Offset, p.Timestamp, p.LeaderEpoch = n, offset, ms, epoch
				if e != nil {
					p.ErrorCode = e.Code
				}
			})
		}
		want := &kmsg.ListOffsetsResponse{Topics: []kmsg.ListOffsetsResponseTopic{
			{Topic: topic, Partitions: []kmsg.ListOffsetsResponseTopicPartition{
				told(-1, kerr.UnknownTopicOrPartition, -1, -1, -1), told(0, nil, 1, 2000, 0), told(1, kerr.UnknownTopicOrPartition, -1, -1, -1),
			}},
			{Topic: other, Partitions: []kmsg.ListOffsetsResponseTopicPartition{told(0, nil, 0, -1, 0), told(1, kerr.UnknownLeaderEpoch, -1, -1, -1)}},
			{Topic: missing, Partitions: []kmsg.ListOffsetsResponseTopicPartition{told(0, kerr.UnknownTopicOrPartition, -1, -1, -1)}},
		}}
		if v < 4 { // These versions have no leader epoch.
			want.Topics[1].Partitions[1] = told(1, nil, -1, -1, -1)
		}
		for _, r := range []*kmsg.ListOffsetsResponse{got, want} {
			scenario.SortBy(r.Topics, func(rt kmsg.ListOffsetsResponseTopic) string { return rt.Topic })
			for _, rt := range r.Topics {
				scenario.SortBy(rt.Partitions, func(p kmsg.ListOffsetsResponseTopicPartition) int32 { return p.Partition })
			}
		}
		scenario.RequireEqualFields(t, "ListOffsets", got, want)
	})
}
