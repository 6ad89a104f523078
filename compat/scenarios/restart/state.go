package restart

import (
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// stateScenarios test topics, records and offsets after a restart.
var stateScenarios = []scenario.Scenario{
	{ID: "restart.records", Level: scenario.Core, Rule: "After a restart acknowledged records exist unchanged and are found by timestamp.", Sources: []string{"LogLoader.java"}, Restarts: true, Run: testRecordsSurviveRestart},
	{ID: "restart.topics", Level: scenario.Core, Rule: "After a restart topics exist with their ids, partitions and configs, and deleted topics do not.", Sources: []string{"MetadataLoader.java"}, Restarts: true, Run: testTopicsSurviveRestart},
	{ID: "restart.leader-epochs", Level: scenario.Core, Rule: "Leader epochs never decrease, and show which records were written before and after a restart.", Sources: []string{"KIP-101", "KIP-320"}, Restarts: true, Run: testLeaderEpochsSurviveRestart},
	{ID: "restart.producer", Level: scenario.Core, Rule: "After a restart a partition knows the last batch of an idempotent producer: it rejects duplicates and gaps.", Sources: []string{"KIP-98"}, Restarts: true, Run: testProducerStateSurvivesRestart},
	{ID: "restart.transaction", Level: scenario.Core, Rule: "A transaction that is open during a restart can be committed or aborted afterwards.", Sources: []string{"KIP-98"}, Restarts: true, Run: scenario.ForEachTxnProtocol(testTransactionSurvivesRestart)},
	{ID: "restart.configs", Level: scenario.Core, Rule: "After a restart dynamic configs of topics and groups still apply.", Sources: []string{"DynamicConfigPublisher.scala"}, Since: "4.0", Restarts: true, Run: testConfigsSurviveRestart},
	{ID: "restart.fetch-session", Level: scenario.Detail, Rule: "After a restart fetch sessions are unknown.", Sources: []string{"KIP-227"}, Restarts: true, Run: testRestartDropsFetchSessions},
}

func testRecordsSurviveRestart(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	start := time.Now().UnixMilli()
	var want []string
	for turn := range 2 {
		for codec := range int16(5) {
			b := scenario.NewBatchFromTimestamps(codec, start+int64(len(want)), start+int64(len(want))+1)
			for i := range b.Records {
				b.Records[i].Key = fmt.Append(nil, "key ", len(want))
				b.Records[i].Value = []byte(strings.Repeat(fmt.Sprint("value ", len(want), " "), 100))
				want = append(want, string(b.Records[i].Value))
			}
			scenario.RequireEqual(t, "base offset", t.MustProduce(topic, b), int64(len(want)-2))
		}
		before := t.Fetch(11, topic, 0).RecordBatches
		t.RestartBroker()
		t.WaitForPartitions(topic, 1)
		got := t.Fetch(11, topic, 0)
		scenario.RequireEqual(t, fmt.Sprint("bytes are the same after restart ", turn+1), string(got.RecordBatches) == string(before), true)
		scenario.RequireEqualLists(t, "values", scenario.RecordValues(t.DecodeRecords(got.RecordBatches)), want)
		scenario.RequireEqual(t, "end", t.EndOffset(topic), int64(len(want)))
		scenario.RequireEqual(t, "offset by time", t.OffsetForTimestamp(topic, start+3).Offset, 3)
		scenario.RequireEqual(t, "offset of the largest time", t.OffsetForTimestamp(topic, -3).Offset, int64(len(want)-1))
	}
}

func testTopicsSurviveRestart(t *scenario.T) {
	kept, gone, again := t.CreateUniqueTopic(2, "retention.ms=777777"), t.UniqueName("gone"), t.UniqueName("again")
	t.CreateTopic(gone, 1)
	t.CreateTopic(again, 1)
	id, old := t.TopicID(kept), t.TopicID(again)
	t.MustProduce(again, scenario.NewBatchFromValues("first life"))
	t.RequireNoErrorCode("delete", t.DeleteTopic(gone))
	t.RequireNoErrorCode("delete", t.DeleteTopic(again))
	t.WaitUntil("the deletion of a topic", func() bool { return !t.TopicExists(again) })
	t.ClearTopicIDCache()
	t.CreateTopic(again, 1)
	second := t.TopicID(again)
	scenario.RequireEqual(t, "a recreated topic has its old id", second == old, false)
	t.MustProduce(again, scenario.NewBatchFromValues("second life"))
	t.RequireNoErrorCode("partitions", t.CreatePartitions(1, kept, 3, nil).ErrorCode)
	t.RestartBroker()
	t.ClearTopicIDCache()
	t.WaitForPartitions(kept, 3)
	t.WaitForPartitions(again, 1)
	scenario.RequireEqual(t, "id", t.TopicID(kept), id)
	scenario.RequireEqual(t, "id of the recreated topic", t.TopicID(again), second)
	scenario.RequireEqualLists(t, "records of the recreated topic", scenario.RecordValues(t.ReadRecords(again, 0)), []string{"second life"})
	scenario.RequireEqual(t, "the deleted topic exists", t.TopicExists(gone), false)
	scenario.RequireEqual(t, "partitions", len(t.TopicMetadata(9, kept).Partitions), 3)
	scenario.RequireEqual(t, "retention.ms", t.TopicConfigValue(kept, "retention.ms"), "777777")
}

func testLeaderEpochsSurviveRestart(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	epoch := func() int32 { return t.TopicMetadata(9, topic).Partitions[0].LeaderEpoch }
	first := epoch()
	t.MustProduce(topic, scenario.NewBatchFromValues("a", "b", "c"))
	t.RestartBroker()
	t.WaitForPartitions(topic, 1)
	second := epoch()
	if second < first {
		t.Fatalf("the leader epoch was %d and is %d", first, second)
	}
	t.MustProduce(topic, scenario.NewBatchFromValues("d", "e"))
	batches := t.DecodeBatches(t.Fetch(11, topic, 0).RecordBatches)
	scenario.RequireEqualLists(t, "epochs of the batches", []int32{batches[0].LeaderEpoch, batches[len(batches)-1].LeaderEpoch}, []int32{first, second})
	end := int64(5)
	if second > first {
		end = 3
		t.RequireErrorCode("a fetch with the old epoch", tryFetchWithLeaderEpoch(t, topic, first), kerr.FencedLeaderEpoch)
	}
	p := t.OffsetForLeaderEpoch(t.NewestAPIVersion(kmsg.OffsetForLeaderEpoch, 4), topic, 0, -1, first)
	t.RequireNoErrorCode("end of the first epoch", p.ErrorCode)
	scenario.RequireEqual(t, "end of the first epoch", [2]int64{int64(p.LeaderEpoch), p.EndOffset}, [2]int64{int64(first), end})
	t.RequireErrorCode("a fetch with a future epoch", tryFetchWithLeaderEpoch(t, topic, second+1), kerr.UnknownLeaderEpoch)
	t.RequireNoErrorCode("a fetch with the current epoch", tryFetchWithLeaderEpoch(t, topic, second))
}

// tryFetchWithLeaderEpoch sends a Fetch request with the given CurrentLeaderEpoch and returns the error
// code.
func tryFetchWithLeaderEpoch(t *scenario.T, topic string, epoch int32) int16 {
	version := t.NewestAPIVersion(kmsg.Fetch, 11)
	req := t.NewFetchRequest(version, topic, scenario.PartitionToFetch{})
	req.Topics[0].Partitions[0].CurrentLeaderEpoch = epoch
	return scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.FetchResponse](t, version, req).Topics).Partitions).ErrorCode
}

