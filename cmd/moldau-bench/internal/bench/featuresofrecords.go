package bench

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// busyPartitions is the number of partitions of a topic, unless a feature needs another one.
const busyPartitions = 8

// recordFeatures are the ways to write and read records.
func recordFeatures() []feature {
	producing := func(name string, count int, p producerLoad) feature {
		return feature{name: name, peer: nameApache, count: count, run: p.run, hasFloor: p.listener == plainListener}
	}
	features := []feature{
		producing("produce, batches of 16 KiB", 20_000, producerLoad{producers: 4}),
		producing("produce, one record at a time", 10_000, producerLoad{producers: 1, isSingle: true}),
		producing("produce, 500 producers", 40_000, producerLoad{producers: 500, isSingle: true}),
		producing("produce, compacted topic", 20_000, producerLoad{producers: 4, setting: "cleanup.policy=compact"}),
		producing("produce, log append time", 20_000, producerLoad{producers: 4, setting: "message.timestamp.type=LogAppendTime"}),
		producing("produce, TLS", 20_000, producerLoad{producers: 4, listener: tlsListener}),
		producing("produce, 5,000 ACLs", 20_000, producerLoad{producers: 4, isSingle: true, listener: saslListener}),
	}
	for _, codec := range []string{"gzip", "snappy", "lz4", "zstd"} {
		features = append(features,
			producing("produce, "+codec, 15_000, producerLoad{producers: 4, codec: codec}),
			producing("compress to "+codec, 5000, producerLoad{producers: 4, setting: "compression.type=" + codec}))
	}
	return append(features, []feature{
		{name: "refused requests", peer: nameApache, count: 20_000, run: runRefusedRequests},
		{name: "fetch, 1 KiB at a time", peer: nameApache, count: 50_000, run: fetching(plainListener, 1<<10, producerLoad{isSingle: true}), hasFloor: true},
		{name: "fetch, TLS", peer: nameApache, count: 30_000, run: fetching(tlsListener, 1<<20, producerLoad{})},
		{name: "transactions, 1 producer", peer: nameApache, count: 200, run: transacting(1)},
		{name: "transactions, 32 producers", peer: nameApache, count: 3000, run: transacting(32)},
		{name: "read committed", peer: nameApache, count: 4000, run: runReadCommitted},
		{name: "offsets by timestamp", peer: nameApache, count: 15_000, run: runOffsetsByTimestamp},
		{name: "compaction", peer: nameApache, count: 3_000_000, run: runCompaction},
	}...)
}

// producerLoad sends batches that librdkafka has built, and waits for each acknowledgement.
type producerLoad struct {
	producers int
	isSingle  bool // A batch has one record instead of 16 KiB.
	codec     string
	listener  listenerKind
	setting   string // Of the topic.
}

func (p producerLoad) run(t *featureTrial) error {
	batches, err := p.sampleBatches(t)
	if err != nil {
		return err
	}
	topic, err := t.createTopic(busyPartitions, slices.DeleteFunc([]string{p.setting}, func(s string) bool { return s == "" })...)
	if err != nil {
		return err
	}
	if p.listener == saslListener {
		if err := allowWritesAmongManyACLs(t, topic, batches[0]); err != nil {
			return err
		}
	}
	return t.measureCalls(p.listener, p.producers, func(c *rawConn, i int) error {
		return c.produce(topic, i%busyPartitions, batches[i%len(batches)])
	})
}

// sampleBatches lets kcat write to Moldau, and returns its batches.
func (p producerLoad) sampleBatches(t *featureTrial) (batches [][]byte, _ error) {
	flags := "-k key -X linger.ms=100 -X batch.size=16384" // The default size of Java's producer.
	if p.isSingle {
		flags += " -X batch.num.messages=1"
	}
	if p.codec != "" {
		flags += " -z " + p.codec
	}
	source := t.on(t.bench.nodes.moldau)
	defer source.deleteTopics(0)
	topic, err := source.createTopic(1)
	if err = errors.Join(err, source.produceEvents(topic, 3000, flags)); err != nil {
		return nil, err
	}
	c, err := source.dial(plainListener)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	err = c.forEachBatch(topic, 8<<20, 0, func(batch []byte) {
		batch = slices.Clone(batch)
		clear(batch[:8]) // A producer sends the base offset 0.
		batches = append(batches, batch)
	})
	return batches, err
}

