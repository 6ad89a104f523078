package produce

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// malformedScenarios test batches that no correct client sends.
var malformedScenarios = []scenario.Scenario{
	{ID: "produce.malformed.cut-off", Level: scenario.Detail, Rule: "An incomplete batch is rejected, wherever it ends.", Sources: []string{"ProduceRequest.java"}, Run: testRejectsTruncatedBatch},
	{ID: "produce.malformed.trailing-bytes", Level: scenario.Detail, Rule: "Bytes after a batch are rejected if they could be a batch, and dropped if not.", Sources: []string{"UnifiedLog.java"}, Run: testTrailingBytesAfterBatch},
	{ID: "produce.malformed.length", Level: scenario.Detail, Rule: "A batch is rejected if its length is too small for a batch.", Sources: []string{"ByteBufferLogInputStream.java"}, Run: testRejectsTooSmallBatchLength},
	{ID: "produce.malformed.codec", Level: scenario.Detail, Rule: "A batch with an unknown codec returns UNKNOWN_SERVER_ERROR and is not appended.", Sources: []string{"CompressionType.java"}, Run: testRejectsUnknownCodec},
	{ID: "produce.malformed.records", Level: scenario.Detail, Rule: "A batch whose records do not match its header is rejected, although its checksum is right.", Sources: []string{"LogValidator.java"}, Run: testRejectsMalformedRecords},
	{ID: "produce.malformed.compressed", Level: scenario.Detail, Rule: "A batch whose records are not in the format of its codec returns UNKNOWN_SERVER_ERROR and is not appended, although its checksum is right.", Sources: []string{"LogValidator.java"}, Run: testRejectsCorruptCompressedData},
	{ID: "produce.malformed.magic3", Level: scenario.Detail, Rule: "A batch with a magic above 2 is rejected.", Sources: []string{"ByteBufferLogInputStream.java"}, Run: testRejectsUnknownMagicByte},
	{ID: "produce.malformed.leader-epoch-ignored", Level: scenario.Detail, Rule: "The broker overwrites the leader epoch in a batch of a client.", Sources: []string{"LogValidator.java"}, Run: testOverwritesBatchLeaderEpoch},
	{ID: "produce.malformed.max-timestamp-corrected", Level: scenario.Detail, Rule: "The broker corrects a wrong maximum timestamp of a batch.", Sources: []string{"LogValidator.java"}, Run: testCorrectsWrongMaxTimestamp},
	{ID: "produce.partition-twice", Level: scenario.Detail, Rule: "If a request names a partition twice, only the last batch is appended and gets a response.", Sources: []string{"KafkaApis.scala"}, Run: testDuplicatePartitionInRequest},
	{ID: "produce.timestamp.negative", Level: scenario.Detail, Rule: "A timestamp below -1 is valid and means a time before 1970.", Sources: []string{"LogValidator.java"}, Run: testProduceNegativeTimestamp},
	{ID: "produce.malformed.cut-request", Level: scenario.Detail, Rule: "An incomplete Produce request closes the connection, wherever it ends.", Sources: []string{"RequestContext.java"}, Run: testTruncatedProduceRequests},
	{ID: "produce.malformed.short-header", Level: scenario.Detail, Rule: "A batch that ends before its producer id, or a transactional batch that ends before its sequence, fails all partitions of the request with UNKNOWN_SERVER_ERROR.", Sources: []string{"ReplicaManager.scala"}, Run: testBatchEndsInProducerFields},
	{ID: "produce.malformed.recompressed-without-epoch", Level: scenario.Detail, Rule: "A batch with a producer id and the epoch -1 returns UNKNOWN_SERVER_ERROR if the broker must recompress it.", Sources: []string{"MemoryRecordsBuilder.java"}, Run: testRecompressedBatchWithoutEpoch},
}

// recomputeBatchChecksum sets the checksum of a batch to the right value.
func recomputeBatchChecksum(b []byte) []byte {
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], scenario.Castagnoli))
	return b
}

