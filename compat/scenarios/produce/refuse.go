package produce

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// refuseScenarios test batches that Produce rejects.
var refuseScenarios = []scenario.Scenario{
	{ID: "produce.max-message-bytes", Level: scenario.Core, Rule: "A batch larger than max.message.bytes returns MESSAGE_TOO_LARGE and is not appended.", Sources: []string{"UnifiedLog.java"}, Run: testProduceMaxMessageBytes},
	{ID: "produce.reject.acks", Level: scenario.Detail, Rule: "An acks value other than -1, 0 and 1 returns INVALID_REQUIRED_ACKS for every partition.", Sources: []string{"ReplicaManager.scala"}, Run: testRejectsInvalidAcks},
	{ID: "produce.reject.unknown-topic", Level: scenario.Core, Rule: "Produce never creates a topic; an unknown topic returns UNKNOWN_TOPIC_OR_PARTITION.", Sources: []string{"KafkaApis.scala"}, Run: testRejectsUnknownTopic},
	{ID: "produce.reject.unknown-topic-id", Level: scenario.Core, Rule: "Produce 13 names topics by id and returns UNKNOWN_TOPIC_ID for an unknown one.", Sources: []string{"KIP-516"}, Since: "4.1", Run: testRejectsUnknownTopicID},
	{ID: "produce.reject.two-batches", Level: scenario.Detail, Rule: "A partition in a Produce request must have exactly one batch.", Sources: []string{"ProduceRequest.java"}, Run: newBatchRejectionScenario(newConcatenatedBatches, kerr.InvalidRecord)},
	{ID: "produce.reject.no-batch", Level: scenario.Detail, Rule: "A partition in a Produce request must have a batch.", Sources: []string{"ProduceRequest.java"}, Run: testRejectsPartitionWithoutBatch},
	{ID: "produce.reject.crc", Level: scenario.Core, Rule: "A batch with a wrong checksum returns CORRUPT_MESSAGE.", Sources: []string{"UnifiedLog.java"}, Run: newBatchRejectionScenario(newWrongCRCBatch, kerr.CorruptMessage)},
	{ID: "produce.reject.magic1", Level: scenario.Detail, Rule: "A batch in message format 1 returns INVALID_RECORD.", Sources: []string{"KIP-724"}, Since: "4.0", Run: newBatchRejectionScenario(newMessageSetV1, kerr.InvalidRecord)},
	{ID: "produce.reject.empty-batch", Level: scenario.Detail, Rule: "A batch without records returns INVALID_RECORD.", Sources: []string{"LogValidator.java"}, Run: newBatchRejectionScenario(func() []byte { return scenario.Batch{}.Bytes() }, kerr.InvalidRecord)},
	{ID: "produce.reject.base-offset", Level: scenario.Detail, Rule: "The base offset in a batch of a client must be 0.", Sources: []string{"UnifiedLog.java"}, Run: newBatchRejectionScenario(func() []byte { b := scenario.NewBatchFromValues("a"); b.Base = 5; return b.Bytes() }, kerr.InvalidRecord)},
	{ID: "produce.reject.count", Level: scenario.Detail, Rule: "The record count of a batch must be its last offset delta plus one.", Sources: []string{"LogValidator.java"}, Run: newBatchRejectionScenario(func() []byte { b := scenario.NewBatchFromValues("a", "b"); b.Count = new(int32(3)); return b.Bytes() }, kerr.InvalidRecord)},
	{ID: "produce.reject.deltas", Level: scenario.Detail, Rule: "Offset deltas of compressed records must be 0, 1, 2 and so on; those of uncompressed records are not checked.", Sources: []string{"LogValidator.java"}, Run: testProduceWrongOffsetDeltas},
	{ID: "produce.reject.control-batch", Level: scenario.Detail, Rule: "Clients cannot write control batches.", Sources: []string{"LogValidator.java"}, Run: newBatchRejectionScenario(newControlBatch, kerr.InvalidRecord)},
	{ID: "produce.reject.negative-sequence", Level: scenario.Detail, Rule: "A batch with a producer id must have a sequence.", Sources: []string{"LogValidator.java"}, Run: newBatchRejectionScenario(func() []byte { return scenario.NewIdempotentBatch(1, 0, -1, 1).Bytes() }, kerr.InvalidRecord)},
	{ID: "produce.reject.zstd-before-v7", Level: scenario.Detail, Rule: "Produce below version 7 must not have zstd batches.", Sources: []string{"KIP-110"}, Run: testRejectsZstdInOldVersions},
	{ID: "produce.reject.compacted-keyless", Level: scenario.Core, Rule: "A compacted topic rejects records without a key with INVALID_RECORD.", Sources: []string{"KAFKA-8729", "KIP-467"}, Run: testCompactedTopicRejectsNullKey},
	{ID: "produce.reject.timestamp-bounds", Level: scenario.Core, Rule: "Timestamps outside of message.timestamp.before.max.ms and message.timestamp.after.max.ms return INVALID_TIMESTAMP.", Sources: []string{"KIP-937"}, Since: "3.6", Run: testRejectsOutOfRangeTimestamps},
	{ID: "produce.reject.timestamp-default-bound", Level: scenario.Detail, Rule: "By default a timestamp may be at most one hour in the future.", Sources: []string{"KIP-1030"}, Since: "4.0", Run: testRejectsFutureTimestamp},
	{ID: "produce.reject.timestamp-beats-key", Level: scenario.Detail, Rule: "A record with an invalid timestamp and without a required key returns INVALID_TIMESTAMP.", Sources: []string{"LogValidator.java", "KAFKA-8729"}, Run: testTimestampErrorPrecedesKeyError},
	{ID: "produce.reject.log-append-time-bit", Level: scenario.Detail, Rule: "A client must not set the LogAppendTime flag: a topic with LogAppendTime returns INVALID_TIMESTAMP, other topics clear the flag.", Sources: []string{"LogValidator.java"}, Run: testRejectsLogAppendTimeFlag},
	{ID: "produce.reject.internal-topic", Level: scenario.Detail, Rule: "Clients cannot produce to __consumer_offsets.", Sources: []string{"ReplicaManager.scala"}, Run: testRejectsProduceToInternalTopic},
	{ID: "produce.reject.larger-than-segment", Level: scenario.Detail, Rule: "A batch larger than segment.bytes returns RECORD_LIST_TOO_LARGE.", Sources: []string{"UnifiedLog.java"}, Run: testRejectsBatchOverSegmentSize},
	{ID: "produce.min-isr-above-replicas", Level: scenario.Detail, Rule: "If min.insync.replicas exceeds the number of replicas, a Produce with acks=all needs only all replicas.", Sources: []string{"Partition.scala"}, Run: testMinISRAboveReplicaCount},
	{ID: "produce.reject.transactional-without-id", Level: scenario.Detail, Rule: "A transactional batch in a request without a transactional id returns TRANSACTIONAL_ID_AUTHORIZATION_FAILED.", Sources: []string{"KafkaApis.scala"}, Run: testRejectsMissingTransactionalID},
	{ID: "produce.reject.invalid-before-transaction", Level: scenario.Detail, Rule: "The broker checks whether the version of Produce allows a batch before it checks whether the transaction has the partition.", Sources: []string{"KIP-890"}, Since: "3.6", Run: testBatchErrorPrecedesTxnError},
	{ID: "produce.reject.cut-transactional", Level: scenario.Detail, Rule: "An incomplete transactional batch returns INVALID_RECORD for its partition, also without a transactional id.", Sources: []string{"KIP-98"}, Run: testRejectsTruncatedTransactionalBatch},
	{ID: "produce.reject.invalid-before-acks", Level: scenario.Detail, Rule: "The broker checks whether the version of Produce allows a batch before it checks acks.", Sources: []string{"KafkaApis.scala"}, Run: testBatchErrorPrecedesAcksError},
}

