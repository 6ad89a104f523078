package bench

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// createdTopicCount is the number of topics over which the benchmark spreads its partitions. A single
// topic would be too large, because Kafka rejects a CreateTopics request that needs more than 10,000
// metadata records.
const createdTopicCount = 10

// topicsFixture holds the names and partition counts of the topics that the benchmark created.
type topicsFixture struct {
	topics []string
	sizes  []int
}

// createTopicsFixture creates topics with n partitions in total. On error it also returns the
// topics created so far.
func createTopicsFixture(ctx context.Context, t TargetBroker, n int) (topicsFixture, error) {
	var c topicsFixture
	for left, topics := n, createdTopicCount; topics > 0; topics-- {
		t.Partitions = left / topics
		if left -= t.Partitions; t.Partitions == 0 {
			continue
		}
		name, _, err := t.ensureTopic(ctx)
		if err != nil {
			return c, err
		}
		c.topics, c.sizes = append(c.topics, name), append(c.sizes, t.Partitions)
	}
	return c, nil
}

// deleteTopicsFunc returns a function that deletes the topics.
func (c topicsFixture) deleteTopicsFunc(t TargetBroker) func(context.Context) {
	return func(ctx context.Context) {
		cl, err := t.newClient()
		if err != nil {
			return
		}
		defer cl.CloseAllowingRebalance()
		for _, name := range c.topics {
			_, _ = kadm.NewClient(cl).DeleteTopics(ctx, name)
		}
	}
}

// newManyPartitionsBenchmark returns a restart benchmark with n partitions of one record each. It ends
// when the broker has answered ListOffsets for all partitions.
func newManyPartitionsBenchmark(n int) restartBenchmark {
	return restartBenchmark{
		name: fmt.Sprintf("%d partitions with a record each", n), done: "offsets of all partitions",
		want:  restartPerformanceGoals{first: time.Second, done: 5 * time.Second, residentBytes: 200 << 20},
		limit: partitionsLimit,
		fill: func(ctx context.Context, p *brokerProcess) (restartBenchmarkHooks, error) {
			t := p.asTargetBroker()
			c, err := createTopicsFixture(ctx, t, n)
			if err == nil {
				err = c.produceToEachPartition(ctx, t)
			}
			return restartBenchmarkHooks{await: c.awaitEndOffsets, remove: c.deleteTopicsFunc(t)}, err
		},
		takes: func(name string) time.Duration {
			if name == nameApache {
				return estimatedStartStopTime(name) + timeToProcess(float64(n), 100)
			}
			return estimatedStartStopTime(name) + timeToProcess(float64(n), 2000)
		},
	}
}

// partitionsLimit is the timeout for each phase of the restart benchmark with many partitions. It is
// long because Apache Kafka creates only a few hundred partitions per second, even on an idle
// machine. Kafka also creates a partition's files when the first record arrives.
const partitionsLimit = 15 * time.Minute

// produceToEachPartition sends a record to each partition.
func (c topicsFixture) produceToEachPartition(ctx context.Context, t TargetBroker) error {
	cl, err := t.newClient(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return err
	}
	defer cl.CloseAllowingRebalance()
	var first kgo.FirstErrPromise
	for i, topic := range c.topics {
		for p := range c.sizes[i] {
			cl.Produce(ctx, &kgo.Record{Topic: topic, Partition: int32(p), Value: []byte("one")}, first.Promise())
		}
	}
	if err := cl.Flush(ctx); err != nil {
		return err
	}
	return first.Err()
}

// awaitEndOffsets repeats ListOffsets until the broker has returned the end offset of every
// partition.
func (c topicsFixture) awaitEndOffsets(ctx context.Context, p *brokerProcess) error {
	cl, err := p.asTargetBroker().newClient()
	if err != nil {
		return err
	}
	defer cl.CloseAllowingRebalance()
	for i := range c.topics {
		if err := retryUntilSuccess(ctx, func() error { return c.listEndOffsets(ctx, cl, i) }); err != nil {
			return err
		}
	}
	return nil
}

// listEndOffsets requests and checks the end offsets of topic number i. It sends ListOffsets directly
// to the broker and bypasses franz-go's own retries, because their backoff is too long.
func (c topicsFixture) listEndOffsets(ctx context.Context, cl *kgo.Client, i int) error {
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID = -1
	topic := kmsg.NewListOffsetsRequestTopic()
	topic.Topic = c.topics[i]
	for p := range c.sizes[i] {
		partition := kmsg.NewListOffsetsRequestTopicPartition()
		partition.Partition = int32(p)
		partition.Timestamp = -1 // The latest offset.
		topic.Partitions = append(topic.Partitions, partition)
	}
	req.Topics = append(req.Topics, topic)
	resp, err := req.RequestWith(ctx, cl.SeedBrokers()[0])
	if err != nil {
		return err
	}
	seen := 0
	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return err
			}
			if p.Offset != 1 {
				return &invalidResponseError{fmt.Errorf("partition %d of %s ends at %d and not at 1", p.Partition, topic.Topic, p.Offset)}
			}
			seen++
		}
	}
	if seen != c.sizes[i] {
		return &invalidResponseError{fmt.Errorf("ListOffsets answered for %d of %d partitions of %s", seen, c.sizes[i], c.topics[i])}
	}
	return nil
}
