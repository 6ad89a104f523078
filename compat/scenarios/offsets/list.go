package offsets

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// listScenarios test ListOffsets.
var listScenarios = []scenario.Scenario{
	{ID: "offsets.list.ends", Says: "ListOffsets returns the latest and the earliest offset without a timestamp.", Run: listEarliestAndLatest},
	{ID: "offsets.list.by-time", Says: "For a timestamp ListOffsets returns the offset and timestamp of the first record at or after it.", Run: listByTime},
	{ID: "offsets.list.beyond", Says: "ListOffsets returns offset and timestamp -1 and no error for a timestamp after all records.", Refs: []string{"redpanda#4308", "case F11"}, Run: listTimestampAfterLastRecord},
	{ID: "offsets.list.empty", Says: "ListOffsets returns offset and timestamp -1 and no error for a timestamp in an empty partition.", Refs: []string{"redpanda PR 19937", "case F17"}, Run: listEmptyPartition},
	{ID: "offsets.list.compressed", Says: "ListOffsets finds the exact record also in compressed batches, by timestamp and for the highest timestamp.", Refs: []string{"KAFKA-16342", "redpanda#6657", "case F13"}, Run: listCompressed},
	{ID: "offsets.list.max-timestamp", Says: "For timestamp -3 ListOffsets returns the record with the highest timestamp; of several the first.", Refs: []string{"KIP-734"}, Run: listMaxTimestamp},
	{ID: "offsets.list.specials", Says: "Without tiered storage the earliest local offset is the earliest offset, and the latest tiered and the earliest pending upload offset are unknown.", Refs: []string{"KIP-405", "KIP-1005", "KIP-1023"}, Since: "4.2", Run: listSpecialTimestamps},
	{ID: "offsets.list.specials-too-early", Says: "ListOffsets returns UNSUPPORTED_VERSION for a special timestamp that its version does not have.", Run: listSpecialTimestampsInOldVersions},
	{ID: "offsets.list.twice", Says: "ListOffsets returns INVALID_REQUEST once for a partition that the request names twice.", Run: listDuplicatePartition},
	{ID: "offsets.list.topic-twice", Says: "ListOffsets returns a topic once that the request names twice with different partitions, and omits topics without partitions.", Run: listTopicTwice},
	{ID: "offsets.list.unknown", Says: "ListOffsets returns UNKNOWN_TOPIC_OR_PARTITION for an unknown topic or partition.", Run: listUnknownPartition},
	{ID: "offsets.list.epoch", Says: "ListOffsets rejects a current leader epoch that differs from the leader's.", Refs: []string{"KIP-320"}, Run: listChecksLeaderEpoch},
	{ID: "offsets.list.whole-answer", Says: "In every version ListOffsets returns every field of partitions of several topics, and an error for a partition that does not exist.", Run: checkListOffsetsResponse},
}

func listEarliestAndLatest(t *scenario.T) {
	topic := t.Topic(1)
	for range 5 {
		t.Append(topic, scenario.PlainBatch("a"))
	}
	t.DeleteRecords(topic, 2)
	t.Each(kmsg.ListOffsets, 1, 11, func(v int16) {
		t.CheckOffset(v, topic, -1, 5, -1)
		t.CheckOffset(v, topic, -2, 2, -1)
	})
}

func listByTime(t *scenario.T) {
	topic := t.OldTopic()
	t.Append(topic, scenario.AtTimes(scenario.CodecNone, 1000, 2000, 3000))
	t.Append(topic, scenario.AtTimes(scenario.CodecNone, 2500))
	t.Append(topic, scenario.AtTimes(scenario.CodecNone, 4000, 5000))
	t.Each(kmsg.ListOffsets, 1, 11, func(v int16) {
		t.CheckOffset(v, topic, 0, 0, 1000)
		t.CheckOffset(v, topic, 1000, 0, 1000)
		t.CheckOffset(v, topic, 1001, 1, 2000)
		t.CheckOffset(v, topic, 2200, 2, 3000)
		t.CheckOffset(v, topic, 3001, 4, 4000)
		t.CheckOffset(v, topic, 5000, 5, 5000)
	})
}

func listTimestampAfterLastRecord(t *scenario.T) {
	topic := t.OldTopic()
	t.Append(topic, scenario.AtTimes(scenario.CodecNone, 1000, 2000))
	t.Each(kmsg.ListOffsets, 1, 11, func(v int16) { t.CheckOffset(v, topic, 2001, -1, -1) })
}

func listEmptyPartition(t *scenario.T) {
	topic := t.Topic(1)
	t.Each(kmsg.ListOffsets, 1, 11, func(v int16) {
		t.CheckOffset(v, topic, 1000, -1, -1)
		t.CheckOffset(v, topic, 0, -1, -1)
	})
	t.Each(kmsg.ListOffsets, 1, 11, func(v int16) {
		for _, at := range []int64{-1, -2} {
			p := t.ListOffset(v, topic, at)
			t.OK("ListOffsets", p.ErrorCode)
			scenario.Equal(t, "offset", p.Offset, 0)
		}
	})
}