// checkBatchRejected produces a batch. It fails the scenario unless the broker returns one of the
// given errors and appends nothing.
func checkBatchRejected(t *scenario.T, what, topic string, records []byte, codes ...*kerr.Error) {
	before := t.EndOffset(topic)
	got := t.Produce(t.NewestAPIVersion(kmsg.Produce, 9), topic, records).ErrorCode
	for _, want := range codes {
		if got == want.Code {
			scenario.RequireEqual(t, "end of the log after "+what, t.EndOffset(topic), before)
			return
		}
	}
	t.RequireErrorCode(what, got, codes[0])
}

func testRejectsTruncatedBatch(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduce(topic, scenario.NewBatchFromValues("before"))
	whole := scenario.NewBatchFromValues("a", "b").Bytes()
	for _, n := range []int{1, 11, 12, 16, 17, 20, 21, 60, 61, 62, len(whole) - 1} {
		checkBatchRejected(t, fmt.Sprint(n, " bytes"), topic, whole[:n], kerr.InvalidRecord, kerr.CorruptMessage)
	}
}

func testTrailingBytesAfterBatch(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduce(topic, scenario.NewBatchFromValues("before"))
	// Kafka ignores bytes after a batch if they are too few to form another batch (see Kafka's
	// UnifiedLog.trimInvalidBytes).
	at := t.MustProduce(topic, scenario.NewBatchFromValues("a"))
	t.RequireNoErrorCode("11 bytes more", t.Produce(t.NewestAPIVersion(kmsg.Produce, 9), topic, append(scenario.NewBatchFromValues("b").Bytes(), make([]byte, 11)...)).ErrorCode)
	t.MustProduce(topic, scenario.NewBatchFromValues("c"))
	scenario.RequireEqualLists(t, "records", scenario.RecordValues(t.ReadRecords(topic, at)), []string{"a", "b", "c"})
	for _, extra := range [][]byte{make([]byte, 12), make([]byte, 100)} {
		checkBatchRejected(t, fmt.Sprint(len(extra), " bytes more"), topic, append(scenario.NewBatchFromValues("a").Bytes(), extra...), kerr.InvalidRecord, kerr.CorruptMessage)
	}
}

func testRejectsTooSmallBatchLength(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduce(topic, scenario.NewBatchFromValues("before"))
	for _, n := range []int32{0, -1, 1, 10, 48} {
		b := scenario.NewBatchFromValues("a").Bytes()
		binary.BigEndian.PutUint32(b[8:], uint32(n))
		checkBatchRejected(t, fmt.Sprint("length ", n), topic, b, kerr.CorruptMessage, kerr.InvalidRecord)
	}
}

func testRejectsUnknownCodec(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduce(topic, scenario.NewBatchFromValues("before"))
	for codec := int16(5); codec < 8; codec++ {
		b := scenario.NewBatchFromValues("a")
		b.Attrs = codec
		got := t.Produce(t.NewestAPIVersion(kmsg.Produce, 9), topic, b.Bytes()).ErrorCode
		// In Kafka, CompressionType.forId throws an uncaught exception.
		t.CheckDetails(func() { t.RequireErrorCode(fmt.Sprint("codec ", codec), got, kerr.UnknownServerError) })
		scenario.RequireEqual(t, "end of the log", t.EndOffset(topic), 1)
	}
}

