package testcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Record is a record of a topic.
type Record struct {
	Partition int32
	Offset    int64     // Ignored when writing.
	Time      time.Time // Millisecond precision. When writing, zero means now.
	// A nil Key or Value stands for null in Kafka's record format.
	Key, Value []byte
	Headers    []Header
}

// Header is a header of a record. Value is nil for null.
type Header struct {
	Key   string
	Value []byte
}

// Produce sends one batch to each partition that has records, or several if the topic does not allow one of that size.
func (c *Cluster) Produce(ctx context.Context, topic string, records []Record) error {
	t, err := c.readTopicMetadata(ctx, topic)
	if err != nil {
		return fmt.Errorf("topic %s: %w", topic, err)
	}
	byPartition := map[int32][]Record{}
	now := time.Now()
	for _, r := range records {
		if r.Partition == PartitionByKey {
			r.Partition = partitionForKey(r.Key, len(t.Partitions))
		}
		if r.Partition < 0 || int(r.Partition) >= len(t.Partitions) {
			return fmt.Errorf("no records were written, because topic %s has no partition %d: %w", topic, r.Partition, kerr.UnknownTopicOrPartition)
		}
		if r.Time.IsZero() {
			r.Time = now
		}
		byPartition[r.Partition] = append(byPartition[r.Partition], r)
	}
	var errs []error
	for _, n := range slices.Sorted(maps.Keys(byPartition)) {
		if written, err := c.produceInParts(ctx, topic, t.TopicID, byPartition[n]); err != nil && written > 0 {
			errs = append(errs, fmt.Errorf("only the first %d records of topic %s partition %d were written: %w", written, topic, n, err))
		} else if err != nil {
			errs = append(errs, fmt.Errorf("records of topic %s partition %d were not written: %w", topic, n, err))
		}
	}
	return errors.Join(errs...)
}

// maxBatchBytes keeps a request well below the default of socket.request.max.bytes, beyond which a broker does not answer.
const maxBatchBytes = 32 << 20

// produceInParts writes the records of one partition, in halves if their batch is too large. It returns how many it has written.
func (c *Cluster) produceInParts(ctx context.Context, topic string, id kafkaid.ID, records []Record) (written int, err error) {
	b := batch.NewBuilder(batch.DefaultHeaderFields(0, -1))
	for _, r := range records {
		var headers []batch.RecordHeader
		for _, h := range r.Headers {
			headers = append(headers, batch.RecordHeader{Key: []byte(h.Key), Value: h.Value})
		}
		b.Append(r.Time.UnixMilli(), r.Key, r.Value, headers...)
	}
	if len(records) == 1 || b.UncompressedSize() <= maxBatchBytes {
		if err = c.produceBatch(ctx, topic, id, records[0].Partition, b.Build()); err == nil {
			return len(records), nil
		}
		if len(records) == 1 || !errors.Is(err, kerr.MessageTooLarge) && !errors.Is(err, kerr.RecordListTooLarge) {
			return 0, err
		}
	}
	if written, err = c.produceInParts(ctx, topic, id, records[:len(records)/2]); err != nil {
		return written, err
	}
	more, err := c.produceInParts(ctx, topic, id, records[written:])
	return written + more, err
}

// produceBatch sends a batch to the leader of a partition. It does not try again, because that
// could write the records twice.
func (c *Cluster) produceBatch(ctx context.Context, topic string, id kafkaid.ID, partition int32, records []byte) error {
	leader, err := c.WaitForLeader(ctx, DefaultWaitTimeout, topic, partition)
	if err != nil {
		return err
	}
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis = -1, int32(DefaultWaitTimeout.Milliseconds())
	req.Topics = []kmsg.ProduceRequestTopic{{
		Topic: topic, TopicID: id, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: records}},
	}}
	resp, err := sendTypedRequest[*kmsg.ProduceResponse](ctx, c, leader, req)
	if err != nil {
		return err
	}
	p := resp.Topics[0].Partitions[0]
	return kafkaErrorFromCode(p.ErrorCode, p.ErrorMessage)
}

// readTopicMetadata returns the metadata of a topic from the first node that knows it.
func (c *Cluster) readTopicMetadata(ctx context.Context, topic string) (t kmsg.MetadataResponseTopic, err error) {
	err = errDown
	for _, id := range c.availableNodeIDs() {
		if t, err = c.readTopicMetadataOnNode(ctx, id, topic); err == nil {
			break
		}
	}
	return t, err
}

// readTopicMetadataOnNode returns what a node knows about a topic.
func (c *Cluster) readTopicMetadataOnNode(ctx context.Context, node int, topic string) (kmsg.MetadataResponseTopic, error) {
	req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
	resp, err := sendTypedRequest[*kmsg.MetadataResponse](ctx, c, node, req)
	if err != nil {
		return kmsg.MetadataResponseTopic{}, err
	}
	t := resp.Topics[0]
	return t, kerr.ErrorForCode(t.ErrorCode)
}