func listCompressed(t *scenario.T) {
	for _, codec := range []int16{scenario.CodecGzip, scenario.CodecSnappy, scenario.CodecLz4, scenario.CodecZstd} {
		topic := t.OldTopic()
		t.Append(topic, scenario.AtTimes(codec, 100, 300, 200))
		t.Append(topic, scenario.AtTimes(codec, 110, 250, 290))
		t.Each(kmsg.ListOffsets, 7, 11, func(v int16) { t.CheckOffset(v, topic, -3, 1, 300) })
		t.Each(kmsg.ListOffsets, 1, 11, func(v int16) {
			t.CheckOffset(v, topic, 100, 0, 100)
			t.CheckOffset(v, topic, 101, 1, 300)
			t.CheckOffset(v, topic, 250, 1, 300)
			t.CheckOffset(v, topic, 301, -1, -1)
		})
		later := t.OldTopic()
		t.Append(later, scenario.AtTimes(codec, 100, 110))
		t.Append(later, scenario.AtTimes(codec, 200, 220, 240))
		t.Each(kmsg.ListOffsets, 1, 11, func(v int16) {
			t.CheckOffset(v, later, 105, 1, 110)
			t.CheckOffset(v, later, 111, 2, 200)
			t.CheckOffset(v, later, 230, 4, 240)
		})
	}
}

func listMaxTimestamp(t *scenario.T) {
	topic := t.OldTopic()
	t.Each(kmsg.ListOffsets, 7, 11, func(v int16) { t.CheckOffset(v, topic, -3, -1, -1) })
	t.Append(topic, scenario.AtTimes(scenario.CodecNone, 1000, 7000, 7000, 2000))
	t.Append(topic, scenario.AtTimes(scenario.CodecNone, 3000, 7000))
	t.Each(kmsg.ListOffsets, 7, 11, func(v int16) { t.CheckOffset(v, topic, -3, 1, 7000) })
}

func listSpecialTimestamps(t *scenario.T) {
	topic := t.Topic(1)
	for range 3 {
		t.Append(topic, scenario.PlainBatch("a"))
	}
	t.DeleteRecords(topic, 1)
	t.Each(kmsg.ListOffsets, 8, 11, func(v int16) { t.CheckOffset(v, topic, -4, 1, -1) })
	t.Each(kmsg.ListOffsets, 9, 11, func(v int16) { t.CheckOffset(v, topic, -5, -1, -1) })
	t.Each(kmsg.ListOffsets, 11, 11, func(v int16) { t.CheckOffset(v, topic, -6, -1, -1) })
}

func listSpecialTimestampsInOldVersions(t *scenario.T) {
	topic := t.Topic(1)
	since := map[int64]int16{-3: 7, -4: 8, -5: 9, -6: 11, -7: 12, -100: 12}
	t.Each(kmsg.ListOffsets, 1, 11, func(v int16) {
		for at, from := range since {
			if v >= from {
				continue
			}
			p := t.ListOffset(v, topic, at)
			t.Code(strconv.FormatInt(at, 10), p.ErrorCode, kerr.UnsupportedVersion)
			scenario.Equal(t, "offset", p.Offset, -1)
			scenario.Equal(t, "timestamp", p.Timestamp, -1)
		}
	})
}

func listDuplicatePartition(t *scenario.T) {
	topic := t.Topic(2)
	t.Each(kmsg.ListOffsets, 1, 11, func(v int16) {
		req := scenario.ListOffsetsRequest(topic, 0, -1, -1)
		ps := &req.Topics[0].Partitions
		*ps = append(*ps, (*ps)[0])
		rt := scenario.One(t, "topics", scenario.Ask[*kmsg.ListOffsetsResponse](t, v, req).Topics)
		scenario.Equal(t, "topic", rt.Topic, topic)
		p := scenario.One(t, "answers", rt.Partitions)
		scenario.Equal(t, "partition", p.Partition, 0)
		t.Code("partition 0", p.ErrorCode, kerr.InvalidRequest)
		scenario.Equal(t, "offset", p.Offset, -1)
	})
}