func testProducerStateSurvivesRestart(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	id, epoch := t.NewProducerID()
	for s := range int32(3) {
		t.RequireNoErrorCode("produce", t.ProduceIdempotent(topic, id, epoch, 2*s, 2).ErrorCode)
	}
	t.RestartBroker()
	t.WaitForPartitions(topic, 1)
	p := t.ProduceIdempotent(topic, id, epoch, 4, 2)
	t.RequireNoErrorCode("the last batch again", p.ErrorCode)
	scenario.RequireEqual(t, "its base offset", p.BaseOffset, 4)
	scenario.RequireEqual(t, "end", t.EndOffset(topic), 6)
	t.RequireErrorCode("a batch after a gap", t.ProduceIdempotent(topic, id, epoch, 7, 1).ErrorCode, kerr.OutOfOrderSequenceNumber)
	p = t.ProduceIdempotent(topic, id, epoch, 6, 1)
	t.RequireNoErrorCode("the next batch", p.ErrorCode)
	scenario.RequireEqual(t, "its base offset", p.BaseOffset, 6)
	t.RequireErrorCode("a batch of an older epoch", t.ProduceIdempotent(topic, id, epoch-1, 7, 1).ErrorCode, kerr.InvalidProducerEpoch)
	other, _ := t.NewProducerID()
	scenario.RequireEqual(t, "a producer id was assigned twice", other == id, false)
}

