package brokertest

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
)

// Record is a record of a topic.
type Record struct {
	Partition int32     // When writing, it can be PartitionByKey.
	Offset    int64     // Ignored when writing.
	Time      time.Time // Millisecond precision. When writing, zero means now.
	// A nil Key or Value stands for null in Kafka's record format.
	Key, Value []byte
	Headers    []Header
}

// PartitionByKey is a value for Record.Partition when writing. It chooses the partition from the key, as Java's producer
// does. A record without a key goes to partition 0.
const PartitionByKey = testcluster.PartitionByKey

// Header is a header of a record. Value is nil for null.
type Header struct {
	Key   string
	Value []byte
}

func importRecords(records []testcluster.Record) []Record {
	return convertAll(records, func(r testcluster.Record) Record {
		headers := convertAll(r.Headers, func(h testcluster.Header) Header { return Header(h) })
		return Record{r.Partition, r.Offset, r.Time, r.Key, r.Value, headers}
	})
}

func exportRecords(records []Record) []testcluster.Record {
	return convertAll(records, func(r Record) testcluster.Record {
		return testcluster.Record{
			Partition: r.Partition, Offset: r.Offset, Time: r.Time, Key: r.Key, Value: r.Value,
			Headers: convertAll(r.Headers, func(h Header) testcluster.Header { return testcluster.Header(h) }),
		}
	})
}

// convertAll converts each element. The result for a nil slice is nil.
func convertAll[From, To any](from []From, convert func(From) To) []To {
	if from == nil {
		return nil
	}
	to := make([]To, len(from))
	for i, f := range from {
		to[i] = convert(f)
	}
	return to
}

// CreateTopic creates a topic and returns when all nodes serve it. It takes the same arguments as the
// option Topic.
func (c *Cluster) CreateTopic(name string, partitions int, config ...string) {
	c.t.Helper()
	configs, err := parseSettings(config)
	c.failOnError(err)
	_, err = c.cluster.CreateTopic(c.t.Context(), broker.Topic{Name: name, Partitions: int32(partitions), Configs: configs})
	c.failOnError(err)
}

// DeleteTopic deletes a topic.
func (c *Cluster) DeleteTopic(name string) {
	c.t.Helper()
	c.failOnError(c.cluster.DeleteTopic(c.t.Context(), name))
}

// Topics returns the sorted names of all topics except the internal ones.
func (c *Cluster) Topics() []string {
	c.t.Helper()
	names, err := c.cluster.ListTopics(c.t.Context())
	c.failOnError(err)
	return names
}

// Produce writes records to a topic without a client. The records of a partition form one
// uncompressed batch, or several if one is too large for the topic. Produce waits for a leader and for all in-sync replicas.
func (c *Cluster) Produce(topic string, records ...Record) {
	c.t.Helper()
	c.failOnError(c.cluster.Produce(c.t.Context(), topic, exportRecords(records)))
}

// Records returns all records of a topic, sorted by partition and offset. It includes the
// records of open and aborted transactions.
func (c *Cluster) Records(topic string) []Record {
	c.t.Helper()
	records, err := c.cluster.ReadRecords(c.t.Context(), testcluster.RecordQuery{Topic: topic})
	c.failOnError(err)
	return importRecords(records)
}

// CommittedRecords is like Records, but returns only what a consumer with isolation.level=read_committed gets.
func (c *Cluster) CommittedRecords(topic string) []Record {
	c.t.Helper()
	records, err := c.cluster.ReadRecords(c.t.Context(), testcluster.RecordQuery{Topic: topic, CommittedOnly: true})
	c.failOnError(err)
	return importRecords(records)
}

// DecodedRecords is like Records, but returns each key and value that has a schema id as JSON. The cluster needs
// With(registry.Plugin()).
func (c *Cluster) DecodedRecords(topic string) []Record {
	c.t.Helper()
	records, err := c.cluster.ReadRecords(c.t.Context(), testcluster.RecordQuery{Topic: topic, Decode: true})
	c.failOnError(err)
	return importRecords(records)
}

// Age makes the records that a topic has now look older by d: from now on, consumers and Records get them with earlier
// timestamps. Use it to make a record in a retry topic due. Retention and searches by time still use the stored
// timestamps, and so do snapshots.
func (c *Cluster) Age(topic string, d time.Duration) {
	c.t.Helper()
	c.failOnError(c.cluster.Age(c.t.Context(), topic, d))
}

// Group returns the state of a group and its offsets.
func (c *Cluster) Group(group string) GroupState {
	c.t.Helper()
	state, err := c.cluster.DescribeGroup(c.t.Context(), group)
	c.failOnError(err)
	return newGroupState(state)
}

// BatchRecords decodes the record batches in ProduceRequestTopicPartition.Records or
// FetchResponseTopicPartition.RecordBatches. A hook (see On) can use it to see what a client writes
// or reads. The field Partition of the returned records is always zero. The offsets in a Produce
// request are not final, because the broker assigns them later.
func BatchRecords(batches []byte) ([]Record, error) {
	records, err := testcluster.DecodeRecordBatches(batches)
	return importRecords(records), err
}

// Do sends any request directly to a running node, without a client or connection, and returns the
// response. It uses the newest supported version of the request. Hooks do not see the request. Do
// also works while Isolate disconnects the clients. Use Do for requests that Cluster has no method for.
func (c *Cluster) Do(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	return c.cluster.SendToAnyNode(ctx, req)
}

// DoAt is like Do, but sends the request to a specific node, such as a leader or a
// coordinator.
func (c *Cluster) DoAt(ctx context.Context, node int, req kmsg.Request) (kmsg.Response, error) {
	return c.cluster.SendToNode(ctx, node, req)
}
