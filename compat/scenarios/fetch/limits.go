package fetch

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// limitsScenarios test the size limits of Fetch requests.
var limitsScenarios = []scenario.Scenario{
	{ID: "fetch.min-bytes", Level: scenario.Core, Rule: "A fetch waits until min_bytes are available.", Sources: []string{"DelayedFetch.scala"}, Run: testFetchMinBytes},
	{ID: "fetch.first-batch-whole", Level: scenario.Core, Rule: "A fetch returns the first batch whole even if it is larger than every limit.", Sources: []string{"KIP-74"}, Run: testFetchReturnsWholeFirstBatch},
	{ID: "fetch.partition-max-bytes", Level: scenario.Core, Rule: "A fetch returns at most partition_max_bytes for each partition.", Sources: []string{"KIP-74"}, Run: testFetchPartitionMaxBytes},
	{ID: "fetch.max-bytes", Level: scenario.Core, Rule: "A fetch returns at most max_bytes for all partitions together.", Sources: []string{"KIP-74"}, Run: testFetchMaxBytes},
	{ID: "fetch.middle-of-batch", Level: scenario.Core, Rule: "A fetch from the middle of a batch returns the records from that offset on.", Sources: []string{"LogSegment.java"}, Run: testFetchFromMiddleOfBatch},
	{ID: "fetch.max-bytes-zero", Level: scenario.Detail, Rule: "With limits of 0 bytes a fetch still returns the first batch.", Sources: []string{"KIP-74"}, Run: testFetchWithZeroMaxBytes},
	{ID: "fetch.limits.cut-first", Level: scenario.Detail, Rule: "If the remaining limit is smaller than the first batch of a partition, Fetch returns neither records nor aborted transactions of that partition.", Sources: []string{"ReplicaManager.scala"}, Run: testFetchOmitsBatchThatDoesNotFit},
}

func testFetchMinBytes(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	version := t.NewestAPIVersion(kmsg.Fetch, 11)
	t.MustProduce(topic, scenario.NewBatchFromValues("a"))
	req := t.NewFetchRequest(version, topic, scenario.PartitionToFetch{Offset: 0})
	req.MinBytes, req.MaxWaitMillis = 1000, 400
	began := time.Now()
	p := scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.FetchResponse](t, version, req).Topics).Partitions)
	if took := time.Since(began); took < 350*time.Millisecond {
		t.Fatalf("the response came after %v with %d bytes, want at least 1000 bytes or 400 ms", took, len(p.RecordBatches))
	}
	scenario.RequireEqualLists(t, "all available data", scenario.RecordValues(t.DecodeRecords(p.RecordBatches)), []string{"a"})
}

func testFetchReturnsWholeFirstBatch(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduce(topic, scenario.NewBatchOfSize(5000))
	t.MustProduce(topic, scenario.NewBatchOfSize(5000))
	t.ForEachAPIVersion(kmsg.Fetch, 4, 18, func(v int16) {
		req := t.NewFetchRequest(v, topic, scenario.PartitionToFetch{MaxBytes: 1})
		req.MaxBytes = 1
		p := scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.FetchResponse](t, v, req).Topics).Partitions)
		scenario.RequireEqualLists(t, "offsets", scenario.RecordOffsets(t.DecodeRecords(p.RecordBatches)), []int64{0})
	})
}

func testFetchPartitionMaxBytes(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	size := len(scenario.NewBatchOfSize(1000).Bytes())
	for range 5 {
		t.MustProduce(topic, scenario.NewBatchOfSize(1000))
	}
	t.ForEachAPIVersion(kmsg.Fetch, 4, 18, func(v int16) {
		req := t.NewFetchRequest(v, topic, scenario.PartitionToFetch{MaxBytes: int32(2*size + size/2)})
		p := scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.FetchResponse](t, v, req).Topics).Partitions)
		t.CheckDetails(func() {
			scenario.RequireEqualLists(t, "whole batches", scenario.RecordOffsets(t.DecodeRecords(p.RecordBatches)), []int64{0, 1})
		})
		if n := len(p.RecordBatches); n == 0 || n > 2*size+size/2 {
			t.Fatalf("got %d bytes, want 1 to %d", n, 2*size+size/2)
		}
	})
}

