package scenario

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// NewBatchOfSize returns a batch with one record of about n bytes.
func NewBatchOfSize(n int) Batch {
	return Batch{Records: []Record{{Key: []byte("k"), Value: slices.Repeat([]byte{'x'}, n)}}}
}

// PartitionToProduce is the data to produce to one partition.
type PartitionToProduce struct {
	Partition int32
	Records   []byte
}

// NewProduceRequest returns a Produce request for partitions of one topic.
func (t *T) NewProduceRequest(version int16, acks int16, topic string, portions ...PartitionToProduce) *kmsg.ProduceRequest {
	req := &kmsg.ProduceRequest{Acks: acks, TimeoutMillis: 5000}
	rt := kmsg.ProduceRequestTopic{Topic: topic}
	if version >= 13 {
		rt.TopicID = t.TopicID(topic)
	}
	for _, p := range portions {
		rt.Partitions = append(rt.Partitions, kmsg.ProduceRequestTopicPartition{Partition: p.Partition, Records: p.Records})
	}
	req.Topics = append(req.Topics, rt)
	return req
}

// Produce sends a batch to partition 0 with acks=all and returns the response of the
// partition.
func (t *T) Produce(version int16, topic string, records []byte) kmsg.ProduceResponseTopicPartition {
	req := t.NewProduceRequest(version, -1, topic, PartitionToProduce{0, records})
	resp := RoundTrip[*kmsg.ProduceResponse](t, version, req)
	return RequireOneElement(t, "partitions", RequireOneElement(t, "topics", resp.Topics).Partitions)
}

// MustProduce produces a batch to partition 0 and returns its base offset. An error fails the
// scenario.
func (t *T) MustProduce(topic string, b Batch) int64 {
	p := t.Produce(t.NewestAPIVersion(kmsg.Produce, 9), topic, b.Bytes())
	t.RequireNoErrorCode("produce to "+topic, p.ErrorCode)
	return p.BaseOffset
}

// MustProduceBatches calls MustProduce n times, each time with one record whose value is "a".
func (t *T) MustProduceBatches(topic string, n int) {
	for range n {
		t.MustProduce(topic, NewBatchFromValues("a"))
	}
}

// PartitionToFetch is a partition to fetch.
type PartitionToFetch struct {
	Partition int32
	Offset    int64
	MaxBytes  int32 // Default 1 MiB.
	LastEpoch int32 // LastFetchedEpoch. 0 means unset.
}

// NewFetchRequest returns a Fetch request that uses no fetch session and does not wait for data.
func (t *T) NewFetchRequest(version int16, topic string, parts ...PartitionToFetch) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID, req.MaxWaitMillis, req.MinBytes, req.MaxBytes = -1, 0, 1, 50<<20
	req.SessionID, req.SessionEpoch = 0, -1
	req.Topics = append(req.Topics, t.NewFetchRequestTopic(version, topic, parts...))
	return req
}

// NewFetchRequestTopic builds the entry for one topic in a Fetch request.
func (t *T) NewFetchRequestTopic(version int16, topic string, parts ...PartitionToFetch) kmsg.FetchRequestTopic {
	rt := kmsg.FetchRequestTopic{Topic: topic}
	if version >= 13 {
		rt.TopicID = t.TopicID(topic)
	}
	for _, p := range parts {
		rp := kmsg.NewFetchRequestTopicPartition()
		rp.Partition, rp.FetchOffset, rp.PartitionMaxBytes, rp.LogStartOffset = p.Partition, p.Offset, p.MaxBytes, -1
		rp.CurrentLeaderEpoch, rp.LastFetchedEpoch = -1, -1
		if p.MaxBytes == 0 {
			rp.PartitionMaxBytes = 1 << 20
		}
		if p.LastEpoch != 0 {
			rp.LastFetchedEpoch = p.LastEpoch
		}
		rt.Partitions = append(rt.Partitions, rp)
	}
	return rt
}

// Fetch fetches partition 0 from an offset and does not wait for data.
func (t *T) Fetch(version int16, topic string, offset int64) kmsg.FetchResponseTopicPartition {
	resp := RoundTrip[*kmsg.FetchResponse](t, version, t.NewFetchRequest(version, topic, PartitionToFetch{Offset: offset}))
	t.RequireNoErrorCode("fetch", resp.ErrorCode)
	return RequireOneElement(t, "partitions", RequireOneElement(t, "topics", resp.Topics).Partitions)
}

// ReadRecords fetches and decodes the records of partition 0, starting at the given offset.
func (t *T) ReadRecords(topic string, offset int64) []DecodedRecord {
	return t.ReadPartitionRecords(topic, 0, offset)
}

// ReadPartitionRecords fetches and decodes the records of a partition, starting at the given offset.
func (t *T) ReadPartitionRecords(topic string, partition int32, offset int64) []DecodedRecord {
	version := t.NewestAPIVersion(kmsg.Fetch, 11)
	req := t.NewFetchRequest(version, topic, PartitionToFetch{Partition: partition, Offset: offset})
	p := RequireOneElement(t, "partitions", RequireOneElement(t, "topics", RoundTrip[*kmsg.FetchResponse](t, version, req).Topics).Partitions)
	t.RequireNoErrorCode("fetch of "+topic, p.ErrorCode)
	return t.DecodeRecords(p.RecordBatches)
}

// NewProducerID allocates a producer id without a transactional id.
func (t *T) NewProducerID() (id int64, epoch int16) {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionTimeoutMillis = 60000
	version := t.NewestAPIVersion(kmsg.InitProducerID, 4)
	var resp *kmsg.InitProducerIDResponse
	t.WaitUntil("a producer id", func() bool {
		resp = RoundTrip[*kmsg.InitProducerIDResponse](t, version, req)
		return resp.ErrorCode != kerr.CoordinatorLoadInProgress.Code && resp.ErrorCode != kerr.CoordinatorNotAvailable.Code
	})
	t.RequireNoErrorCode("InitProducerId", resp.ErrorCode)
	return resp.ProducerID, resp.ProducerEpoch
}

// DeleteRecords deletes the records of partition 0 below an offset.
func (t *T) DeleteRecords(topic string, offset int64) kmsg.DeleteRecordsResponseTopicPartition {
	return t.DeletePartitionRecords(t.NewestAPIVersion(kmsg.DeleteRecords, 2), topic, 0, offset)
}

// DeletePartitionRecords deletes the records of a partition below an offset.
func (t *T) DeletePartitionRecords(version int16, topic string, partition int32, offset int64) kmsg.DeleteRecordsResponseTopicPartition {
	req := &kmsg.DeleteRecordsRequest{TimeoutMillis: 5000, Topics: []kmsg.DeleteRecordsRequestTopic{{
		Topic: topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: partition, Offset: offset}},
	}}}
	resp := RoundTrip[*kmsg.DeleteRecordsResponse](t, version, req)
	return RequireOneElement(t, "partitions", RequireOneElement(t, "topics", resp.Topics).Partitions)
}

// ProduceIdempotent sends a batch of n records to partition 0. The batch has the given producer id,
// producer epoch and base sequence number.
func (t *T) ProduceIdempotent(topic string, id int64, epoch int16, sequence int32, n int) kmsg.ProduceResponseTopicPartition {
	return t.Produce(t.NewestAPIVersion(kmsg.Produce, 9), topic, NewIdempotentBatch(id, epoch, sequence, n).Bytes())
}
