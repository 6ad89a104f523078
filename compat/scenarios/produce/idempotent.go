package produce

import (
	"math"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// idempotentScenarios test idempotent producers (KIP-98).
var idempotentScenarios = []scenario.Scenario{
	{ID: "produce.idempotent.duplicate-within-5", Level: scenario.Core, Rule: "Each of a producer's last five batches, sent again, returns its first offset and is not appended again.", Sources: []string{"KIP-98"}, Run: testDeduplicatesLastFiveBatches},
	{ID: "produce.idempotent.duplicate-older", Level: scenario.Detail, Rule: "A repeated batch that is older than the last five returns OUT_OF_ORDER_SEQUENCE_NUMBER.", Sources: []string{"KIP-98"}, Run: testRejectsTooOldDuplicateBatch},
	{ID: "produce.idempotent.gap", Level: scenario.Core, Rule: "A gap in the sequences returns OUT_OF_ORDER_SEQUENCE_NUMBER.", Sources: []string{"KIP-98"}, Run: testRejectsSequenceGap},
	{ID: "produce.idempotent.unknown-producer", Level: scenario.Core, Rule: "A partition that has had records accepts any sequence from a producer that it does not know.", Sources: []string{"KIP-360"}, Run: testNewProducerMayUseAnySequence},
	{ID: "produce.idempotent.new-epoch", Level: scenario.Core, Rule: "A new epoch starts at sequence 0; after it the old epoch returns INVALID_PRODUCER_EPOCH.", Sources: []string{"KIP-360"}, Run: testNewEpochResetsSequence},
	{ID: "produce.idempotent.wraps", Level: scenario.Core, Rule: "The sequence number of an idempotent producer wraps from 2147483647 to 0.", Sources: []string{"KIP-98"}, Run: testSequenceWrapsAround},
	{ID: "produce.idempotent.per-partition", Level: scenario.Core, Rule: "An idempotent producer has a separate sequence of numbers in each partition.", Sources: []string{"KIP-98"}, Run: testSequencePerPartition},
	{ID: "produce.idempotent.init-producer-id", Level: scenario.Core, Rule: "InitProducerId without a transactional id returns a new producer id and epoch 0.", Sources: []string{"KIP-98"}, Run: testInitProducerID},
	{ID: "produce.idempotent.describe-producers", Level: scenario.Core, Rule: "DescribeProducers returns an idempotent producer with its last sequence and timestamp.", Sources: []string{"KIP-664"}, Run: testDescribeProducers},
	{ID: "produce.idempotent.different-batch", Level: scenario.Detail, Rule: "A batch that repeats the last sequence with another number of records is not a duplicate.", Sources: []string{"KIP-98"}, Run: testResizedBatchIsNotDuplicate},
}

func testDeduplicatesLastFiveBatches(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	id, epoch := t.NewProducerID()
	for s := range int32(5) {
		t.RequireNoErrorCode("produce", t.ProduceIdempotent(topic, id, epoch, s, 1).ErrorCode)
	}
	for s := range int32(5) {
		p := t.ProduceIdempotent(topic, id, epoch, s, 1)
		t.RequireNoErrorCode("again", p.ErrorCode)
		scenario.RequireEqual(t, "base offset", p.BaseOffset, int64(s))
		scenario.RequireEqual(t, "end of the log", t.EndOffset(topic), 5)
	}
}

func testRejectsTooOldDuplicateBatch(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	id, epoch := t.NewProducerID()
	for s := range int32(6) {
		t.RequireNoErrorCode("produce", t.ProduceIdempotent(topic, id, epoch, s, 1).ErrorCode)
	}
	t.RequireErrorCode("the sixth oldest again", t.ProduceIdempotent(topic, id, epoch, 0, 1).ErrorCode, kerr.OutOfOrderSequenceNumber)
	t.RequireNoErrorCode("the fifth oldest again", t.ProduceIdempotent(topic, id, epoch, 1, 1).ErrorCode)
	scenario.RequireEqual(t, "end of the log", t.EndOffset(topic), 6)
}

func testRejectsSequenceGap(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	id, epoch := t.NewProducerID()
	t.RequireNoErrorCode("produce", t.ProduceIdempotent(topic, id, epoch, 0, 3).ErrorCode)
	t.ForEachAPIVersion(kmsg.Produce, 3, 13, func(v int16) {
		t.RequireErrorCode("gap", t.Produce(v, topic, scenario.NewIdempotentBatch(id, epoch, 4, 1).Bytes()).ErrorCode, kerr.OutOfOrderSequenceNumber)
	})
	t.RequireNoErrorCode("the next sequence", t.ProduceIdempotent(topic, id, epoch, 3, 1).ErrorCode)
}

func testNewProducerMayUseAnySequence(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	id, epoch := t.NewProducerID()
	other, otherEpoch := t.NewProducerID() // Since Kafka 4.5, the first batch of a partition must have sequence 0 (KAFKA-15591).
	t.RequireNoErrorCode("another producer", t.ProduceIdempotent(topic, other, otherEpoch, 0, 1).ErrorCode)
	t.RequireNoErrorCode("sequence 7 first", t.ProduceIdempotent(topic, id, epoch, 7, 2).ErrorCode)
	t.RequireErrorCode("then a gap", t.ProduceIdempotent(topic, id, epoch, 10, 1).ErrorCode, kerr.OutOfOrderSequenceNumber)
	t.RequireNoErrorCode("then the next", t.ProduceIdempotent(topic, id, epoch, 9, 1).ErrorCode)
}

func testNewEpochResetsSequence(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	id, epoch := t.NewProducerID()
	t.RequireNoErrorCode("produce", t.ProduceIdempotent(topic, id, epoch, 0, 1).ErrorCode)
	t.RequireErrorCode("new epoch at 1", t.ProduceIdempotent(topic, id, epoch+1, 1, 1).ErrorCode, kerr.OutOfOrderSequenceNumber)
	t.RequireNoErrorCode("new epoch at 0", t.ProduceIdempotent(topic, id, epoch+1, 0, 1).ErrorCode)
	t.ForEachAPIVersion(kmsg.Produce, 3, 13, func(v int16) {
		t.RequireErrorCode("old epoch", t.Produce(v, topic, scenario.NewIdempotentBatch(id, epoch, 1, 1).Bytes()).ErrorCode, kerr.InvalidProducerEpoch)
	})
}

func testSequenceWrapsAround(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	id, epoch := t.NewProducerID()
	other, otherEpoch := t.NewProducerID() // See testNewProducerMayUseAnySequence.
	t.RequireNoErrorCode("another producer", t.ProduceIdempotent(topic, other, otherEpoch, 0, 1).ErrorCode)
	t.RequireNoErrorCode("up to the highest", t.ProduceIdempotent(topic, id, epoch, math.MaxInt32, 1).ErrorCode)
	t.RequireNoErrorCode("then 0", t.ProduceIdempotent(topic, id, epoch, 0, 2).ErrorCode)
	t.RequireNoErrorCode("then 2", t.ProduceIdempotent(topic, id, epoch, 2, 1).ErrorCode)
	scenario.RequireEqual(t, "end of the log", t.EndOffset(topic), 5)
}

func testSequencePerPartition(t *scenario.T) {
	topic := t.CreateUniqueTopic(2)
	id, epoch := t.NewProducerID()
	version := t.NewestAPIVersion(kmsg.Produce, 9)
	req := t.NewProduceRequest(version, -1, topic,
		scenario.PartitionToProduce{Partition: 0, Records: scenario.NewIdempotentBatch(id, epoch, 0, 1).Bytes()}, scenario.PartitionToProduce{Partition: 1, Records: scenario.NewIdempotentBatch(id, epoch, 0, 1).Bytes()})
	for _, p := range scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.ProduceResponse](t, version, req).Topics).Partitions {
		t.RequireNoErrorCode("produce", p.ErrorCode)
		scenario.RequireEqual(t, "base offset", p.BaseOffset, 0)
	}
}