// allowWritesAmongManyACLs returns when the broker applies the ACL for the topic.
func allowWritesAmongManyACLs(t *featureTrial, topic string, batch []byte) error {
	topics := append(numberedNames("other", 5000), topic)
	acls := kadm.NewACLs().Allow("User:" + benchUser).Topics(topics...).ResourcePatternType(kadm.ACLPatternPrefixed).Operations(kadm.OpWrite)
	if _, err := t.node.admin.CreateACLs(t.ctx, acls); err != nil {
		return err
	}
	return t.await("the ACLs", func() (bool, error) {
		c, err := t.dial(saslListener)
		if err == nil {
			err = errors.Join(c.produce(topic, 0, batch), c.Close())
		}
		return err == nil, err
	})
}

func numberedNames(prefix string, count int) []string {
	names := make([]string, count)
	for i := range names {
		names[i] = prefix + "-" + strconv.Itoa(i)
	}
	return names
}

// runRefusedRequests measures writes without permission. Moldau's audit log and its recorder of failures see each of them.
func runRefusedRequests(t *featureTrial) error {
	batches, err := producerLoad{isSingle: true}.sampleBatches(t)
	if err != nil {
		return err
	}
	topic, err := t.fixture("refusing", 1, nil)
	if err != nil {
		return err
	}
	return t.measureCalls(saslListener, 4, func(c *rawConn, _ int) error {
		if err := c.produce(topic, 0, batches[0]); !errors.Is(err, kerr.TopicAuthorizationFailed) {
			return errors.Join(errors.New("a write without permission was not refused as such"), err)
		}
		return nil
	})
}

// fetching reads t.count batches of the given kind.
func fetching(l listenerKind, maxBytes int32, kind producerLoad) func(*featureTrial) error {
	return func(t *featureTrial) error {
		topic, err := t.fixture("batches", 1, func(topic string) error {
			batches, err := kind.sampleBatches(t)
			if err != nil {
				return err
			}
			return t.measureCalls(plainListener, 16, func(c *rawConn, i int) error { return c.produce(topic, 0, batches[i%len(batches)]) })
		})
		if err != nil {
			return err
		}
		return t.measureFetches(l, topic, maxBytes, 0)
	}
}

// measureFetches times one pass through the first partition of a topic.
func (t *featureTrial) measureFetches(l listenerKind, topic string, maxBytes int32, isolation int8) error {
	c, err := t.dial(l)
	if err != nil {
		return err
	}
	defer c.Close()
	return t.measure(func() error { return c.forEachBatch(topic, maxBytes, isolation, func([]byte) {}) })
}

func transacting(producers int) func(*featureTrial) error {
	return func(t *featureTrial) error {
		topic, err := t.createTopic(1)
		if err != nil {
			return err
		}
		return t.measure(func() error { return t.runTransactions(topic, producers, func(int) bool { return true }) })
	}
}

// runTransactions runs t.count transactions with one record each.
func (t *featureTrial) runTransactions(topic string, producers int, commits func(i int) bool) error {
	var clients []*kgo.Client
	for _, id := range numberedNames(topic, producers) {
		cl, err := t.node.newClient(kgo.TransactionalID(id), kgo.DefaultProduceTopic(topic), kgo.ProducerLinger(0))
		if err != nil {
			return err
		}
		defer cl.Close()
		clients = append(clients, cl)
	}
	value := generatePayload(rand.New(rand.NewPCG(t.bench.seed, 0)), 300)
	return t.inParallel(producers, func(w, i int) error {
		cl := clients[w]
		return errors.Join(cl.BeginTransaction(), cl.ProduceSync(t.ctx, kgo.SliceRecord(value)).FirstErr(), cl.EndTransaction(t.ctx, kgo.TransactionEndTry(commits(i))))
	})
}

