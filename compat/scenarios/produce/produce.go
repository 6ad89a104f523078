package produce

import (
	"fmt"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// produceScenarios test batches that Produce accepts.
var produceScenarios = []scenario.Scenario{
	{ID: "produce.acks0.no-response", Level: scenario.Core, Rule: "A Produce with acks=0 gets no response, and its records are appended.", Sources: []string{"KafkaApis.scala"}, Run: testAcks0GetsNoResponse},
	{ID: "produce.acks0.error-closes", Level: scenario.Core, Rule: "A Produce with acks=0 that fails closes the connection.", Sources: []string{"KafkaApis.scala"}, Run: testAcks0ErrorClosesConnection},
	{ID: "produce.acks1", Level: scenario.Core, Rule: "A Produce with acks=1 returns the offset.", Sources: []string{"KafkaApis.scala"}, Run: testAcks1ReturnsOffset},
	{ID: "produce.versions", Level: scenario.Core, Rule: "In every version Produce returns the base offset, no append time, and the log start.", Sources: []string{"KafkaApis.scala"}, Run: testProduceInAllAPIVersions},
	{ID: "produce.no-topics", Level: scenario.Detail, Rule: "A Produce without topics returns no topics.", Sources: []string{"KafkaApis.scala"}, Run: testProduceWithoutTopics},
	{ID: "produce.pipelined-in-order", Level: scenario.Core, Rule: "The broker processes and responds to pipelined Produce requests in their order.", Sources: []string{"SocketServer.scala"}, Run: testProducePipelined},
	{ID: "produce.partial-success", Level: scenario.Core, Rule: "An unknown partition returns an error; the records of the other partitions are appended.", Sources: []string{"KafkaApis.scala"}, Run: testProducePartialFailure},
	{ID: "produce.timestamp.zero", Level: scenario.Core, Rule: "A record with the timestamp 0 is accepted and keeps that timestamp.", Sources: []string{"LogValidator.java"}, Run: testProduceTimestampZero},
	{ID: "produce.timestamp.none", Level: scenario.Core, Rule: "A record with the timestamp -1, which means none, is accepted and keeps that timestamp.", Sources: []string{"LogValidator.java"}, Run: testProduceWithoutTimestamp},
	{ID: "produce.timestamp.log-append-time", Level: scenario.Core, Rule: "A topic with LogAppendTime sets the timestamps of batches to the broker's time and returns that time.", Sources: []string{"KIP-32"}, Run: testProduceLogAppendTime},
	{ID: "produce.codecs", Level: scenario.Core, Rule: "Batches of every codec come back with the same records.", Sources: []string{"LogValidator.java"}, Run: testProduceWithEachCodec},
	{ID: "produce.compression.recompress", Level: scenario.Detail, Rule: "A topic with a codec in compression.type recompresses batches; \"uncompressed\" decompresses them.", Sources: []string{"KIP-390"}, Run: testRecompressesToTopicCodec},
	{ID: "produce.headers-and-nulls", Level: scenario.Core, Rule: "Null keys, null values and headers come back unchanged.", Sources: []string{"KIP-82"}, Run: testProducePreservesHeadersAndNulls},
}

func testAcks0GetsNoResponse(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	c := t.Dial()
	version := t.NewestAPIVersion(kmsg.Produce, 9)
	t.SendRequest(c, version, t.NewProduceRequest(version, 0, topic, scenario.PartitionToProduce{Partition: 0, Records: scenario.NewBatchFromValues("a").Bytes()}))
	md := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}
	scenario.RoundTripOnConn[*kmsg.MetadataResponse](t, c, 4, md) // Fails if the Produce got a response.
	t.MustProduce(topic, scenario.NewBatchFromValues("b"))        // Returns when the followers have both records.
	scenario.RequireEqualLists(t, "records", scenario.RecordValues(t.ReadRecords(topic, 0)), []string{"a", "b"})
}

func testAcks0ErrorClosesConnection(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	c := t.Dial()
	version := t.NewestAPIVersion(kmsg.Produce, 9)
	t.SendRequest(c, version, t.NewProduceRequest(version, 0, topic, scenario.PartitionToProduce{Partition: 7, Records: scenario.NewBatchFromValues("a").Bytes()}))
	t.RequireConnClosed(c)
}

func testAcks1ReturnsOffset(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	version := t.NewestAPIVersion(kmsg.Produce, 9)
	for want := range int64(2) {
		req := t.NewProduceRequest(version, 1, topic, scenario.PartitionToProduce{Partition: 0, Records: scenario.NewBatchFromValues("a").Bytes()})
		p := scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.ProduceResponse](t, version, req).Topics).Partitions)
		t.RequireNoErrorCode("produce", p.ErrorCode)
		scenario.RequireEqual(t, "base offset", p.BaseOffset, want)
	}
}

