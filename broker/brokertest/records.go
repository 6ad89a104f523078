package brokertest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// Record is a record of a topic.
type Record struct {
	Partition int32
	Offset    int64     // Ignored when writing.
	Time      time.Time // Millisecond precision. When writing, zero means now.
	// Key and Value are nil for null.
	Key, Value []byte
	Headers    []Header
}

// Header is a header of a record. Value is nil for null.
type Header struct {
	Key   string
	Value []byte
}

// Produce writes records to a topic without a client. The records of a partition form one
// uncompressed batch. Produce waits for a leader and for all in-sync replicas.
func (c *Cluster) Produce(topic string, records ...Record) {
	c.t.Helper()
	if err := c.produceRecords(c.t.Context(), topic, records); err != nil {
		c.t.Fatal(err)
	}
}

// Records returns all records of a topic, sorted by partition and offset. It includes the
// records of open and aborted transactions.
func (c *Cluster) Records(topic string) []Record {
	c.t.Helper()
	all, err := c.readAllRecords(c.t.Context(), topic)
	if err != nil {
		c.t.Fatalf("topic %s: %v", topic, err)
	}
	return all
}

// produceRecords sends one batch to each partition that has records.
func (c *Cluster) produceRecords(ctx context.Context, topic string, records []Record) error {
	id, err := c.topicID(ctx, topic)
	if err != nil {
		return fmt.Errorf("topic %s: %w", topic, err)
	}
	batches := map[int32]*batch.Builder{}
	now := time.Now()
	for _, r := range records {
		if batches[r.Partition] == nil {
			batches[r.Partition] = batch.NewBuilder(batch.DefaultHeaderFields(0, -1))
		}
		at := r.Time
		if at.IsZero() {
			at = now
		}
		var headers []batch.RecordHeader
		for _, h := range r.Headers {
			headers = append(headers, batch.RecordHeader{Key: []byte(h.Key), Value: h.Value})
		}
		batches[r.Partition].Append(at.UnixMilli(), r.Key, r.Value, headers...)
	}
	var errs []error
	for _, n := range slices.Sorted(maps.Keys(batches)) {
		if err := c.writeBatch(ctx, topic, id, n, batches[n].Build()); err != nil {
			errs = append(errs, fmt.Errorf("records of topic %s partition %d were not written: %w", topic, n, err))
		}
	}
	return errors.Join(errs...)
}

// writeBatch sends a batch to the leader of a partition. It does not try again, because that
// could write the records twice.
func (c *Cluster) writeBatch(ctx context.Context, topic string, id [16]byte, partition int32, records []byte) error {
	leader, err := c.findPartitionLeader(ctx, topic, partition)
	if err != nil {
		return err
	}
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis = -1, int32(patience.Milliseconds())
	req.Topics = []kmsg.ProduceRequestTopic{{
		Topic: topic, TopicID: id, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: records}},
	}}
	resp, err := c.DoAt(ctx, leader, req)
	if err != nil {
		return err
	}
	p := resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0]
	if err = kerr.ErrorForCode(p.ErrorCode); err != nil && p.ErrorMessage != nil {
		return fmt.Errorf("%w (%s)", err, *p.ErrorMessage)
	}
	return err
}

// topicID returns the id of a topic, which newer requests need.
func (c *Cluster) topicID(ctx context.Context, topic string) ([16]byte, error) {
	t, err := c.describeTopic(ctx, topic)
	return t.TopicID, err
}

// describeTopic returns the metadata of a topic from the first node that knows it.
func (c *Cluster) describeTopic(ctx context.Context, topic string) (t kmsg.MetadataResponseTopic, err error) {
	err = errDown
	for _, id := range c.servingNodes() {
		if t, err = c.describeTopicOnNode(ctx, id, topic); err == nil {
			break
		}
	}
	return t, err
}

// describeTopicOnNode returns what a node knows about a topic.
func (c *Cluster) describeTopicOnNode(ctx context.Context, node int, topic string) (kmsg.MetadataResponseTopic, error) {
	req := kmsg.NewPtrMetadataRequest()
	rt := kmsg.NewMetadataRequestTopic()
	rt.Topic = &topic
	req.Topics = append(req.Topics, rt)
	resp, err := c.DoAt(ctx, node, req)
	if err != nil {
		return kmsg.MetadataResponseTopic{}, err
	}
	t := resp.(*kmsg.MetadataResponse).Topics[0]
	return t, kerr.ErrorForCode(t.ErrorCode)
}

