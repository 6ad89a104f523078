package bench

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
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

// deleteTopics deletes the topics if the broker is running, also after ctx has ended.
func (c topicsFixture) deleteTopics(ctx context.Context, p *brokerProcess) {
	if !p.isRunning() {
		return
	}
	ctx, cancel := p.contextCanceledOnExit(context.WithoutCancel(ctx), removeLimit)
	defer cancel()
	cl, err := p.asTargetBroker().newClient()
	if err != nil {
		return
	}
	defer cl.CloseAllowingRebalance()
	for _, name := range c.topics {
		_, _ = kadm.NewClient(cl).DeleteTopics(ctx, name)
	}
}

// removeLimit is the timeout for removing the test data.
const removeLimit = time.Minute