func testProduceInAllAPIVersions(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	next := int64(0)
	t.ForEachAPIVersion(kmsg.Produce, 3, 13, func(v int16) {
		p := t.Produce(v, topic, scenario.NewBatchFromValues("a", "b").Bytes())
		t.RequireNoErrorCode("produce", p.ErrorCode)
		scenario.RequireEqual(t, "base offset", p.BaseOffset, next)
		scenario.RequireEqual(t, "log append time", p.LogAppendTime, -1)
		if v >= 5 {
			scenario.RequireEqual(t, "log start offset", p.LogStartOffset, 0)
		}
		t.CheckDetails(func() {
			if p.ErrorMessage != nil || len(p.ErrorRecords) > 0 {
				t.Fatalf("a successful partition has an error message or invalid records: %s", scenario.FormatValue(p))
			}
		})
		next += 2
	})
}

func testProduceWithoutTopics(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.Produce, 3, 13, func(v int16) {
		req := &kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 1000}
		scenario.RequireEqual(t, "topics", len(scenario.RoundTrip[*kmsg.ProduceResponse](t, v, req).Topics), 0)
	})
}

func testProducePipelined(t *scenario.T) {
	const n = 200
	topic := t.CreateUniqueTopic(1)
	version := t.NewestAPIVersion(kmsg.Produce, 9)
	c := t.Dial()
	pending, want := make([]scenario.PendingRequest, n), make([]string, n)
	for i := range pending {
		want[i] = strconv.Itoa(i)
		pending[i] = t.SendRequest(c, version, t.NewProduceRequest(version, -1, topic, scenario.PartitionToProduce{Partition: 0, Records: scenario.NewBatchFromValues(want[i]).Bytes()}))
	}
	for i, p := range pending {
		got := scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", scenario.ReceiveResponse[*kmsg.ProduceResponse](t, c, p).Topics).Partitions)
		t.RequireNoErrorCode("produce", got.ErrorCode)
		scenario.RequireEqual(t, "base offset", got.BaseOffset, int64(i))
	}
	scenario.RequireEqualLists(t, "values", scenario.RecordValues(t.ReadRecords(topic, 0)), want)
}

func testProducePartialFailure(t *scenario.T) {
	topic := t.CreateUniqueTopic(2)
	version := t.NewestAPIVersion(kmsg.Produce, 9)
	req := t.NewProduceRequest(version, -1, topic, scenario.PartitionToProduce{Partition: 0, Records: scenario.NewBatchFromValues("a").Bytes()}, scenario.PartitionToProduce{Partition: 9, Records: scenario.NewBatchFromValues("b").Bytes()}, scenario.PartitionToProduce{Partition: 1, Records: scenario.NewBatchFromValues("c").Bytes()})
	got := map[int32]int16{}
	for _, p := range scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.ProduceResponse](t, version, req).Topics).Partitions {
		got[p.Partition] = p.ErrorCode
	}
	scenario.RequireEqual(t, "partitions", len(got), 3)
	t.RequireNoErrorCode("partition 0", got[0])
	t.RequireNoErrorCode("partition 1", got[1])
	t.RequireErrorCode("partition 9", got[9], kerr.UnknownTopicOrPartition)
	scenario.RequireEqualLists(t, "records of partition 0", scenario.RecordValues(t.ReadPartitionRecords(topic, 0, 0)), []string{"a"})
	scenario.RequireEqualLists(t, "records of partition 1", scenario.RecordValues(t.ReadPartitionRecords(topic, 1, 0)), []string{"c"})
}

func testProduceTimestampZero(t *scenario.T) {
	topic := t.CreateUnlimitedRetentionTopic()
	t.MustProduce(topic, scenario.NewBatchFromTimestamps(scenario.CodecNone, scenario.EpochStart))
	scenario.RequireEqual(t, "timestamp", scenario.RequireOneElement(t, "records", t.ReadRecords(topic, 0)).At, 0)
}

func testProduceWithoutTimestamp(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduce(topic, scenario.NewBatchFromTimestamps(scenario.CodecNone, -1))
	scenario.RequireEqual(t, "timestamp", scenario.RequireOneElement(t, "records", t.ReadRecords(topic, 0)).At, -1)
}