func testRejectsMalformedRecords(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduce(topic, scenario.NewBatchFromValues("before"))
	spoilt := func(change func(b []byte)) []byte {
		b := scenario.NewBatchFromValues("a", "b").Bytes()
		change(b)
		return recomputeBatchChecksum(b)
	}
	for what, b := range scenario.InOrder(map[string][]byte{
		"record longer than the batch":          spoilt(func(b []byte) { b[scenario.BatchHead] = 0x7e }),
		"a record of length 0":                  spoilt(func(b []byte) { b[scenario.BatchHead] = 0 }),
		"a record longer than its length field": spoilt(func(b []byte) { b[scenario.BatchHead] -= 2 }),
		"key longer than the record":            spoilt(func(b []byte) { b[scenario.BatchHead+4] = 0x7e }),
		"bytes after the last record": func() []byte {
			b := scenario.NewBatchFromValues("a", "b")
			b.Extra = []byte{1, 2, 3}
			return b.Bytes()
		}(),
		"too few records": func() []byte {
			b := scenario.NewBatchFromValues("a", "b")
			b.Count, b.LastDelta = new(int32(3)), new(int32(2))
			return b.Bytes()
		}(),
	}) {
		checkBatchRejected(t, what, topic, b, kerr.InvalidRecord, kerr.CorruptMessage)
	}
}

func testRejectsCorruptCompressedData(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduce(topic, scenario.NewBatchFromValues("before"))
	for _, codec := range []int16{scenario.CodecGzip, scenario.CodecSnappy, scenario.CodecLz4, scenario.CodecZstd} {
		b := scenario.NewBatchFromValues("a").Bytes()
		binary.BigEndian.PutUint16(b[21:], uint16(codec))
		got := t.Produce(t.NewestAPIVersion(kmsg.Produce, 9), topic, recomputeBatchChecksum(b)).ErrorCode
		t.CheckDetails(func() { t.RequireErrorCode(fmt.Sprint("codec ", codec), got, kerr.UnknownServerError) })
		scenario.RequireEqual(t, "end of the log", t.EndOffset(topic), 1)
	}
}

func testRejectsUnknownMagicByte(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	b := scenario.NewBatchFromValues("a")
	b.Magic = new(int8(3))
	t.MustProduce(topic, scenario.NewBatchFromValues("before"))
	checkBatchRejected(t, "magic 3", topic, b.Bytes(), kerr.InvalidRecord, kerr.CorruptMessage)
}

func testOverwritesBatchLeaderEpoch(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	b := scenario.NewBatchFromValues("a").Bytes()
	binary.BigEndian.PutUint32(b[12:], 77) // The leader epoch. The checksum does not cover it.
	t.RequireNoErrorCode("produce", t.Produce(t.NewestAPIVersion(kmsg.Produce, 9), topic, b).ErrorCode)
	got := scenario.RequireOneElement(t, "batches", t.DecodeBatches(t.Fetch(t.NewestAPIVersion(kmsg.Fetch, 11), topic, 0).RecordBatches))
	scenario.RequireEqual(t, "leader epoch", got.LeaderEpoch, 0)
}

func testCorrectsWrongMaxTimestamp(t *scenario.T) {
	topic := t.CreateUnlimitedRetentionTopic()
	for _, codec := range []int16{scenario.CodecNone, scenario.CodecLz4} {
		b := scenario.NewBatchFromTimestamps(codec, 1000, 5000, 3000)
		b.MaxTime = new(int64(9999))
		at := t.MustProduce(topic, b)
		got := scenario.RequireOneElement(t, "batches", t.DecodeBatches(t.Fetch(t.NewestAPIVersion(kmsg.Fetch, 11), topic, at).RecordBatches))
		scenario.RequireEqual(t, "max timestamp", got.MaxTime, 5000)
	}
}

func testDuplicatePartitionInRequest(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	version := t.NewestAPIVersion(kmsg.Produce, 9)
	req := t.NewProduceRequest(version, -1, topic, scenario.PartitionToProduce{Partition: 0, Records: scenario.NewBatchFromValues("a").Bytes()}, scenario.PartitionToProduce{Partition: 0, Records: scenario.NewBatchFromValues("b").Bytes()})
	resp := scenario.RoundTrip[*kmsg.ProduceResponse](t, version, req)
	answers := scenario.RequireOneElement(t, "topics", resp.Topics).Partitions
	for _, p := range answers {
		scenario.RequireEqual(t, "partition", p.Partition, 0)
		t.RequireNoErrorCode("produce", p.ErrorCode)
	}
	scenario.RequireEqual(t, "answers", len(answers), 1)
	scenario.RequireEqualLists(t, "records", scenario.RecordValues(t.ReadRecords(topic, 0)), []string{"b"})
}