// readAllRecords reads all partitions of a topic.
func (c *Cluster) readAllRecords(ctx context.Context, topic string) ([]Record, error) {
	t, err := c.describeTopic(ctx, topic)
	if err != nil {
		return nil, err
	}
	var all []Record
	for n := range int32(len(t.Partitions)) {
		leader, err := c.findPartitionLeader(ctx, topic, n)
		if err != nil {
			return nil, fmt.Errorf("partition %d: %w", n, err)
		}
		start, err := c.listOffset(ctx, leader, topic, n, earliest)
		if err != nil {
			return nil, fmt.Errorf("partition %d: %w", n, err)
		}
		end, err := c.listOffset(ctx, leader, topic, n, latest)
		for err == nil && start < end {
			var p kmsg.FetchResponseTopicPartition
			if p, err = c.fetch(ctx, leader, topic, t.TopicID, n, start); err != nil {
				break
			}
			from := start
			if all, start, err = appendDecodedRecords(all, p.RecordBatches, n, from); err == nil && start == from {
				err = fmt.Errorf("nothing was read at offset %d, before the end at %d", from, end)
			}
		}
		if err != nil {
			return nil, fmt.Errorf("partition %d: %w", n, err)
		}
	}
	return all, nil
}

// Special timestamps of ListOffsets.
const latest, earliest = -1, -2

// listOffset returns the start or end offset of a partition. After a restart it waits until the
// leader knows its high watermark.
func (c *Cluster) listOffset(ctx context.Context, node int, topic string, partition int32, which int64) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID = -1
	rt := kmsg.NewListOffsetsRequestTopic()
	rt.Topic = topic
	rp := kmsg.NewListOffsetsRequestTopicPartition()
	rp.Partition, rp.Timestamp, rp.CurrentLeaderEpoch = partition, which, -1
	rt.Partitions = append(rt.Partitions, rp)
	req.Topics = append(req.Topics, rt)
	for {
		resp, err := c.DoAt(ctx, node, req)
		if err != nil {
			return 0, err
		}
		p := resp.(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
		err = kerr.ErrorForCode(p.ErrorCode)
		if !errors.Is(err, kerr.OffsetNotAvailable) {
			return p.Offset, err
		}
		select {
		case <-time.After(time.Millisecond):
		case <-ctx.Done():
			return 0, fmt.Errorf("%w: %w", ctx.Err(), err)
		}
	}
}

// fetch sends a Fetch request for one partition.
func (c *Cluster) fetch(ctx context.Context, node int, topic string, id [16]byte, partition int32, from int64) (kmsg.FetchResponseTopicPartition, error) {
	req := kmsg.NewPtrFetchRequest()
	req.MaxBytes, req.SessionEpoch = 16<<20, -1
	rt := kmsg.NewFetchRequestTopic()
	rt.Topic, rt.TopicID = topic, id
	rp := kmsg.NewFetchRequestTopicPartition()
	rp.Partition, rp.FetchOffset, rp.PartitionMaxBytes, rp.CurrentLeaderEpoch = partition, from, 16<<20, -1
	rt.Partitions = append(rt.Partitions, rp)
	req.Topics = append(req.Topics, rt)
	resp, err := c.DoAt(ctx, node, req)
	if err != nil {
		return kmsg.FetchResponseTopicPartition{}, err
	}
	r := resp.(*kmsg.FetchResponse)
	if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
		return kmsg.FetchResponseTopicPartition{}, err
	}
	if len(r.Topics) != 1 || len(r.Topics[0].Partitions) != 1 {
		return kmsg.FetchResponseTopicPartition{}, errors.New("the answer is not about the partition that was asked for")
	}
	p := r.Topics[0].Partitions[0]
	return p, kerr.ErrorForCode(p.ErrorCode)
}

// BatchRecords decodes the records of batches in a request or response:
// ProduceRequestTopicPartition.Records and FetchResponseTopicPartition.RecordBatches. Hooks
// can use it to see what a client writes or reads. Partition is always zero. In a Produce
// request the offsets are not final, because the broker assigns them.
func BatchRecords(batches []byte) ([]Record, error) {
	records, _, err := appendDecodedRecords(nil, batches, 0, 0)
	return records, err
}

// maxRecordBytes is the greatest size of a decompressed record.
const maxRecordBytes = 1 << 30

// appendDecodedRecords decodes record batches and appends their records to the given slice. It
// skips records before the given start offset. It also returns the offset after the last record.
func appendDecodedRecords(all []Record, in []byte, partition int32, from int64) ([]Record, int64, error) {
	for len(in) > 0 {
		b, rest, err := batch.ParseNext(in)
		if err != nil {
			return all, from, err
		}
		in = rest
		if !b.IsControl() {
			records := b.Records(maxRecordBytes)
			for records.Next() {
				if records.Offset() >= from {
					all = append(all, copyRecordFromIterator(partition, records))
				}
			}
			records.Close()
			if err := records.Err(); err != nil {
				return all, from, err
			}
		}
		from = b.NextOffset()
	}
	return all, from, nil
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