func testProduceLogAppendTime(t *scenario.T) {
	topic := t.CreateUnlimitedRetentionTopic("message.timestamp.type=LogAppendTime")
	before := time.Now().Add(-time.Minute).UnixMilli()
	for _, codec := range []int16{scenario.CodecNone, scenario.CodecGzip} {
		b := scenario.NewBatchFromTimestamps(codec, 1000, 2000)
		p := t.Produce(t.NewestAPIVersion(kmsg.Produce, 9), topic, b.Bytes())
		t.RequireNoErrorCode("produce", p.ErrorCode)
		if p.LogAppendTime < before {
			t.Fatalf("log append time %d, want about now (%d)", p.LogAppendTime, time.Now().UnixMilli())
		}
		got := scenario.RequireOneElement(t, "batches", t.DecodeBatches(t.Fetch(t.NewestAPIVersion(kmsg.Fetch, 11), topic, p.BaseOffset).RecordBatches))
		scenario.RequireEqual(t, "attributes", got.Attrs, codec|scenario.AttrLogAppendTime)
		scenario.RequireEqual(t, "max timestamp", got.MaxTime, p.LogAppendTime)
		scenario.CheckDetail(t, "the first timestamp is the client's", got.FirstTime, 1000)
	}
}

func testProduceWithEachCodec(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	for _, codec := range []int16{scenario.CodecNone, scenario.CodecGzip, scenario.CodecSnappy, scenario.CodecLz4, scenario.CodecZstd} {
		t.SetFailurePrefix(fmt.Sprintf("codec %d", codec))
		b := scenario.NewBatchFromValues("the first", "the second, a little longer", "the third")
		b.Codec = codec
		at := t.MustProduce(topic, b)
		got := scenario.RequireOneElement(t, "batches", t.DecodeBatches(t.Fetch(t.NewestAPIVersion(kmsg.Fetch, 11), topic, at).RecordBatches))
		scenario.CheckDetail(t, "attributes", got.Attrs, codec)
		scenario.RequireEqualLists(t, "values", scenario.RecordValues(got.Records), scenario.RecordValues(expectedFetchedRecords(b)))
		scenario.RequireEqualLists(t, "offsets", scenario.RecordOffsets(got.Records), []int64{at, at + 1, at + 2})
	}
}

// expectedFetchedRecords returns the records that a fetch of the batch should return.
func expectedFetchedRecords(b scenario.Batch) []scenario.DecodedRecord {
	var rs []scenario.DecodedRecord
	for i, r := range b.Records {
		rs = append(rs, scenario.DecodedRecord{Offset: int64(i), Key: r.Key, Value: r.Value, Headers: r.Headers})
	}
	return rs
}

func testRecompressesToTopicCodec(t *scenario.T) {
	for name, want := range scenario.InOrder(map[string]int16{"gzip": scenario.CodecGzip, "snappy": scenario.CodecSnappy, "lz4": scenario.CodecLz4, "zstd": scenario.CodecZstd, "uncompressed": scenario.CodecNone}) {
		t.SetFailurePrefix(name)
		topic := t.CreateUniqueTopic(1, "compression.type="+name)
		for _, codec := range []int16{scenario.CodecNone, scenario.CodecLz4} {
			b := scenario.NewBatchFromValues("one", "two", "three")
			b.Codec = codec
			at := t.MustProduce(topic, b)
			got := scenario.RequireOneElement(t, "batches", t.DecodeBatches(t.Fetch(t.NewestAPIVersion(kmsg.Fetch, 11), topic, at).RecordBatches))
			scenario.RequireEqual(t, "attributes", got.Attrs, want)
			scenario.RequireEqualLists(t, "values", scenario.RecordValues(got.Records), []string{"one", "two", "three"})
			scenario.RequireEqualLists(t, "offsets", scenario.RecordOffsets(got.Records), []int64{at, at + 1, at + 2})
		}
	}
}

func testProducePreservesHeadersAndNulls(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduce(topic, scenario.Batch{Records: []scenario.Record{
		{Key: nil, Value: nil},
		{Key: []byte{}, Value: []byte{}},
		{Key: []byte("k"), Value: []byte("v"), Headers: []scenario.RecordHeader{{Key: "h", Value: []byte("1")}, {Key: "h", Value: nil}, {Key: "", Value: []byte{}}}},
	}})
	rs := t.ReadRecords(topic, 0)
	scenario.RequireEqual(t, "records", len(rs), 3)
	scenario.RequireEqual(t, "null key and value", rs[0].Key == nil && rs[0].Value == nil, true)
	scenario.RequireEqual(t, "empty key and value", rs[1].Key != nil && rs[1].Value != nil && len(rs[1].Key)+len(rs[1].Value) == 0, true)
	scenario.RequireEqual(t, "headers", len(rs[2].Headers), 3)
	scenario.RequireEqual(t, "first header", string(rs[2].Headers[0].Value), "1")
	scenario.RequireEqual(t, "second header is null", rs[2].Headers[1].Value == nil, true)
	scenario.RequireEqual(t, "third header is empty", rs[2].Headers[2].Value != nil, true)
	scenario.RequireEqualLists(t, "header keys", []string{rs[2].Headers[0].Key, rs[2].Headers[1].Key, rs[2].Headers[2].Key}, []string{"h", "h", ""})
}