// runReadCommitted reads a log in which every third transaction is aborted.
func runReadCommitted(t *featureTrial) error {
	topic, err := t.fixture("transactions", 1, func(topic string) error {
		return t.runTransactions(topic, 32, func(i int) bool { return i%3 != 0 })
	})
	if err != nil {
		return err
	}
	return t.measureFetches(plainListener, topic, 4<<10, 1)
}

// produceRecords writes to the first partition, in uncompressed batches of 16 KiB.
func (t *featureTrial) produceRecords(topic string, count int, record func(i int) *kgo.Record) error {
	cl, err := t.node.newClient(kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchMaxBytes(16<<10), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		return err
	}
	defer cl.Close()
	var first kgo.FirstErrPromise
	for i := range count {
		cl.Produce(t.ctx, record(i), first.Promise())
	}
	return errors.Join(cl.Flush(t.ctx), first.Err())
}

// anHourAgo is the base of the timestamps that a run sets itself.
var anHourAgo = time.Now().Add(-time.Hour).Truncate(time.Millisecond)

func runOffsetsByTimestamp(t *featureTrial) error {
	records, values := 50*t.count, generatePayloads(100, t.bench.seed)
	topic, err := t.fixture("timestamps", 1, func(topic string) error {
		return t.produceRecords(topic, records, func(i int) *kgo.Record {
			return &kgo.Record{Value: values[i%len(values)], Timestamp: anHourAgo.Add(time.Duration(i) * time.Millisecond)}
		})
	})
	if err != nil {
		return err
	}
	return t.measureCalls(plainListener, 2, func(c *rawConn, i int) error {
		want := rand.New(rand.NewPCG(t.bench.seed, uint64(i))).Int64N(int64(records))
		resp, err := request[*kmsg.ListOffsetsResponse](c, &kmsg.ListOffsetsRequest{Version: 7, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{
			{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: anHourAgo.UnixMilli() + want}}},
		}})
		if err == nil && resp.Topics[0].Partitions[0].Offset != want {
			err = fmt.Errorf("ListOffsets returned %+v instead of the offset %d", resp.Topics[0].Partitions[0], want)
		}
		return err
	})
}

// runCompaction turns compaction on for a log of t.count keys, half of which were written twice.
func runCompaction(t *featureTrial) error {
	topic, err := t.createTopic(1, "segment.ms=1800000")
	if err != nil {
		return err
	}
	records, values := t.count*3/2, generatePayloads(24, t.bench.seed)
	if err := errors.Join(
		t.produceRecords(topic, records, func(i int) *kgo.Record {
			return &kgo.Record{Key: fmt.Appendf(nil, "account-%x", i%t.count*(1+i/t.count)), Value: values[i%len(values)], Timestamp: anHourAgo}
		}),
		t.produceRecords(topic, 1, func(int) *kgo.Record { return kgo.KeyStringRecord("newer than segment.ms", "") }),
	); err != nil {
		return err
	}
	before, err := t.localBytes(topic)
	if err != nil {
		return err
	}
	return t.measure(func() error {
		if _, err := t.node.admin.AlterTopicConfigs(t.ctx, []kadm.AlterConfig{{Name: "cleanup.policy", Value: new("compact")}}, topic); err != nil {
			return err
		}
		return t.await("the compaction", func() (bool, error) {
			size, err := t.localBytes(topic)
			return err == nil && size < before*9/10, err
		})
	})
}

// localBytes returns the size of the first partition on the broker's disk.
func (t *featureTrial) localBytes(topic string) (int64, error) {
	dirs, err := t.node.admin.DescribeBrokerLogDirs(t.ctx, 1, kadm.TopicsSet{topic: {0: {}}})
	return dirs.Size(), err
}
