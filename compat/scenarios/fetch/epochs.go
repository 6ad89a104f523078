package fetch

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// epochsScenarios test leader epochs (KIP-320, KIP-595).
var epochsScenarios = []scenario.Scenario{
	{ID: "fetch.epoch.fencing", Level: scenario.Core, Rule: "A current leader epoch above the leader's returns UNKNOWN_LEADER_EPOCH; the same epoch, and none, are accepted.", Sources: []string{"KIP-320"}, Run: testFetchChecksLeaderEpoch},
	{ID: "fetch.epoch.diverging", Level: scenario.Detail, Rule: "If the last fetched epoch ended before the fetch offset, Fetch returns its end offset; an epoch above the leader's returns OFFSET_OUT_OF_RANGE.", Sources: []string{"KIP-595"}, Run: testFetchDivergingEpoch},
	{ID: "fetch.leader-epoch-in-batch", Level: scenario.Detail, Rule: "Batches have the leader epoch in which they were written.", Sources: []string{"LogValidator.java"}, Run: testFetchedBatchLeaderEpoch},
	{ID: "fetch.all-fields.diverging", Level: scenario.Detail, Rule: "From version 12, if the last fetched epoch ended before the fetch offset, Fetch returns only the end offset of that epoch.", Sources: []string{"KIP-595"}, Run: testDivergingEpochResponse},
}

func testFetchChecksLeaderEpoch(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduce(topic, scenario.NewBatchFromValues("a"))
	current := t.LeaderEpoch(topic)
	t.ForEachAPIVersion(kmsg.Fetch, 9, 18, func(v int16) {
		for epoch, want := range scenario.InOrder(map[int32]*kerr.Error{-1: nil, current: nil, current + 1: kerr.UnknownLeaderEpoch, current + 1000: kerr.UnknownLeaderEpoch}) {
			req := t.NewFetchRequest(v, topic, scenario.PartitionToFetch{})
			req.Topics[0].Partitions[0].CurrentLeaderEpoch = epoch
			p := scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.FetchResponse](t, v, req).Topics).Partitions)
			t.RequireErrorCode(fmt.Sprintf("epoch %d", epoch), p.ErrorCode, want)
		}
	})
}

func testFetchDivergingEpoch(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduce(topic, scenario.NewBatchFromValues("a", "b"))
	t.ForEachAPIVersion(kmsg.Fetch, 12, 18, func(v int16) {
		req := t.NewFetchRequest(v, topic, scenario.PartitionToFetch{Offset: 1, LastEpoch: 3})
		p := scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.FetchResponse](t, v, req).Topics).Partitions)
		// The request names epoch 3, but the leader is at epoch 0 and has no end offset for epoch 3 (see
		// Partition.readRecords in Kafka).
		t.RequireErrorCode("an epoch that does not exist", p.ErrorCode, kerr.OffsetOutOfRange)
		req = t.NewFetchRequest(v, topic, scenario.PartitionToFetch{Offset: 1})
		req.Topics[0].Partitions[0].LastFetchedEpoch = 0
		p = scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.FetchResponse](t, v, req).Topics).Partitions)
		t.RequireNoErrorCode("the same epoch", p.ErrorCode)
		scenario.RequireEqualLists(t, "offsets", scenario.RecordOffsets(t.DecodeRecords(p.RecordBatches)), []int64{0, 1})
		scenario.RequireEqual(t, "diverging epoch", p.DivergingEpoch.Epoch, -1)
		req.Topics[0].Partitions[0].FetchOffset = 5
		p = scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.FetchResponse](t, v, req).Topics).Partitions)
		t.RequireNoErrorCode("past the end of its epoch", p.ErrorCode)
		scenario.RequireEqual(t, "bytes", len(p.RecordBatches), 0)
		scenario.RequireEqual(t, "diverging epoch", p.DivergingEpoch.Epoch, 0)
		scenario.RequireEqual(t, "diverging end", p.DivergingEpoch.EndOffset, 2)
	})
}

func testFetchedBatchLeaderEpoch(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduce(topic, scenario.NewBatchFromValues("a"))
	got := scenario.RequireOneElement(t, "batches", t.DecodeBatches(t.Fetch(t.NewestAPIVersion(kmsg.Fetch, 11), topic, 0).RecordBatches))
	scenario.RequireEqual(t, "leader epoch", got.LeaderEpoch, 0)
	scenario.RequireEqual(t, "producer id", got.Producer, -1)
	scenario.RequireEqual(t, "producer epoch", got.Epoch, -1)
	scenario.RequireEqual(t, "sequence", got.Sequence, -1)
}

func testDivergingEpochResponse(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduce(topic, scenario.NewBatchFromValues("a", "b", "c"))
	t.ForEachAPIVersion(kmsg.Fetch, 12, 18, func(v int16) {
		req := t.NewFetchRequest(v, topic, scenario.PartitionToFetch{Offset: 4})
		req.Topics[0].Partitions[0].LastFetchedEpoch = 0
		want := kmsg.NewPtrFetchResponse()
		want.Topics = []kmsg.FetchResponseTopic{{Topic: topic, TopicID: t.TopicID(topic), Partitions: []kmsg.FetchResponseTopicPartition{
			scenario.BuildWithDefaults(func(p *kmsg.FetchResponseTopicPartition) {
				p.HighWatermark, p.LastStableOffset, p.LogStartOffset, p.RecordBatches = 3, 3, 0, []byte{}
				p.DivergingEpoch.Epoch, p.DivergingEpoch.EndOffset = 0, 3
			}),
		}}}
		scenario.RequireEqualFields(t, "Fetch", scenario.RoundTrip[*kmsg.FetchResponse](t, v, req), want)
	})
}