func testProduceMaxMessageBytes(t *scenario.T) {
	topic := t.CreateUniqueTopic(1, "max.message.bytes=51200")
	sized := func(n int) []byte {
		return scenario.Batch{Records: []scenario.Record{{Key: []byte("k"), Value: slices.Repeat([]byte{'x'}, n)}}}.Bytes()
	}
	over := len(sized(51200)) - 51200
	t.ForEachAPIVersion(kmsg.Produce, 3, 13, func(v int16) {
		end := t.EndOffset(topic)
		t.RequireErrorCode("10 MiB", t.Produce(v, topic, sized(10<<20)).ErrorCode, kerr.MessageTooLarge)
		t.RequireErrorCode("one byte too many", t.Produce(v, topic, sized(51200-over+1)).ErrorCode, kerr.MessageTooLarge)
		scenario.RequireEqual(t, "end of the log", t.EndOffset(topic), end)
		t.RequireNoErrorCode("exactly the limit", t.Produce(v, topic, sized(51200-over)).ErrorCode)
	})
}

// newBatchRejectionScenario returns a scenario function that sends a batch with every Produce version.
// The broker must return the expected error and must not append the batch.
func newBatchRejectionScenario(make func() []byte, want *kerr.Error) func(*scenario.T) {
	return func(t *scenario.T) {
		topic := t.CreateUniqueTopic(1)
		t.MustProduce(topic, scenario.NewBatchFromValues("before"))
		t.ForEachAPIVersion(kmsg.Produce, 3, 13, func(v int16) {
			p := t.Produce(v, topic, make())
			t.RequireErrorCode("produce", p.ErrorCode, want)
			scenario.CheckDetail(t, "base offset", p.BaseOffset, -1)
			scenario.RequireEqual(t, "end of the log", t.EndOffset(topic), 1)
		})
	}
}