// RecordQuery selects records of a topic.
type RecordQuery struct {
	Topic      string
	Partition  *int32 // Nil selects all partitions.
	FromOffset int64
	// If CommittedOnly is set, the query returns only the records that a consumer with
	// isolation.level=read_committed would get.
	CommittedOnly bool
	Decode        bool // Keys and values with a schema id are returned as JSON.
	MaxRecords    int  // 0 for no limit.
	MaxBytes      int  // A larger result is an error. 0 for no limit.
}

// ReadRecords returns records, sorted by partition and offset. It waits for the leaders.
func (c *Cluster) ReadRecords(ctx context.Context, q RecordQuery) ([]Record, error) {
	t, err := c.readTopicMetadata(ctx, q.Topic)
	if err == nil && q.Partition != nil && int(*q.Partition) >= len(t.Partitions) {
		err = kerr.UnknownTopicOrPartition
	}
	if err != nil {
		return nil, fmt.Errorf("topic %s: %w", q.Topic, err)
	}
	collector := recordCollector{query: q}
	for n := range int32(len(t.Partitions)) {
		if q.Partition == nil || *q.Partition == n {
			if err := c.readPartition(ctx, &collector, t.TopicID, n); err != nil {
				return nil, fmt.Errorf("topic %s: partition %d: %w", q.Topic, n, err)
			}
		}
	}
	if q.Decode {
		err = c.decodeBySchema(ctx, q.Topic, collector.records)
	}
	return collector.records, err
}

func (c *Cluster) readPartition(ctx context.Context, into *recordCollector, topicID kafkaid.ID, partition int32) error {
	q := into.query
	leader, err := c.WaitForLeader(ctx, DefaultWaitTimeout, q.Topic, partition)
	if err != nil {
		return err
	}
	start, end, err := c.listOffsetRange(ctx, leader, q.Topic, partition)
	if err != nil {
		return err
	}
	for from := max(start, q.FromOffset); from < end && !into.isFull(); {
		p, err := c.fetchPartition(ctx, leader, q, topicID, partition, from)
		if err != nil || q.CommittedOnly && from >= p.LastStableOffset {
			return err
		}
		for _, h := range c.hooks.all() {
			if h.aging != nil {
				h.aging.apply("", topicID, partition, p.RecordBatches)
			}
		}
		next, err := into.addBatches(p, from)
		if err != nil {
			return err
		}
		if next == from {
			return fmt.Errorf("nothing was read at offset %d, before the end at %d", from, end)
		}
		from = next
	}
	return nil
}

func (c *Cluster) listOffsetRange(ctx context.Context, leader int, topic string, partition int32) (start, end int64, err error) {
	if start, err = c.listOffset(ctx, leader, topic, partition, earliest); err == nil {
		end, err = c.listOffset(ctx, leader, topic, partition, latest)
	}
	return start, end, err
}

// Special timestamps of ListOffsets.
const latest, earliest = -1, -2

// listOffset returns the start or end offset of a partition. After a restart it waits until the
// leader knows its high watermark.
func (c *Cluster) listOffset(ctx context.Context, node int, topic string, partition int32, which int64) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, DefaultWaitTimeout)
	defer cancel()
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID = -1
	rp := kmsg.NewListOffsetsRequestTopicPartition()
	rp.Partition, rp.Timestamp, rp.CurrentLeaderEpoch = partition, which, -1
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{rp}}}
	for {
		resp, err := sendTypedRequest[*kmsg.ListOffsetsResponse](ctx, c, node, req)
		if err != nil {
			return 0, err
		}
		p := resp.Topics[0].Partitions[0]
		err = kerr.ErrorForCode(p.ErrorCode)
		if !errors.Is(err, kerr.OffsetNotAvailable) {
			return p.Offset, err
		}
		if retry.Sleep(ctx, time.Millisecond) != nil {
			return 0, fmt.Errorf("%w: %w", ctx.Err(), err)
		}
	}
}