func listTopicTwice(t *scenario.T) {
	topic, empty := t.Topic(2), t.Topic(1)
	t.Each(kmsg.ListOffsets, 1, 11, func(v int16) {
		req := scenario.ListOffsetsRequest(topic, 0, -1, -1)
		req.Topics = append(req.Topics, scenario.ListOffsetsRequest(topic, 1, -1, -1).Topics...)
		none := kmsg.NewListOffsetsRequestTopic()
		none.Topic = empty
		req.Topics = append(req.Topics, none)
		rt := scenario.One(t, "topics", scenario.Ask[*kmsg.ListOffsetsResponse](t, v, req).Topics)
		scenario.Equal(t, "topic", rt.Topic, topic)
		var partitions []int32
		for _, p := range rt.Partitions {
			t.OK("partition", p.ErrorCode)
			partitions = append(partitions, p.Partition)
		}
		slices.Sort(partitions)
		scenario.EqualLists(t, "partitions", partitions, []int32{0, 1})
	})
}

func listUnknownPartition(t *scenario.T) {
	topic := t.Topic(1)
	missing := t.Name("missing")
	t.Each(kmsg.ListOffsets, 1, 11, func(v int16) {
		p := t.ListOffsetOf(v, topic, 9, -1, -1)
		t.Code("partition 9", p.ErrorCode, kerr.UnknownTopicOrPartition)
		scenario.Equal(t, "partition", p.Partition, 9)
		scenario.Equal(t, "offset", p.Offset, -1)
		t.Code("no such topic", t.ListOffsetOf(v, missing, 0, -1, -1).ErrorCode, kerr.UnknownTopicOrPartition)
	})
}

func listChecksLeaderEpoch(t *scenario.T) {
	topic := t.Topic(1)
	t.Each(kmsg.ListOffsets, 4, 11, func(v int16) {
		for _, at := range []int64{-1, -2, 1000} {
			t.OK("the leader's", t.ListOffsetOf(v, topic, 0, at, 0).ErrorCode)
			t.Code("a later epoch", t.ListOffsetOf(v, topic, 0, at, 5).ErrorCode, kerr.UnknownLeaderEpoch)
		}
	})
}

func checkListOffsetsResponse(t *scenario.T) {
	topic, other, missing := t.OldTopic(), t.Topic(2), t.Name("missing")
	t.Append(topic, scenario.AtTimes(scenario.CodecNone, 1000, 2000, 3000))
	t.Each(kmsg.ListOffsets, 1, 11, func(v int16) {
		req := kmsg.NewPtrListOffsetsRequest()
		req.ReplicaID, req.TimeoutMillis = -1, 5000
		add := func(name string, partitions ...kmsg.ListOffsetsRequestTopicPartition) {
			req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: name, Partitions: partitions})
		}
		at := func(n int32, ms int64, epoch int32) kmsg.ListOffsetsRequestTopicPartition {
			return kmsg.ListOffsetsRequestTopicPartition{Partition: n, Timestamp: ms, CurrentLeaderEpoch: epoch}
		}
		add(topic, at(0, 1500, -1), at(1, -1, -1), at(-1, -1, -1))
		add(other, at(0, -1, 0), at(1, 5, 1))
		add(missing, at(0, -1, -1))
		got := scenario.Ask[*kmsg.ListOffsetsResponse](t, v, req)
		told := func(n int32, e *kerr.Error, offset, ms int64, epoch int32) kmsg.ListOffsetsResponseTopicPartition {
			return scenario.Filled(func(p *kmsg.ListOffsetsResponseTopicPartition) {
				p.Partition, p.Offset, p.Timestamp, p.LeaderEpoch = n, offset, ms, epoch
				if e != nil {
					p.ErrorCode = e.Code
				}
			})
		}
		want := kmsg.NewPtrListOffsetsResponse()
		want.Topics = []kmsg.ListOffsetsResponseTopic{
			{Topic: topic, Partitions: []kmsg.ListOffsetsResponseTopicPartition{
				told(-1, kerr.UnknownTopicOrPartition, -1, -1, -1), told(0, nil, 1, 2000, 0), told(1, kerr.UnknownTopicOrPartition, -1, -1, -1),
			}},
			{Topic: other, Partitions: []kmsg.ListOffsetsResponseTopicPartition{told(0, nil, 0, -1, 0), told(1, kerr.UnknownLeaderEpoch, -1, -1, -1)}},
			{Topic: missing, Partitions: []kmsg.ListOffsetsResponseTopicPartition{told(0, kerr.UnknownTopicOrPartition, -1, -1, -1)}},
		}
		if v < 4 { // These versions have no leader epoch.
			want.Topics[1].Partitions[1] = told(1, nil, -1, -1, -1)
		}
		for _, r := range []*kmsg.ListOffsetsResponse{got, want} {
			slices.SortFunc(r.Topics, func(a, b kmsg.ListOffsetsResponseTopic) int { return cmp.Compare(a.Topic, b.Topic) })
			for _, rt := range r.Topics {
				slices.SortFunc(rt.Partitions, func(a, b kmsg.ListOffsetsResponseTopicPartition) int { return cmp.Compare(a.Partition, b.Partition) })
			}
		}
		scenario.EqualFields(t, "ListOffsets", got, want)
	})
}
