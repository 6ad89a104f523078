package fetch

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// epochsScenarios test leader epochs (KIP-320, KIP-595).
var epochsScenarios = []scenario.Scenario{
	{ID: "fetch.epoch.fencing", Says: "A current leader epoch above the leader's returns UNKNOWN_LEADER_EPOCH; the same epoch, and none, are accepted.", Refs: []string{"KIP-320"}, Run: fetchEpochFencing},
	{ID: "fetch.epoch.diverging", Says: "If the last fetched epoch ended before the fetch offset, Fetch returns its end offset; an epoch above the leader's returns OFFSET_OUT_OF_RANGE.", Refs: []string{"KIP-595"}, Run: fetchDivergingEpoch},
	{ID: "fetch.leader-epoch-in-batch", Says: "Batches have the leader epoch in which they were written.", Run: fetchBatchEpoch},
	{ID: "fetch.whole-answer.diverging", Says: "From version 12, if the last fetched epoch ended before the fetch offset, Fetch returns only the end offset of that epoch.", Refs: []string{"KIP-595"}, Run: checkDivergingEpochResponse},
}

func fetchEpochFencing(t *scenario.T) {
	topic := t.Topic(1)
	t.Append(topic, scenario.PlainBatch("a"))
	t.Each(kmsg.Fetch, 9, 18, func(v int16) {
		for epoch, want := range map[int32]*kerr.Error{-1: nil, 0: nil, 1: kerr.UnknownLeaderEpoch, 1000: kerr.UnknownLeaderEpoch} {
			req := t.FetchRequest(v, topic, scenario.Fetching{})
			req.Topics[0].Partitions[0].CurrentLeaderEpoch = epoch
			p := scenario.One(t, "partitions", scenario.One(t, "topics", scenario.Ask[*kmsg.FetchResponse](t, v, req).Topics).Partitions)
			t.Code(fmt.Sprintf("epoch %d", epoch), p.ErrorCode, want)
		}
	})
}

func fetchDivergingEpoch(t *scenario.T) {
	topic := t.Topic(1)
	t.Append(topic, scenario.PlainBatch("a", "b"))
	t.Each(kmsg.Fetch, 12, 18, func(v int16) {
		req := t.FetchRequest(v, topic, scenario.Fetching{Offset: 1, LastEpoch: 3})
		p := scenario.One(t, "partitions", scenario.One(t, "topics", scenario.Ask[*kmsg.FetchResponse](t, v, req).Topics).Partitions)
		// The leader has epoch 0, so it does not know the end of a later epoch
		// (Partition.readRecords in Kafka).
		t.Code("an epoch that does not exist", p.ErrorCode, kerr.OffsetOutOfRange)
		req = t.FetchRequest(v, topic, scenario.Fetching{Offset: 1})
		req.Topics[0].Partitions[0].LastFetchedEpoch = 0
		p = scenario.One(t, "partitions", scenario.One(t, "topics", scenario.Ask[*kmsg.FetchResponse](t, v, req).Topics).Partitions)
		t.OK("the same epoch", p.ErrorCode)
		scenario.EqualLists(t, "offsets", scenario.Offsets(t.Records(p.RecordBatches)), []int64{0, 1})
		scenario.Equal(t, "diverging epoch", p.DivergingEpoch.Epoch, -1)
		req.Topics[0].Partitions[0].FetchOffset = 5
		p = scenario.One(t, "partitions", scenario.One(t, "topics", scenario.Ask[*kmsg.FetchResponse](t, v, req).Topics).Partitions)
		t.OK("past the end of its epoch", p.ErrorCode)
		scenario.Equal(t, "bytes", len(p.RecordBatches), 0)
		scenario.Equal(t, "diverging epoch", p.DivergingEpoch.Epoch, 0)
		scenario.Equal(t, "diverging end", p.DivergingEpoch.EndOffset, 2)
	})
}

func fetchBatchEpoch(t *scenario.T) {
	topic := t.Topic(1)
	t.Append(topic, scenario.PlainBatch("a"))
	got := scenario.One(t, "batches", t.Batches(t.Fetch(t.Newest(kmsg.Fetch, 11), topic, 0).RecordBatches))
	scenario.Equal(t, "leader epoch", got.LeaderEpoch, 0)
	scenario.Equal(t, "producer id", got.Producer, -1)
	scenario.Equal(t, "producer epoch", got.Epoch, -1)
	scenario.Equal(t, "sequence", got.Sequence, -1)
}

func checkDivergingEpochResponse(t *scenario.T) {
	topic := t.Topic(1)
	t.Append(topic, scenario.PlainBatch("a", "b", "c"))
	t.Each(kmsg.Fetch, 12, 18, func(v int16) {
		req := t.FetchRequest(v, topic, scenario.Fetching{Offset: 4})
		req.Topics[0].Partitions[0].LastFetchedEpoch = 0
		want := kmsg.NewPtrFetchResponse()
		want.Topics = []kmsg.FetchResponseTopic{{Topic: topic, TopicID: t.TopicID(topic), Partitions: []kmsg.FetchResponseTopicPartition{
			scenario.Filled(func(p *kmsg.FetchResponseTopicPartition) {
				p.HighWatermark, p.LastStableOffset, p.LogStartOffset, p.RecordBatches = 3, 3, 0, []byte{}
				p.DivergingEpoch.Epoch, p.DivergingEpoch.EndOffset = 0, 3
			}),
		}}}
		scenario.EqualFields(t, "Fetch", scenario.Ask[*kmsg.FetchResponse](t, v, req), want)
	})
}
