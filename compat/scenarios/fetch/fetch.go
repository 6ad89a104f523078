package fetch

import (
	"fmt"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// fetchScenarios test what a fetch returns, and when.
var fetchScenarios = []scenario.Scenario{
	{ID: "fetch.versions", Level: scenario.Core, Rule: "In every version Fetch returns the records, high watermark, last stable offset and log start.", Sources: []string{"ReplicaManager.scala"}, Run: testFetchInAllAPIVersions},
	{ID: "fetch.at-end", Level: scenario.Core, Rule: "A fetch at the end of the log returns no records, and a fetch past the end returns OFFSET_OUT_OF_RANGE.", Sources: []string{"LocalLog.java"}, Run: testFetchAtLogEnd},
	{ID: "fetch.below-start", Level: scenario.Core, Rule: "A fetch below the log start returns OFFSET_OUT_OF_RANGE.", Sources: []string{"UnifiedLog.java"}, Run: testFetchBelowLogStart},
	{ID: "fetch.waits", Level: scenario.Core, Rule: "A fetch of an empty partition returns after max_wait, or as soon as there are records.", Sources: []string{"DelayedFetch.scala"}, Run: testFetchWaitsForData},
	{ID: "fetch.unknown-partition", Level: scenario.Core, Rule: "A fetch returns an error for a partition that does not exist, with its index.", Sources: []string{"KafkaApis.scala"}, Run: testFetchUnknownPartition},
	{ID: "fetch.unknown-topic", Level: scenario.Core, Rule: "An unknown topic name returns UNKNOWN_TOPIC_OR_PARTITION, an unknown topic id UNKNOWN_TOPIC_ID.", Sources: []string{"KIP-516"}, Run: testFetchUnknownTopic},
	{ID: "fetch.error-does-not-wait", Level: scenario.Detail, Rule: "A fetch returns at once if a partition on this broker has an error; it waits if the partition does not exist.", Sources: []string{"ReplicaManager.scala"}, Run: testFetchReturnsErrorImmediately},
	{ID: "fetch.never-times-out", Level: scenario.Core, Rule: "An idle fetch of several partitions never returns REQUEST_TIMED_OUT.", Sources: []string{"DelayedFetch.scala"}, Run: testIdleFetchReturnsNoError},
	{ID: "fetch.truncated-to-end", Level: scenario.Core, Rule: "A fetch from the start of a partition whose records are all deleted returns no records.", Sources: []string{"LocalLog.java"}, Run: testFetchAfterAllRecordsDeleted},
	{ID: "fetch.aborted-list", Level: scenario.Detail, Rule: "The list of aborted transactions is null with read_uncommitted, and empty with read_committed if there are none.", Sources: []string{"LocalLog.java"}, Run: testFetchAbortedTransactionsList},
}

func testFetchInAllAPIVersions(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduce(topic, scenario.NewBatchFromValues("a", "b"))
	t.MustProduce(topic, scenario.NewBatchFromValues("c"))
	t.ForEachAPIVersion(kmsg.Fetch, 4, 18, func(v int16) {
		resp := scenario.RoundTrip[*kmsg.FetchResponse](t, v, t.NewFetchRequest(v, topic, scenario.PartitionToFetch{Offset: 0}))
		t.RequireNoErrorCode("fetch", resp.ErrorCode)
		scenario.RequireEqual(t, "session", resp.SessionID, 0)
		rt := scenario.RequireOneElement(t, "topics", resp.Topics)
		if v < 13 {
			scenario.RequireEqual(t, "topic", rt.Topic, topic)
		} else {
			scenario.RequireEqual(t, "topic id", rt.TopicID, t.TopicID(topic))
		}
		p := scenario.RequireOneElement(t, "partitions", rt.Partitions)
		t.RequireNoErrorCode("partition", p.ErrorCode)
		scenario.RequireEqual(t, "high watermark", p.HighWatermark, 3)
		scenario.RequireEqual(t, "stable offset", p.LastStableOffset, 3)
		if v >= 5 {
			scenario.RequireEqual(t, "log start", p.LogStartOffset, 0)
		}
		if v >= 11 {
			scenario.RequireEqual(t, "preferred replica", p.PreferredReadReplica, -1)
		}
		scenario.RequireEqualLists(t, "values", scenario.RecordValues(t.DecodeRecords(p.RecordBatches)), []string{"a", "b", "c"})
		scenario.RequireEqualLists(t, "offsets", scenario.RecordOffsets(t.DecodeRecords(p.RecordBatches)), []int64{0, 1, 2})
	})
}

func testFetchAtLogEnd(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduceBatches(topic, 10)
	t.ForEachAPIVersion(kmsg.Fetch, 4, 18, func(v int16) {
		p := t.Fetch(v, topic, 10)
		t.RequireNoErrorCode("at the end", p.ErrorCode)
		scenario.RequireEqual(t, "bytes", len(p.RecordBatches), 0)
		scenario.RequireEqual(t, "high watermark", p.HighWatermark, 10)
		p = t.Fetch(v, topic, 11)
		t.RequireErrorCode("past the end", p.ErrorCode, kerr.OffsetOutOfRange)
		scenario.CheckDetail(t, "high watermark", p.HighWatermark, -1)
		scenario.CheckDetail(t, "stable offset", p.LastStableOffset, -1)
		scenario.RequireEqual(t, "bytes", len(p.RecordBatches), 0)
	})
}

func testFetchBelowLogStart(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduceBatches(topic, 5)
	scenario.RequireEqual(t, "low watermark", t.DeleteRecords(topic, 3).LowWatermark, 3)
	t.ForEachAPIVersion(kmsg.Fetch, 4, 18, func(v int16) {
		for _, offset := range []int64{0, 2} {
			p := t.Fetch(v, topic, offset)
			t.RequireErrorCode(fmt.Sprintf("offset %d", offset), p.ErrorCode, kerr.OffsetOutOfRange)
			scenario.CheckDetail(t, "high watermark", p.HighWatermark, -1)
			if v >= 5 {
				scenario.CheckDetail(t, "log start", p.LogStartOffset, -1)
			}
		}
		t.CheckDetails(func() {
			for _, offset := range []int64{-1, -2, math.MinInt64} {
				t.RequireErrorCode(fmt.Sprintf("offset %d", offset), t.Fetch(v, topic, offset).ErrorCode, kerr.OffsetOutOfRange)
			}
		})
		p := t.Fetch(v, topic, 3)
		t.RequireNoErrorCode("at the start", p.ErrorCode)
		if v >= 5 {
			scenario.RequireEqual(t, "log start", p.LogStartOffset, 3)
		}
	})
}

func testFetchWaitsForData(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	version := t.NewestAPIVersion(kmsg.Fetch, 11)
	req := t.NewFetchRequest(version, topic, scenario.PartitionToFetch{Offset: 0})
	req.MaxWaitMillis = 500
	began := time.Now()
	resp := scenario.RoundTrip[*kmsg.FetchResponse](t, version, req)
	took := time.Since(began)
	p := scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", resp.Topics).Partitions)
	t.RequireNoErrorCode("empty", p.ErrorCode)
	scenario.RequireEqual(t, "bytes", len(p.RecordBatches), 0)
	if took < 450*time.Millisecond {
		t.Fatalf("the response came after %v, want at least 500 ms", took)
	}

	req.MaxWaitMillis = 600_000 // Beyond the time limit, so that only the record can end the wait.
	c := t.Dial()
	pending := t.SendRequest(c, version, req)
	t.MustProduce(topic, scenario.NewBatchFromValues("a"))
	p = scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", scenario.ReceiveResponse[*kmsg.FetchResponse](t, c, pending).Topics).Partitions)
	scenario.RequireEqualLists(t, "values", scenario.RecordValues(t.DecodeRecords(p.RecordBatches)), []string{"a"})
}

func testFetchUnknownPartition(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduce(topic, scenario.NewBatchFromValues("a"))
	t.ForEachAPIVersion(kmsg.Fetch, 4, 18, func(v int16) {
		resp := scenario.RoundTrip[*kmsg.FetchResponse](t, v, t.NewFetchRequest(v, topic, scenario.PartitionToFetch{Partition: 0}, scenario.PartitionToFetch{Partition: 7}))
		got := map[int32]kmsg.FetchResponseTopicPartition{}
		for _, rt := range resp.Topics {
			for _, p := range rt.Partitions {
				got[p.Partition] = p
			}
		}
		scenario.RequireEqual(t, "partitions", len(got), 2)
		t.RequireNoErrorCode("partition 0", got[0].ErrorCode)
		t.RequireErrorCode("partition 7", got[7].ErrorCode, kerr.UnknownTopicOrPartition)
		scenario.CheckDetail(t, "high watermark of 7", got[7].HighWatermark, -1)
	})
}

func testFetchUnknownTopic(t *scenario.T) {
	name := t.UniqueName("missing")
	t.CacheTopicID(name, [16]byte{9, 9, 9})
	t.ForEachAPIVersion(kmsg.Fetch, 4, 12, func(v int16) {
		t.RequireErrorCode("fetch", t.Fetch(v, name, 0).ErrorCode, kerr.UnknownTopicOrPartition)
	})
	t.ForEachAPIVersion(kmsg.Fetch, 13, 18, func(v int16) {
		t.RequireErrorCode("fetch", t.Fetch(v, name, 0).ErrorCode, kerr.UnknownTopicID)
	})
	t.CacheTopicID(name, [16]byte{})
	t.ForEachAPIVersion(kmsg.Fetch, 13, 18, func(v int16) {
		t.CheckDetails(func() {
			t.RequireErrorCode("the zero id", t.Fetch(v, name, 0).ErrorCode, kerr.UnknownTopicID)
		})
	})
}

func testFetchReturnsErrorImmediately(t *scenario.T) {
	topic := t.CreateUniqueTopic(2)
	version := t.NewestAPIVersion(kmsg.Fetch, 11)
	took := func(wait int32, parts ...scenario.PartitionToFetch) time.Duration {
		req := t.NewFetchRequest(version, topic, parts...)
		req.MaxWaitMillis = wait
		began := time.Now()
		scenario.RoundTrip[*kmsg.FetchResponse](t, version, req)
		return time.Since(began)
	}
	// These waits are beyond the time limit, so the scenario fails if the broker waits.
	t.SetFailurePrefix("an offset out of range")
	took(600_000, scenario.PartitionToFetch{Partition: 0}, scenario.PartitionToFetch{Partition: 1, Offset: 100})
	t.SetFailurePrefix("only an unknown partition")
	took(600_000, scenario.PartitionToFetch{Partition: 5})
	t.SetFailurePrefix("")
	// In Kafka, an unknown partition does not make the fetch return early: the fetch still
	// waits for data on the other partition (KafkaApis.handleFetchRequest).
	if d := took(300, scenario.PartitionToFetch{Partition: 0}, scenario.PartitionToFetch{Partition: 5}); d < 250*time.Millisecond {
		t.Fatalf("with an unknown and an idle partition the response came too early, after %v", d)
	}
}

func testIdleFetchReturnsNoError(t *scenario.T) {
	topic := t.CreateUniqueTopic(2)
	version := t.NewestAPIVersion(kmsg.Fetch, 11)
	for i := range 1000 {
		req := t.NewFetchRequest(version, topic, scenario.PartitionToFetch{Partition: 0}, scenario.PartitionToFetch{Partition: 1})
		if i%100 == 0 {
			req.MaxWaitMillis = 1
		}
		resp := scenario.RoundTrip[*kmsg.FetchResponse](t, version, req)
		t.RequireNoErrorCode("fetch", resp.ErrorCode)
		for _, p := range scenario.RequireOneElement(t, "topics", resp.Topics).Partitions {
			t.RequireNoErrorCode("partition", p.ErrorCode)
		}
	}
}

func testFetchAfterAllRecordsDeleted(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduceBatches(topic, 10)
	scenario.RequireEqual(t, "low watermark", t.DeleteRecords(topic, 10).LowWatermark, 10)
	t.ForEachAPIVersion(kmsg.Fetch, 5, 18, func(v int16) {
		p := t.Fetch(v, topic, 10)
		t.RequireNoErrorCode("fetch", p.ErrorCode)
		scenario.RequireEqual(t, "bytes", len(p.RecordBatches), 0)
		scenario.RequireEqual(t, "log start", p.LogStartOffset, 10)
		scenario.RequireEqual(t, "high watermark", p.HighWatermark, 10)
	})
}

func testFetchAbortedTransactionsList(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduce(topic, scenario.NewBatchFromValues("a"))
	t.ForEachAPIVersion(kmsg.Fetch, 4, 18, func(v int16) {
		req := t.NewFetchRequest(v, topic, scenario.PartitionToFetch{})
		p := scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.FetchResponse](t, v, req).Topics).Partitions)
		scenario.RequireEqual(t, "uncommitted: null", p.AbortedTransactions == nil, true)
		req.IsolationLevel = 1
		p = scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.FetchResponse](t, v, req).Topics).Partitions)
		scenario.RequireEqual(t, "committed: not null", p.AbortedTransactions != nil, true)
		scenario.RequireEqual(t, "committed: entries", len(p.AbortedTransactions), 0)
		scenario.RequireEqualLists(t, "values", scenario.RecordValues(t.DecodeRecords(p.RecordBatches)), []string{"a"})
	})
}