func testFetchMaxBytes(t *scenario.T) {
	topic := t.CreateUniqueTopic(3)
	size := len(scenario.NewBatchOfSize(1000).Bytes())
	version := t.NewestAPIVersion(kmsg.Produce, 9)
	for p := range int32(3) {
		scenario.RoundTrip[*kmsg.ProduceResponse](t, version, t.NewProduceRequest(version, -1, topic, scenario.PartitionToProduce{Partition: p, Records: scenario.NewBatchOfSize(1000).Bytes()}))
	}
	t.ForEachAPIVersion(kmsg.Fetch, 4, 18, func(v int16) {
		req := t.NewFetchRequest(v, topic, scenario.PartitionToFetch{Partition: 0}, scenario.PartitionToFetch{Partition: 1}, scenario.PartitionToFetch{Partition: 2})
		req.MaxBytes = int32(2 * size)
		total := 0
		for _, p := range scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.FetchResponse](t, v, req).Topics).Partitions {
			t.RequireNoErrorCode("partition", p.ErrorCode)
			total += len(p.RecordBatches)
		}
		if total == 0 || total > 2*size {
			t.Fatalf("got %d bytes, want 1 to %d", total, 2*size)
		}
		scenario.CheckDetail(t, "bytes", total, 2*size)
	})
}

func testFetchFromMiddleOfBatch(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduce(topic, scenario.NewBatchFromValues("a", "b", "c"))
	for _, codec := range []int16{scenario.CodecNone, scenario.CodecGzip} {
		b := scenario.NewBatchFromValues("d", "e", "f")
		b.Codec = codec
		at := t.MustProduce(topic, b)
		offsets := scenario.RecordOffsets(t.ReadRecords(topic, at+1))
		wanted := slices.DeleteFunc(slices.Clone(offsets), func(offset int64) bool { return offset <= at })
		scenario.RequireEqualLists(t, "offsets from the fetch offset on", wanted, []int64{at + 1, at + 2})
		scenario.CheckDetail(t, "the first offset, which clients skip", offsets[0], at)
	}
}

func testFetchWithZeroMaxBytes(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduce(topic, scenario.NewBatchFromValues("a"))
	t.MustProduce(topic, scenario.NewBatchFromValues("b"))
	t.ForEachAPIVersion(kmsg.Fetch, 4, 18, func(v int16) {
		req := t.NewFetchRequest(v, topic, scenario.PartitionToFetch{})
		req.MaxBytes, req.Topics[0].Partitions[0].PartitionMaxBytes = 0, 0
		p := scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.FetchResponse](t, v, req).Topics).Partitions)
		t.RequireNoErrorCode("fetch", p.ErrorCode)
		scenario.RequireEqualLists(t, "values", scenario.RecordValues(t.DecodeRecords(p.RecordBatches)), []string{"a"})
	})
}

func testFetchOmitsBatchThatDoesNotFit(t *scenario.T) {
	topic := t.CreateUniqueTopic(2)
	t.MustProduceToPartition(topic, 0, scenario.NewBatchFromValues("a"))
	t.MustProduceToPartition(topic, 1, scenario.NewBatchFromValues("b"))
	size := len(t.Fetch(11, topic, 0).RecordBatches)
	t.ForEachAPIVersion(kmsg.Fetch, 4, 18, func(v int16) {
		for room, want := range scenario.InOrder(map[int]int{0: 0, 1: 0, size - 1: 0, size: size, size + 1: size}) {
			for isolation := range int8(2) {
				// The broker always returns a whole batch for the first partition of the request,
				// regardless of the limits. The second partition can use only the bytes of MaxBytes
				// that remain.
				req := t.NewFetchRequest(v, topic, scenario.PartitionToFetch{Partition: 1}, scenario.PartitionToFetch{Partition: 0})
				req.MaxBytes, req.IsolationLevel = int32(size+room), isolation
				parts := scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.FetchResponse](t, v, req).Topics).Partitions
				other := parts[slices.IndexFunc(parts, func(p kmsg.FetchResponseTopicPartition) bool { return p.Partition == 0 })]
				scenario.RequireEqual(t, fmt.Sprintf("bytes with room for %d of %d", room, size), len(other.RecordBatches), want)
				told := isolation == 1 && (room == 0 || want > 0)
				scenario.RequireEqual(t, fmt.Sprintf("aborted transactions are not null, with room for %d of %d", room, size), other.AbortedTransactions != nil, told)
			}
		}
	})
}
