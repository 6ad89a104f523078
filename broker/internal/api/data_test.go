package api

import (
	"fmt"
	"math"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/maintenance"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	record "github.com/moldau-broker/moldau/protocol/metadata"
)

// testNode is a broker without a network: request handlers and partitions on an in-memory file system.
// Other brokers exist only in its metadata.
type testNode struct {
	*HandlerEnv
	t       *testing.T
	manager *maintenance.Replicas
	images  *controller.ImageBuilder
	offset  int64
	current atomic.Pointer[controller.Image]
	config  map[string]replica.TopicConfig
}

// newNode starts broker 1 in a cluster with the given number of registered brokers.
func newNode(t *testing.T, brokers int) *testNode {
	t.Helper()
	return newNodeWithStore(t, brokers, logstore.Options{FS: vfs.NewMemFS()})
}

func newNodeWithStore(t *testing.T, brokers int, o logstore.Options) *testNode {
	t.Helper()
	o.Dir, o.Rand = "/data", rand.New(rand.NewPCG(1, 2))
	store, err := logstore.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	n := &testNode{t: t, images: controller.NewImageBuilder("cluster", nil), config: map[string]replica.TopicConfig{}}
	dirs := logdir.Single(store, vfs.NewMemFS())
	n.manager = maintenance.New(replica.Options{Dirs: dirs, NodeID: 1}, maintenance.Options{})
	t.Cleanup(func() {
		if err := n.manager.CloseUncleanly(); err != nil {
			t.Error(err)
		}
	})
	n.HandlerEnv = newEnv()
	n.Replicas, n.Fake().OnImage = n.manager, n.image
	n.commitMetadata(&record.FeatureLevelRecord{Name: record.FeatureMetadataVersion, FeatureLevel: int16(record.Level42IV1)})
	if err := n.manager.LoadLogs(t.Context(), n.image(), n.topicConfig); err != nil {
		t.Fatal(err)
	}
	for i := range brokers {
		n.commitMetadata(&record.RegisterBrokerRecord{
			BrokerID: int32(i + 1), BrokerEpoch: int64(10 + i), LogDirs: []kafkaid.ID{{byte(i + 1)}},
			EndPoints: []record.Endpoint{{Name: "PLAINTEXT", Host: fmt.Sprintf("host%d", i+1), Port: 9092}},
		})
	}
	return n
}

// image returns the current metadata image. Handlers may call it while the test commits records.
func (n *testNode) image() *controller.Image { return n.current.Load() }

func (n *testNode) publishImage() {
	im, ok := n.images.Image(n.offset, 1, 1)
	if !ok {
		n.t.Fatal("no image")
	}
	n.current.Store(im)
}

// commitMetadata replays metadata records, publishes the new image, and applies it to the partitions.
func (n *testNode) commitMetadata(records ...record.Record) {
	n.t.Helper()
	for _, r := range records {
		rec := coordinator.Record{Value: record.EncodeRecord(r, record.Level42IV1.RecordVersion(r))}
		if err := n.images.Replay(coordinator.RecordMetadata{Offset: n.offset}, rec); err != nil {
			n.t.Fatal(err)
		}
		n.offset++
	}
	n.publishImage()
	if err := n.manager.ApplyMetadataImage(n.image(), n.topicConfig); err != nil {
		n.t.Fatal(err)
	}
}

func (n *testNode) topicConfig(topic string) replica.TopicConfig {
	if cfg, ok := n.config[topic]; ok {
		return cfg
	}
	return replica.TopicConfig{
		Log:   logstore.Config{Delete: true},
		Rules: batch.ValidationRules{BeforeMaxMs: math.MaxInt64, AfterMaxMs: 3_600_000, MaxBytes: 1 << 20},
	}
}

// createTopic creates a topic and returns its id. Each partition has replicas on the given brokers
// (default: broker 1), and the first of them is the leader.
func (n *testNode) createTopic(name string, id byte, partitions int, brokers ...int32) kafkaid.ID {
	n.t.Helper()
	if len(brokers) == 0 {
		brokers = []int32{1}
	}
	uuid := kafkaid.ID{id, 0xee}
	records := []record.Record{&record.TopicRecord{Name: name, TopicID: uuid}}
	for i := range partitions {
		records = append(records, &record.PartitionRecord{
			TopicID: uuid, PartitionID: int32(i), Replicas: brokers, ISR: brokers, Leader: brokers[0],
			LeaderEpoch: 5, Directories: make([]kafkaid.ID, len(brokers)),
		})
	}
	n.commitMetadata(records...)
	return uuid
}

func (n *testNode) partition(topic string, p int32) *replica.Partition {
	n.t.Helper()
	r, err := n.manager.Partition(topic, p)
	if err != nil {
		n.t.Fatal(err)
	}
	return r
}

// batchOf returns a batch with one record for each value. All records have the key "k".
func batchOf(values ...string) batch.Batch {
	return batchWithHeader(batch.DefaultHeaderFields(0, -1), values...)
}

func txnBatchOf(producerID int64, epoch int16, sequence int32, value string) batch.Batch {
	m := batch.DefaultHeaderFields(0, -1)
	m.ProducerID, m.ProducerEpoch, m.BaseSequence, m.Transactional = producerID, epoch, sequence, true
	return batchWithHeader(m, value)
}

func batchWithHeader(m batch.HeaderFields, values ...string) batch.Batch {
	b := batch.NewBuilder(m)
	for _, v := range values {
		b.Append(time.Now().UnixMilli(), []byte("k"), []byte(v))
	}
	return b.Build()
}

// produceOf returns a Produce request that sends batches[i] to partition i of the topic.
func produceOf(version int16, acks int16, topic string, id kafkaid.ID, batches ...batch.Batch) *kmsg.ProduceRequest {
	req := kmsg.NewPtrProduceRequest()
	req.Version, req.Acks, req.TimeoutMillis = version, acks, 1000
	t := kmsg.NewProduceRequestTopic()
	t.Topic, t.TopicID = topic, id
	for i, b := range batches {
		p := kmsg.NewProduceRequestTopicPartition()
		p.Partition, p.Records = int32(i), b
		t.Partitions = append(t.Partitions, p)
	}
	req.Topics = append(req.Topics, t)
	return req
}

// appendValues appends each value to a partition as a separate batch.
func (n *testNode) appendValues(topic string, p int32, values ...string) {
	n.t.Helper()
	for _, v := range values {
		if _, err := n.partition(topic, p).Produce(time.Now(), batchOf(v), replica.ProduceOptions{Acks: replica.AcksLeader}); err != nil {
			n.t.Fatal(err)
		}
	}
}

// recordValues returns the records in the given batches, each as "offset:value".
func recordValues(t *testing.T, in []byte) (values []string) {
	t.Helper()
	for len(in) > 0 {
		b, rest, err := batch.ParseFirstBatch(in)
		if err != nil {
			break // As in Kafka, the size limit may truncate the last batch.
		}
		it := b.Records(1 << 20)
		for it.Next() {
			values = append(values, fmt.Sprintf("%d:%s", it.Offset(), it.Record().Value))
		}
		if err := it.Err(); err != nil {
			t.Fatal(err)
		}
		it.Close()
		in = rest
	}
	return values
}
