package topics

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// recordsScenarios test DeleteRecords.
var recordsScenarios = []scenario.Scenario{
	{ID: "topics.delete-records.bounds", Level: scenario.Core, Rule: "DeleteRecords accepts offsets from 0 to the high watermark; -1 stands for the high watermark.", Sources: []string{"KIP-107"}, Run: testDeleteRecordsOffsetBounds},
	{ID: "topics.delete-records.errors", Level: scenario.Core, Rule: "DeleteRecords rejects unknown partitions and compacted topics.", Sources: []string{"KIP-107"}, Run: testDeleteRecordsErrors},
	{ID: "topics.delete-records.twice", Level: scenario.Detail, Rule: "If DeleteRecords names a partition twice, the last offset applies, and the response has the partition once.", Sources: []string{"KIP-107"}, Run: testDeleteRecordsDuplicatePartition},
	{ID: "topics.delete-records.versions", Level: scenario.Core, Rule: "In every version DeleteRecords moves the log start forward, never back.", Sources: []string{"KIP-107"}, Run: testDeleteRecordsInAllVersions},
	{ID: "topics.delete-records.all-fields", Level: scenario.Detail, Rule: "DeleteRecords returns the new log start of each partition, and an error for one that does not exist.", Sources: []string{"KIP-107"}, Run: testDeleteRecordsResponseFields},
}

func testDeleteRecordsOffsetBounds(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduceBatches(topic, 10)
	t.ForEachAPIVersion(kmsg.DeleteRecords, 0, 2, func(v int16) {
		for _, offset := range []int64{11, -2, 1 << 40} {
			p := t.DeletePartitionRecords(v, topic, 0, offset)
			t.RequireErrorCode(fmt.Sprintf("offset %d", offset), p.ErrorCode, kerr.OffsetOutOfRange)
			scenario.CheckDetail(t, "low watermark", p.LowWatermark, -1)
		}
		for _, offset := range []int64{10, -1} {
			p := t.DeletePartitionRecords(v, topic, 0, offset)
			t.RequireNoErrorCode(fmt.Sprintf("offset %d", offset), p.ErrorCode)
			scenario.RequireEqual(t, "low watermark", p.LowWatermark, 10)
		}
	})
}

func testDeleteRecordsErrors(t *scenario.T) {
	t.NewGroupID() // This creates __consumer_offsets.
	topic, compacted, both := t.CreateUniqueTopic(1), t.CreateUniqueTopic(1, "cleanup.policy=compact"), t.CreateUniqueTopic(1, "cleanup.policy=compact,delete")
	t.MustProduce(both, scenario.NewBatchFromValues("a"))
	t.ForEachAPIVersion(kmsg.DeleteRecords, 0, 2, func(v int16) {
		t.RequireErrorCode("unknown partition", t.DeletePartitionRecords(v, topic, 3, 0).ErrorCode, kerr.UnknownTopicOrPartition)
		t.RequireErrorCode("unknown topic", t.DeletePartitionRecords(v, t.UniqueName("missing"), 0, 0).ErrorCode, kerr.UnknownTopicOrPartition)
		t.RequireErrorCode("compacted", t.DeletePartitionRecords(v, compacted, 0, 0).ErrorCode, kerr.PolicyViolation)
		t.RequireNoErrorCode("compacted and deleted", t.DeletePartitionRecords(v, both, 0, 1).ErrorCode)
		t.CheckDetails(func() {
			t.RequireErrorCode("internal", t.DeletePartitionRecords(v, "__consumer_offsets", 0, 0).ErrorCode, kerr.InvalidTopicException)
		})
	})
}

