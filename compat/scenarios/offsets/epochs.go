package offsets

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// epochsScenarios test OffsetForLeaderEpoch.
var epochsScenarios = []scenario.Scenario{
	{ID: "offsets.epoch-end", Level: scenario.Core, Rule: "OffsetForLeaderEpoch returns the largest epoch that is not above the requested one, with its end offset, and -1 for later epochs.", Sources: []string{"KIP-320"}, Run: testLeaderEpochEndOffset},
	{ID: "offsets.epoch-unknown", Level: scenario.Core, Rule: "OffsetForLeaderEpoch returns UNKNOWN_TOPIC_OR_PARTITION for an unknown partition.", Sources: []string{"KIP-101"}, Run: testEpochEndOffsetUnknownPartition},
	{ID: "offsets.epoch.all-fields", Level: scenario.Detail, Rule: "In every version OffsetForLeaderEpoch returns every field of partitions of several topics, and an error for a partition that does not exist.", Sources: []string{"KIP-320"}, Run: testOffsetForLeaderEpochResponse},
}

func testLeaderEpochEndOffset(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduceBatches(topic, 10)
	current := t.LeaderEpoch(topic)
	t.ForEachAPIVersion(kmsg.OffsetForLeaderEpoch, 0, 4, func(v int16) {
		p := t.OffsetForLeaderEpoch(v, topic, 0, -1, current)
		t.RequireNoErrorCode("the current epoch", p.ErrorCode)
		scenario.RequireEqual(t, "end of the current epoch", p.EndOffset, 10)
		if v >= 1 {
			scenario.RequireEqual(t, "epoch", p.LeaderEpoch, current)
		}
		p = t.OffsetForLeaderEpoch(v, topic, 0, -1, current+9)
		t.RequireNoErrorCode("a later epoch", p.ErrorCode)
		scenario.RequireEqual(t, "end of a later epoch", p.EndOffset, -1)
		if v >= 1 {
			scenario.RequireEqual(t, "epoch", p.LeaderEpoch, -1)
		}
	})
	t.ForEachAPIVersion(kmsg.OffsetForLeaderEpoch, 2, 4, func(v int16) {
		t.RequireNoErrorCode("the right current epoch", t.OffsetForLeaderEpoch(v, topic, 0, current, current).ErrorCode)
		later := t.OffsetForLeaderEpoch(v, topic, 0, current+3, current)
		t.RequireErrorCode("a later current epoch", later.ErrorCode, kerr.UnknownLeaderEpoch)
	})
}

func testEpochEndOffsetUnknownPartition(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	missing := t.UniqueName("missing")
	t.ForEachAPIVersion(kmsg.OffsetForLeaderEpoch, 0, 4, func(v int16) {
		p := t.OffsetForLeaderEpoch(v, topic, 4, -1, 0)
		t.RequireErrorCode("partition 4", p.ErrorCode, kerr.UnknownTopicOrPartition)
		scenario.CheckDetail(t, "end", p.EndOffset, -1)
		t.RequireErrorCode("no such topic", t.OffsetForLeaderEpoch(v, missing, 0, -1, 0).ErrorCode, kerr.UnknownTopicOrPartition)
	})
}

func testOffsetForLeaderEpochResponse(t *scenario.T) {
	topic, missing := t.CreateUniqueTopic(3), t.UniqueName("missing")
	t.MustProduce(topic, scenario.NewBatchFromValues("a", "b"))
	t.ForEachAPIVersion(kmsg.OffsetForLeaderEpoch, 0, 4, func(v int16) {
		req := &kmsg.OffsetForLeaderEpochRequest{ReplicaID: -1}
		of := func(n, current, epoch int32) kmsg.OffsetForLeaderEpochRequestTopicPartition {
			return kmsg.OffsetForLeaderEpochRequestTopicPartition{Partition: n, CurrentLeaderEpoch: current, LeaderEpoch: epoch}
		}
		req.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{
			{Topic: topic, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{of(0, -1, 0), of(1, 0, 1), of(2, 1, 0), of(3, -1, 0), of(-1, -1, 0)}},
			{Topic: missing, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{of(0, -1, 0)}},
		}
		got := scenario.RoundTrip[*kmsg.OffsetForLeaderEpochResponse](t, v, req)
		told := func(n int32, e *kerr.Error, epoch int32, end int64) kmsg.OffsetForLeaderEpochResponseTopicPartition {
			return scenario.BuildWithDefaults(func(p *kmsg.OffsetForLeaderEpochResponseTopicPartition) {
				p.Partition, p.LeaderEpoch, p.EndOffset = n, epoch, end
				if e != nil {
					p.ErrorCode = e.Code
				}
			})
		}
		want := kmsg.NewPtrOffsetForLeaderEpochResponse()
		unknown := kerr.UnknownTopicOrPartition
		want.Topics = []kmsg.OffsetForLeaderEpochResponseTopic{
			{Topic: topic, Partitions: []kmsg.OffsetForLeaderEpochResponseTopicPartition{
				told(-1, unknown, -1, -1), told(0, nil, 0, 2), told(1, nil, -1, -1), told(2, kerr.UnknownLeaderEpoch, -1, -1), told(3, unknown, -1, -1),
			}},
			{Topic: missing, Partitions: []kmsg.OffsetForLeaderEpochResponseTopicPartition{told(0, unknown, -1, -1)}},
		}
		if v < 2 { // These versions have no current leader epoch.
			want.Topics[0].Partitions[3] = told(2, nil, 0, 0)
		}
		for _, r := range []*kmsg.OffsetForLeaderEpochResponse{got, want} {
			scenario.SortBy(r.Topics, func(rt kmsg.OffsetForLeaderEpochResponseTopic) string { return rt.Topic })
			for _, rt := range r.Topics {
				scenario.SortBy(rt.Partitions, func(p kmsg.OffsetForLeaderEpochResponseTopicPartition) int32 { return p.Partition })
			}
		}
		scenario.RequireEqualFields(t, "OffsetForLeaderEpoch", got, want)
	})
}