func newConcatenatedBatches() []byte {
	return append(scenario.NewBatchFromValues("a").Bytes(), scenario.NewBatchFromValues("b").Bytes()...)
}

func newWrongCRCBatch() []byte {
	b := scenario.NewBatchFromValues("a")
	b.CRC = new(uint32(1))
	return b.Bytes()
}

// testProduceWrongOffsetDeltas tests batches with wrong offset deltas. Kafka accepts such a batch if
// it is uncompressed, because Kafka's LogValidator.assignOffsetsNonCompressed does not check the
// deltas. If the batch is compressed, Kafka fails while it rewrites the batch, and returns
// UNKNOWN_SERVER_ERROR.
func testProduceWrongOffsetDeltas(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	b := scenario.NewBatchFromValues("a", "b", "c")
	b.Records[1].Delta = new(int32(2))
	version := t.NewestAPIVersion(kmsg.Produce, 9)
	t.RequireNoErrorCode("not compressed", t.Produce(version, topic, b.Bytes()).ErrorCode)
	end := t.EndOffset(topic)
	b.Codec = scenario.CodecGzip
	p := t.Produce(version, topic, b.Bytes())
	t.CheckDetails(func() { t.RequireErrorCode("compressed", p.ErrorCode, kerr.UnknownServerError) })
	scenario.RequireEqual(t, "end of the log", t.EndOffset(topic), end)
}

func newControlBatch() []byte {
	key, value := []byte{0, 0, 0, 1}, []byte{0, 0, 0, 0, 0, 0}
	b := scenario.NewIdempotentBatch(1000, 0, 0, 0)
	b.Attrs = scenario.AttrControl
	b.Records = []scenario.Record{{Key: key, Value: value}}
	return b.Bytes()
}

// testRejectsLogAppendTimeFlag tests batches in which the producer has set the LogAppendTime flag.
// Kafka rejects such a batch only if the topic uses LogAppendTime or the record has no timestamp (see
// Kafka's LogValidator.validateTimestamp).
func testRejectsLogAppendTimeFlag(t *scenario.T) {
	b := scenario.NewBatchFromValues("a")
	b.Attrs = scenario.AttrLogAppendTime
	create, appended := t.CreateUniqueTopic(1), t.CreateUniqueTopic(1, "message.timestamp.type=LogAppendTime")
	t.ForEachAPIVersion(kmsg.Produce, 3, 13, func(v int16) {
		p := t.Produce(v, create, b.Bytes())
		t.RequireNoErrorCode("CreateTime", p.ErrorCode)
		scenario.RequireEqual(t, "append time", p.LogAppendTime, -1)
		got := scenario.RequireOneElement(t, "batches", t.DecodeBatches(t.Fetch(t.NewestAPIVersion(kmsg.Fetch, 11), create, p.BaseOffset).RecordBatches))
		scenario.RequireEqual(t, "attributes", got.Attrs, 0)
		t.RequireErrorCode("LogAppendTime", t.Produce(v, appended, b.Bytes()).ErrorCode, kerr.InvalidTimestamp)
	})
	b.Records[0].At = -1
	b.MaxTime = new(int64(-1))
	t.RequireErrorCode("CreateTime, no timestamp", t.Produce(t.NewestAPIVersion(kmsg.Produce, 9), create, b.Bytes()).ErrorCode, kerr.InvalidTimestamp)
}