func testDeleteRecordsDuplicatePartition(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.DeleteRecords, 0, 2, func(v int16) {
		topic := t.CreateUniqueTopic(2)
		t.MustProduceBatches(topic, 5)
		req := &kmsg.DeleteRecordsRequest{TimeoutMillis: 5000}
		for _, named := range [][]kmsg.DeleteRecordsRequestTopicPartition{{{Partition: 0, Offset: 4}, {Partition: 1}, {Partition: 0, Offset: 3}}, {}, {{Partition: 0, Offset: 2}}} {
			req.Topics = append(req.Topics, kmsg.DeleteRecordsRequestTopic{Topic: topic, Partitions: named})
		}
		req.Topics = append(req.Topics, kmsg.DeleteRecordsRequestTopic{Topic: t.UniqueName("nothing")})
		rt := scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.DeleteRecordsResponse](t, v, req).Topics)
		scenario.RequireEqual(t, "topic", rt.Topic, topic)
		low := map[int32]int64{}
		for _, p := range rt.Partitions {
			t.RequireNoErrorCode(fmt.Sprint("partition ", p.Partition), p.ErrorCode)
			low[p.Partition] = p.LowWatermark
		}
		scenario.RequireEqual(t, "answers", len(rt.Partitions), 2)
		scenario.RequireEqual(t, "low watermark", low[0], 2)
		scenario.RequireEqual(t, "low watermark of the other partition", low[1], 0)
		scenario.RequireEqual(t, "log start", t.StartOffset(topic), 2)
	})
}

func testDeleteRecordsInAllVersions(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduceBatches(topic, 10)
	start := int64(0)
	t.ForEachAPIVersion(kmsg.DeleteRecords, 0, 2, func(v int16) {
		start += 2
		scenario.RequireEqual(t, "low watermark", t.DeletePartitionRecords(v, topic, 0, start).LowWatermark, start)
		scenario.RequireEqual(t, "log start", t.StartOffset(topic), start)
		p := t.DeletePartitionRecords(v, topic, 0, 1)
		t.RequireNoErrorCode("backwards", p.ErrorCode)
		scenario.RequireEqual(t, "low watermark", p.LowWatermark, start)
		scenario.RequireEqual(t, "first record", t.ReadRecords(topic, start)[0].Offset, start)
	})
}

func testDeleteRecordsResponseFields(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.DeleteRecords, 0, 2, func(v int16) {
		name, missing := t.CreateUniqueTopic(2), t.UniqueName("missing")
		t.MustProduce(name, scenario.NewBatchFromValues("a", "b", "c"))
		req := kmsg.NewPtrDeleteRecordsRequest()
		req.TimeoutMillis = 5000
		req.Topics = []kmsg.DeleteRecordsRequestTopic{
			{Topic: name, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: 0, Offset: 2}, {Partition: 1, Offset: 1}, {Partition: 2, Offset: 0}, {Partition: -1, Offset: 0}}},
			{Topic: missing, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: 0, Offset: 0}}},
		}
		got := scenario.RoundTrip[*kmsg.DeleteRecordsResponse](t, v, req)
		refused := func(n int32, e *kerr.Error) kmsg.DeleteRecordsResponseTopicPartition {
			return kmsg.DeleteRecordsResponseTopicPartition{Partition: n, LowWatermark: -1, ErrorCode: e.Code}
		}
		want := &kmsg.DeleteRecordsResponse{Topics: []kmsg.DeleteRecordsResponseTopic{
			{Topic: name, Partitions: []kmsg.DeleteRecordsResponseTopicPartition{
				refused(-1, kerr.UnknownTopicOrPartition), {Partition: 0, LowWatermark: 2}, refused(1, kerr.OffsetOutOfRange), refused(2, kerr.UnknownTopicOrPartition),
			}},
			{Topic: missing, Partitions: []kmsg.DeleteRecordsResponseTopicPartition{refused(0, kerr.UnknownTopicOrPartition)}},
		}}
		for _, r := range []*kmsg.DeleteRecordsResponse{got, want} {
			scenario.SortBy(r.Topics, func(rt kmsg.DeleteRecordsResponseTopic) string { return rt.Topic })
			for _, rt := range r.Topics {
				scenario.SortBy(rt.Partitions, func(p kmsg.DeleteRecordsResponseTopicPartition) int32 { return p.Partition })
			}
		}
		scenario.RequireEqualFields(t, "DeleteRecords", got, want)
	})
}