func testProduceNegativeTimestamp(t *scenario.T) {
	topic := t.CreateUnlimitedRetentionTopic()
	p := t.Produce(t.NewestAPIVersion(kmsg.Produce, 9), topic, scenario.NewBatchFromTimestamps(scenario.CodecNone, -2).Bytes())
	t.RequireNoErrorCode("produce", p.ErrorCode)
}

// testTruncatedProduceRequests truncates a Produce request at every possible length and sends each
// result. The frame's length prefix always matches the truncated request.
func testTruncatedProduceRequests(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	for _, v := range []int16{3, 8, 9, 13} {
		if !t.HasAPIVersion(kmsg.Produce, v) {
			continue
		}
		for _, id := range []*string{nil, new("id")} {
			req := t.NewProduceRequest(v, -1, topic, scenario.PartitionToProduce{Partition: 0, Records: scenario.NewBatchFromValues("a").Bytes()})
			req.TransactionID = id
			req.SetVersion(v)
			whole := t.Conn().EncodeFrame(req, 1)
			header := 4 + 8 + 2 + len("moldau-compat")
			if v >= 9 {
				header++ // One more byte for the header's tagged fields.
			}
			for end := header; end < len(whole); end++ {
				t.SetFailurePrefix(fmt.Sprintf("version %d, cut after %d of %d bytes", v, end-header, len(whole)-header))
				c := t.Dial()
				cut := slices.Clone(whole[:end])
				binary.BigEndian.PutUint32(cut, uint32(end-4))
				t.MustSendRaw(c, cut)
				t.RequireConnClosed(c)
				_ = c.Close()
			}
		}
	}
	t.SetFailurePrefix("")
	scenario.RequireEqual(t, "end of the log", t.EndOffset(topic), 0)
}

func testBatchEndsInProducerFields(t *scenario.T) {
	p, topic := t.NewTxnV1Producer(), t.CreateUniqueTopic(2)
	t.MustProduceToPartition(topic, 1, scenario.NewBatchFromValues("before"))
	requireAllFail := func(what string, b scenario.Batch, size int) {
		short := b.Bytes()[:size]
		binary.BigEndian.PutUint32(short[8:], uint32(size-12))
		v := t.NewestAPIVersion(kmsg.Produce, 9)
		req := t.NewProduceRequest(v, -1, topic,
			scenario.PartitionToProduce{Partition: 0, Records: scenario.NewBatchFromValues("valid").Bytes()},
			scenario.PartitionToProduce{Partition: 1, Records: short})
		req.TransactionID = &p.TxnID
		for _, got := range scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.ProduceResponse](t, v, req).Topics).Partitions {
			t.RequireErrorCode(fmt.Sprintf("%s of %d bytes, partition %d", what, size, got.Partition), got.ErrorCode, kerr.UnknownServerError)
		}
	}
	for _, size := range []int{26, 50} {
		requireAllFail("a plain batch", scenario.NewBatchFromValues("a"), size)
	}
	for _, size := range []int{26, 51, 56} {
		requireAllFail("a transactional batch", p.NextBatch(1, 1), size)
	}
	scenario.RequireEqual(t, "end of the log", t.EndOffset(topic), 0)
}

func testRecompressedBatchWithoutEpoch(t *scenario.T) {
	topic := t.CreateUniqueTopic(1, "compression.type=gzip")
	t.MustProduce(topic, scenario.NewBatchFromValues("before"))
	id, _ := t.NewProducerID()
	checkBatchRejected(t, "epoch -1", topic, scenario.NewIdempotentBatch(id, -1, 0, 1).Bytes(), kerr.UnknownServerError)
}