// newMessageSetV1 returns a message in format 1, which clients before 0.11 send.
func newMessageSetV1() []byte {
	be := binary.BigEndian
	msg := []byte{1, 0} // Magic, attributes.
	msg = be.AppendUint64(msg, uint64(time.Now().UnixMilli()))
	msg = be.AppendUint32(msg, math.MaxUint32) // No key.
	msg = append(be.AppendUint32(msg, 1), 'v')
	out := be.AppendUint64(nil, 0)
	out = be.AppendUint32(out, uint32(4+len(msg)))
	out = be.AppendUint32(out, legacyMessageChecksum(msg))
	return append(out, msg...)
}

func testRejectsInvalidAcks(t *scenario.T) {
	topic := t.CreateUniqueTopic(2)
	t.ForEachAPIVersion(kmsg.Produce, 3, 13, func(v int16) {
		for _, acks := range []int16{-2, 2, 3} {
			req := t.NewProduceRequest(v, acks, topic, scenario.PartitionToProduce{Partition: 0, Records: scenario.NewBatchFromValues("a").Bytes()}, scenario.PartitionToProduce{Partition: 1, Records: scenario.NewBatchFromValues("a").Bytes()})
			ps := scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.ProduceResponse](t, v, req).Topics).Partitions
			scenario.RequireEqual(t, "partitions", len(ps), 2)
			for _, p := range ps {
				t.RequireErrorCode("produce", p.ErrorCode, kerr.InvalidRequiredAcks)
			}
		}
	})
}

func testRejectsUnknownTopic(t *scenario.T) {
	name := t.UniqueName("missing")
	t.ForEachAPIVersion(kmsg.Produce, 3, 12, func(v int16) {
		t.RequireErrorCode("produce", t.Produce(v, name, scenario.NewBatchFromValues("a").Bytes()).ErrorCode, kerr.UnknownTopicOrPartition)
	})
}

func testRejectsUnknownTopicID(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.CacheTopicID(topic, [16]byte{1, 2, 3})
	t.RequireErrorCode("produce", t.Produce(13, topic, scenario.NewBatchFromValues("a").Bytes()).ErrorCode, kerr.UnknownTopicID)
}

func testRejectsPartitionWithoutBatch(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.ForEachAPIVersion(kmsg.Produce, 3, 13, func(v int16) {
		t.RequireErrorCode("no bytes", t.Produce(v, topic, []byte{}).ErrorCode, kerr.InvalidRecord)
	})
}

func testRejectsZstdInOldVersions(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	b := scenario.NewBatchFromValues("a")
	b.Codec = scenario.CodecZstd
	t.ForEachAPIVersion(kmsg.Produce, 3, 6, func(v int16) {
		t.RequireErrorCode("produce", t.Produce(v, topic, b.Bytes()).ErrorCode, kerr.UnsupportedCompressionType)
	})
	t.ForEachAPIVersion(kmsg.Produce, 7, 13, func(v int16) {
		t.RequireNoErrorCode("produce", t.Produce(v, topic, b.Bytes()).ErrorCode)
	})
}

func testCompactedTopicRejectsNullKey(t *scenario.T) {
	topic := t.CreateUniqueTopic(1, "cleanup.policy=compact")
	b := scenario.Batch{Records: []scenario.Record{{Value: []byte("a")}, {Key: []byte("k"), Value: []byte("b")}, {Value: []byte("c")}}}
	for _, codec := range []int16{scenario.CodecNone, scenario.CodecLz4} {
		b.Codec = codec
		t.ForEachAPIVersion(kmsg.Produce, 3, 13, func(v int16) {
			p := t.Produce(v, topic, b.Bytes())
			t.RequireErrorCode("produce", p.ErrorCode, kerr.InvalidRecord)
			scenario.RequireEqual(t, "end of the log", t.EndOffset(topic), 0)
			if v < 8 {
				return
			}
			var which []int32
			for _, r := range p.ErrorRecords {
				which = append(which, r.RelativeOffset)
			}
			t.CheckDetails(func() { scenario.RequireEqualLists(t, "refused records", which, []int32{0, 2}) })
			t.CheckErrorMessage(p.ErrorMessage, "")
		})
	}
}