func testInitProducerID(t *scenario.T) {
	t.NewProducerID() // A new broker first has to get a block of ids.
	seen := map[int64]bool{}
	t.ForEachAPIVersion(kmsg.InitProducerID, 0, 5, func(v int16) {
		req := kmsg.NewPtrInitProducerIDRequest()
		req.TransactionTimeoutMillis = math.MaxInt32
		resp := scenario.RoundTrip[*kmsg.InitProducerIDResponse](t, v, req)
		t.RequireNoErrorCode("InitProducerId", resp.ErrorCode)
		scenario.RequireEqual(t, "epoch", resp.ProducerEpoch, 0)
		if resp.ProducerID < 0 || seen[resp.ProducerID] {
			t.Fatalf("producer id %d is not new", resp.ProducerID)
		}
		seen[resp.ProducerID] = true
	})
	t.ForEachAPIVersion(kmsg.InitProducerID, 0, 5, func(v int16) {
		req := kmsg.NewPtrInitProducerIDRequest()
		req.TransactionalID, req.TransactionTimeoutMillis = new(""), 60000
		resp := scenario.RoundTrip[*kmsg.InitProducerIDResponse](t, v, req)
		t.CheckDetails(func() { t.RequireErrorCode("empty transactional id", resp.ErrorCode, kerr.InvalidRequest) })
	})
}