// fetchPartition sends a Fetch request for one partition.
func (c *Cluster) fetchPartition(ctx context.Context, node int, q RecordQuery, id kafkaid.ID, partition int32, from int64) (kmsg.FetchResponseTopicPartition, error) {
	req := kmsg.NewPtrFetchRequest()
	req.MaxBytes, req.SessionEpoch = 16<<20, -1
	if q.CommittedOnly {
		req.IsolationLevel = 1
	}
	rp := kmsg.NewFetchRequestTopicPartition()
	rp.Partition, rp.FetchOffset, rp.PartitionMaxBytes, rp.CurrentLeaderEpoch = partition, from, 16<<20, -1
	req.Topics = []kmsg.FetchRequestTopic{{Topic: q.Topic, TopicID: id, Partitions: []kmsg.FetchRequestTopicPartition{rp}}}
	r, err := sendTypedRequest[*kmsg.FetchResponse](ctx, c, node, req)
	if err != nil {
		return kmsg.FetchResponseTopicPartition{}, err
	}
	if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
		return kmsg.FetchResponseTopicPartition{}, err
	}
	if len(r.Topics) != 1 || len(r.Topics[0].Partitions) != 1 {
		return kmsg.FetchResponseTopicPartition{}, errors.New("the answer is not about the partition that was asked for")
	}
	p := r.Topics[0].Partitions[0]
	return p, kerr.ErrorForCode(p.ErrorCode)
}

// DecodeRecordBatches decodes the records of batches in a request or response.
func DecodeRecordBatches(batches []byte) ([]Record, error) {
	var collector recordCollector
	_, err := collector.addBatches(kmsg.FetchResponseTopicPartition{RecordBatches: batches}, 0)
	return collector.records, err
}

// DecodeProducedRecords decodes the records of a Produce request. It returns an error if their total
// decoded size exceeds maxBytes.
func DecodeProducedRecords(req *kmsg.ProduceRequest, maxBytes int) ([]Record, error) {
	collector := recordCollector{query: RecordQuery{MaxBytes: maxBytes}}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			if _, err := collector.addBatches(kmsg.FetchResponseTopicPartition{Partition: p.Partition, RecordBatches: p.Records}, 0); err != nil {
				return nil, err
			}
		}
	}
	return collector.records, nil
}

// overheadBytes estimates the memory that a record or header needs in addition to its key and value.
const overheadBytes = 64

// maxRecordBytes is the greatest size of a decompressed record.
const maxRecordBytes = 1 << 30

// recordCollector decodes batches and keeps the records that a query asks for.
type recordCollector struct {
	query     RecordQuery
	records   []Record
	sizeBytes int
}

func (r *recordCollector) isFull() bool {
	return r.query.MaxRecords > 0 && len(r.records) >= r.query.MaxRecords
}

// addBatches collects the records in p whose offset is at least from. It skips the records of the
// transactions in p.AbortedTransactions. It returns the offset after the last batch that it has read.
func (r *recordCollector) addBatches(p kmsg.FetchResponseTopicPartition, from int64) (int64, error) {
	for in := p.RecordBatches; len(in) > 0 && !r.isFull(); {
		b, rest, err := batch.ParseStored(in)
		if err != nil && len(in) < len(p.RecordBatches) && r.query.Topic != "" {
			break // A Fetch response may end inside a batch. The next one begins with that batch.
		}
		if err != nil {
			return from, err
		}
		containsBatch := func(t kmsg.FetchResponseTopicPartitionAbortedTransaction) bool {
			return t.ProducerID == b.ProducerID() && t.FirstOffset < b.NextOffset()
		}
		if b.IsControl() {
			p.AbortedTransactions = slices.DeleteFunc(p.AbortedTransactions, containsBatch)
		} else if !slices.ContainsFunc(p.AbortedTransactions, containsBatch) {
			if err := r.addBatch(b, p.Partition, from); err != nil {
				return from, err
			}
		}
		in, from = rest, b.NextOffset()
	}
	return from, nil
}

func (r *recordCollector) addBatch(b batch.Batch, partition int32, from int64) error {
	records := b.Records(cmp.Or(int64(r.query.MaxBytes), maxRecordBytes))
	defer records.Close()
	for !r.isFull() && records.Next() {
		if records.Offset() < from {
			continue
		}
		record := copyRecordFromIterator(partition, records)
		r.records = append(r.records, record)
		r.sizeBytes += overheadBytes + len(record.Key) + len(record.Value)
		for _, h := range record.Headers {
			r.sizeBytes += overheadBytes + len(h.Key) + len(h.Value)
		}
		if r.query.MaxBytes > 0 && r.sizeBytes > r.query.MaxBytes {
			return fmt.Errorf("the records have more than %d bytes; ask for fewer", r.query.MaxBytes)
		}
	}
	return records.Err()
}

// copyRecordFromIterator copies the current record of an iterator.
func copyRecordFromIterator(partition int32, at *batch.RecordIterator) Record {
	r := at.Record()
	out := Record{
		Partition: partition, Offset: at.Offset(), Time: time.UnixMilli(at.Timestamp()),
		Key: slices.Clone(r.Key), Value: slices.Clone(r.Value),
	}
	for _, h := range r.Headers {
		out.Headers = append(out.Headers, Header{string(h.Key), slices.Clone(h.Value)})
	}
	return out
}