func testRejectsOutOfRangeTimestamps(t *scenario.T) {
	topic := t.CreateUniqueTopic(1, "message.timestamp.before.max.ms=60000", "message.timestamp.after.max.ms=60000")
	now := time.Now().UnixMilli()
	t.ForEachAPIVersion(kmsg.Produce, 3, 13, func(v int16) {
		for _, at := range []int64{now - 3600_000, now + 3600_000, scenario.EpochStart} {
			p := t.Produce(v, topic, scenario.NewBatchFromTimestamps(scenario.CodecNone, now, at).Bytes())
			t.RequireErrorCode("produce", p.ErrorCode, kerr.InvalidTimestamp)
			if v >= 8 {
				scenario.CheckDetail(t, "refused record", scenario.RequireOneElement(t, "refused records", p.ErrorRecords).RelativeOffset, 1)
			}
		}
		t.RequireNoErrorCode("no timestamp", t.Produce(v, topic, scenario.NewBatchFromTimestamps(scenario.CodecNone, -1).Bytes()).ErrorCode)
	})
}

func testRejectsFutureTimestamp(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	version := t.NewestAPIVersion(kmsg.Produce, 9)
	now := time.Now().UnixMilli()
	t.RequireErrorCode("two hours ahead", t.Produce(version, topic, scenario.NewBatchFromTimestamps(scenario.CodecNone, now+7200_000).Bytes()).ErrorCode, kerr.InvalidTimestamp)
	t.RequireNoErrorCode("a minute ahead", t.Produce(version, topic, scenario.NewBatchFromTimestamps(scenario.CodecNone, now+60_000).Bytes()).ErrorCode)
}

func testTimestampErrorPrecedesKeyError(t *scenario.T) {
	topic := t.CreateUniqueTopic(1, "cleanup.policy=compact", "message.timestamp.after.max.ms=1000")
	b := scenario.Batch{Records: []scenario.Record{{Value: []byte("a")}, {Key: []byte("k"), At: time.Now().UnixMilli() + 3600_000}}}
	p := t.Produce(t.NewestAPIVersion(kmsg.Produce, 9), topic, b.Bytes())
	t.RequireErrorCode("produce", p.ErrorCode, kerr.InvalidTimestamp)
	var which []int32
	for _, r := range p.ErrorRecords {
		which = append(which, r.RelativeOffset)
	}
	slices.Sort(which)
	scenario.RequireEqualLists(t, "refused records", which, []int32{0, 1})
}

func testRejectsProduceToInternalTopic(t *scenario.T) {
	t.NewGroupID() // This creates __consumer_offsets.
	const topic = "__consumer_offsets"
	t.ForEachAPIVersion(kmsg.Produce, 3, 13, func(v int16) {
		t.RequireErrorCode("produce", t.Produce(v, topic, scenario.NewBatchFromValues("a").Bytes()).ErrorCode, kerr.InvalidTopicException)
	})
}

func testRejectsBatchOverSegmentSize(t *scenario.T) {
	topic := t.CreateUniqueTopic(1, "segment.bytes=1048576", "max.message.bytes=4000000")
	b := scenario.Batch{Records: []scenario.Record{{Key: []byte("k"), Value: slices.Repeat([]byte{'x'}, 2<<20)}}}
	t.ForEachAPIVersion(kmsg.Produce, 3, 13, func(v int16) {
		t.RequireErrorCode("produce", t.Produce(v, topic, b.Bytes()).ErrorCode, kerr.RecordListTooLarge)
	})
	scenario.RequireEqual(t, "end of the log", t.EndOffset(topic), 0)
}

func testMinISRAboveReplicaCount(t *scenario.T) {
	topic := t.CreateUniqueTopic(1, fmt.Sprint("min.insync.replicas=", len(t.DefaultReplicaIDs())+1))
	t.ForEachAPIVersion(kmsg.Produce, 3, 13, func(v int16) {
		// The write succeeds because Kafka caps min.insync.replicas at the number of replicas
		// (Partition.effectiveMinIsr).
		t.RequireNoErrorCode("acks=all", t.Produce(v, topic, scenario.NewBatchFromValues("a").Bytes()).ErrorCode)
	})
}

func testRejectsMissingTransactionalID(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	b := scenario.NewIdempotentBatch(12345, 0, 0, 1)
	b.Attrs = scenario.AttrTransactional
	t.ForEachAPIVersion(kmsg.Produce, 3, 13, func(v int16) {
		t.RequireErrorCode("produce", t.Produce(v, topic, b.Bytes()).ErrorCode, kerr.TransactionalIDAuthorizationFailed)
	})
	scenario.RequireEqual(t, "end of the log", t.EndOffset(topic), 0)
}