func testDescribeProducers(t *scenario.T) {
	topic := t.CreateUnlimitedRetentionTopic()
	describe := func(topic string, partition int32) kmsg.DescribeProducersResponseTopicPartition {
		req := &kmsg.DescribeProducersRequest{
			Topics: []kmsg.DescribeProducersRequestTopic{{Topic: topic, Partitions: []int32{partition}}},
		}
		resp := scenario.RoundTrip[*kmsg.DescribeProducersResponse](t, 0, req)
		return scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", resp.Topics).Partitions)
	}
	p := describe(topic, 0)
	t.RequireNoErrorCode("no producer yet", p.ErrorCode)
	scenario.RequireEqual(t, "producers", len(p.ActiveProducers), 0)

	id, epoch := t.NewProducerID()
	b := scenario.NewIdempotentBatch(id, epoch, 0, 3)
	b.Records[2].At = 1_700_000_000_000
	b.Records[0].At, b.Records[1].At = 1_600_000_000_000, 1_600_000_000_001
	t.MustProduce(topic, b)
	got := scenario.RequireOneElement(t, "producers", describe(topic, 0).ActiveProducers)
	scenario.RequireEqual(t, "producer id", got.ProducerID, id)
	scenario.RequireEqual(t, "epoch", got.ProducerEpoch, int32(epoch))
	scenario.RequireEqual(t, "last sequence", got.LastSequence, 2)
	scenario.RequireEqual(t, "last timestamp", got.LastTimestamp, 1_700_000_000_000)
	scenario.CheckDetail(t, "coordinator epoch", got.CoordinatorEpoch, -1)
	scenario.RequireEqual(t, "transaction start", got.CurrentTxnStartOffset, -1)
	t.RequireErrorCode("unknown partition", describe(topic, 5).ErrorCode, kerr.UnknownTopicOrPartition)
	t.RequireErrorCode("unknown topic", describe(t.UniqueName("missing"), 0).ErrorCode, kerr.UnknownTopicOrPartition)
}

func testResizedBatchIsNotDuplicate(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	id, epoch := t.NewProducerID()
	t.RequireNoErrorCode("produce", t.ProduceIdempotent(topic, id, epoch, 0, 2).ErrorCode)
	t.RequireErrorCode("the same first sequence with another last one", t.ProduceIdempotent(topic, id, epoch, 0, 3).ErrorCode, kerr.OutOfOrderSequenceNumber)
	scenario.RequireEqual(t, "end of the log", t.EndOffset(topic), 2)
}