func testTransactionSurvivesRestart(p *scenario.TxnProducer) {
	t := p.T
	for _, commit := range []bool{true, false} {
		topic := t.CreateUniqueTopic(1)
		clear(p.Next) // Each topic has its own sequence numbers.
		p.Produce(topic, 2, 0)
		t.RestartBroker()
		t.WaitForPartitions(topic, 1)
		got := t.FetchReadCommitted(topic, 0)
		scenario.RequireEqual(t, "stable offset of an open transaction", got.LastStableOffset, 0)
		scenario.RequireEqual(t, "committed records", len(t.DecodeRecords(got.RecordBatches)), 0)
		p.Produce(topic, 1, 0)
		p.EndTransaction(commit, topic)
		got = t.FetchReadCommitted(topic, 0)
		scenario.RequireEqual(t, "stable offset", got.LastStableOffset, 4)
		scenario.RequireEqual(t, "aborted transactions", len(got.AbortedTransactions), map[bool]int{true: 0, false: 1}[commit])
	}
}

func testConfigsSurviveRestart(t *scenario.T) {
	topic, group := t.CreateUniqueTopic(1, "retention.ms=111111"), t.NewGroupID()
	kind := kmsg.ConfigResourceTypeGroupConfig
	t.RequireNoErrorCode("alter", t.AlterConfigs(1, kind, group, scenario.NewSetConfigChange("consumer.session.timeout.ms", "50000")).ErrorCode)
	t.ResetConfigsOnCleanup(1, kind, group, "consumer.session.timeout.ms")
	t.AlterTopicConfigs(topic, scenario.NewSetConfigChange("max.message.bytes", "5555"))
	t.AlterTopicConfigs(topic, scenario.NewDeleteConfigChange("retention.ms"))
	t.RestartBroker()
	t.WaitForPartitions(topic, 1)
	scenario.RequireEqual(t, "max.message.bytes", t.TopicConfigValue(topic, "max.message.bytes"), "5555")
	scenario.RequireEqual(t, "a deleted config exists", t.TopicConfigValue(topic, "retention.ms") == "111111", false)
	scenario.RequireEqual(t, "consumer.session.timeout.ms", t.ConfigValue(kind, group, "consumer.session.timeout.ms"), "50000")
	t.RequireErrorCode("a batch over the limit", t.Produce(t.NewestAPIVersion(kmsg.Produce, 9), topic, scenario.NewBatchOfSize(10000).Bytes()).ErrorCode, kerr.MessageTooLarge)
}

func testRestartDropsFetchSessions(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	s, _ := t.NewFetchSession(11, topic, scenario.PartitionToFetch{})
	t.RestartBroker()
	t.WaitForPartitions(topic, 1)
	t.RequireErrorCode("fetch", s.SendNextFetch(nil).ErrorCode, kerr.FetchSessionIDNotFound)
}