// legacyMessageChecksum returns the checksum for message formats 0 and 1.
func legacyMessageChecksum(b []byte) uint32 { return crc32.ChecksumIEEE(b) }

func testBatchErrorPrecedesTxnError(t *scenario.T) {
	topic, id := t.CreateUniqueTopic(1), t.UniqueName("x")
	init := kmsg.NewPtrInitProducerIDRequest()
	init.TransactionalID, init.TransactionTimeoutMillis = &id, 60000
	version := t.NewestAPIVersion(kmsg.InitProducerID, 4)
	var p *kmsg.InitProducerIDResponse
	t.WaitUntil("a producer id", func() bool {
		p = scenario.RoundTrip[*kmsg.InitProducerIDResponse](t, version, init)
		return p.ErrorCode == 0
	})
	b := scenario.NewIdempotentBatch(p.ProducerID, p.ProducerEpoch, 0, 1)
	b.Attrs |= scenario.AttrTransactional
	send := func(v int16, records []byte) int16 {
		req := t.NewProduceRequest(v, -1, topic, scenario.PartitionToProduce{Partition: 0, Records: records})
		req.TransactionID = &id
		return scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.ProduceResponse](t, v, req).Topics).Partitions).ErrorCode
	}
	t.RequireErrorCode("not in the transaction", send(5, b.Bytes()), kerr.InvalidTxnState)
	t.RequireErrorCode("two batches", send(5, append(b.Bytes(), b.Bytes()...)), kerr.InvalidRecord)
	b.Codec = scenario.CodecZstd
	t.RequireErrorCode("zstd before version 7", send(5, b.Bytes()), kerr.UnsupportedCompressionType)
}

func testRejectsTruncatedTransactionalBatch(t *scenario.T) {
	topic := t.CreateUniqueTopic(2)
	b := scenario.NewIdempotentBatch(12345, 0, 0, 1)
	b.Attrs = scenario.AttrTransactional
	cut := b.Bytes()[:len(b.Bytes())-3]
	t.ForEachAPIVersion(kmsg.Produce, 3, 13, func(v int16) {
		req := t.NewProduceRequest(v, -1, topic, scenario.PartitionToProduce{Partition: 0, Records: cut}, scenario.PartitionToProduce{Partition: 1, Records: scenario.NewBatchFromValues("a").Bytes()})
		ps := scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.ProduceResponse](t, v, req).Topics).Partitions
		scenario.RequireEqual(t, "partitions", len(ps), 2)
		for _, p := range ps {
			if p.Partition == 0 {
				t.RequireErrorCode("the cut batch", p.ErrorCode, kerr.InvalidRecord)
			} else {
				t.RequireNoErrorCode("the other", p.ErrorCode)
			}
		}
	})
	scenario.RequireEqual(t, "end of the log", t.EndOffset(topic), 0)
}

func testBatchErrorPrecedesAcksError(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	zstd := scenario.NewBatchFromValues("a")
	zstd.Codec = scenario.CodecZstd
	refused := func(v int16, topic string, acks int16, records []byte, want *kerr.Error) {
		req := t.NewProduceRequest(v, acks, topic, scenario.PartitionToProduce{Partition: 0, Records: records})
		p := scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.ProduceResponse](t, v, req).Topics).Partitions)
		t.RequireErrorCode("produce", p.ErrorCode, want)
	}
	refused(6, topic, 2, zstd.Bytes(), kerr.UnsupportedCompressionType)
	refused(7, topic, 2, zstd.Bytes(), kerr.InvalidRequiredAcks)
	t.ForEachAPIVersion(kmsg.Produce, 3, 13, func(v int16) {
		refused(v, topic, 2, newConcatenatedBatches(), kerr.InvalidRecord)
		refused(v, topic, 2, scenario.NewBatchFromValues("a").Bytes()[:70], kerr.InvalidRecord)
	})
	t.NewGroupID() // This creates __consumer_offsets.
	refused(6, "__consumer_offsets", 1, newConcatenatedBatches(), kerr.InvalidRecord)
	scenario.RequireEqual(t, "end of the log", t.EndOffset(topic), 0)
}
