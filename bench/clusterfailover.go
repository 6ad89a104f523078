package bench

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// sessionMs is the default of broker.session.timeout.ms.
const sessionMs = 9000

// failoverScenario is a way to stop or kill the leader of a partition.
type failoverScenario struct {
	name       string
	end        func(*brokerProcess) error
	controller bool // The leader is also the active controller.
	goals      []performanceGoal
}

// measureFailover measures how long a producer waits when the leader of its partition is stopped or
// killed.
func (b *clusterBench) measureFailover(ctx context.Context) ([]kafkaComparisonRow, error) {
	stopped := []performanceGoal{{text: "≤ 300 ms", limit: 300}}
	killed := []performanceGoal{{text: "≤ session + 300 ms", limit: sessionMs + 300}, {text: "≤ Apache's", limit: 1, ofApache: true}}
	outages := []failoverScenario{
		{"clean stop of the leader", (*brokerProcess).stop, false, stopped},
		{"clean stop of a leader that is the active controller", (*brokerProcess).stop, true, stopped},
		{"kill -9 of the leader", (*brokerProcess).kill, false, killed},
		{"kill -9 of a leader that is the active controller", (*brokerProcess).kill, true, killed},
	}
	figures := make([]kafkaComparisonRow, len(outages))
	for i, o := range outages {
		figures[i] = kafkaComparisonRow{name: o.name, format: "%.0f ms", goals: o.goals}
	}
	for _, c := range b.clusters {
		for i, o := range outages {
			d, err := c.measureFailoverDowntime(ctx, o)
			if err != nil {
				return nil, fmt.Errorf("%s, %s: %w", c.name, o.name, err)
			}
			figures[i].values = append(figures[i].values, d.Seconds()*1000)
		}
	}
	return figures, nil
}

// measureFailoverDowntime stops or kills a node while a producer is running, and returns the producer's
// longest pause. It restarts the node afterwards.
func (c *cluster) measureFailoverDowntime(ctx context.Context, o failoverScenario) (time.Duration, error) {
	t := c.asTargetBroker(clusterSize)
	topic, remove, err := t.ensureTopic(ctx)
	if err != nil {
		return 0, err
	}
	defer remove()
	node, err := c.activeControllerID(ctx)
	if err != nil {
		return 0, err
	}
	if !o.controller {
		node = (node + 1) % clusterSize
	}
	// Use a short retry backoff, so that the result shows the cluster's pause and not the
	// client's backoff.
	const retry = 20 * time.Millisecond
	cl, err := t.newClient(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.MetadataMinAge(retry), kgo.RetryBackoffFn(func(int) time.Duration { return retry }))
	if err != nil {
		return 0, err
	}
	defer cl.CloseAllowingRebalance()
	var partition int32
	if err := retryUntilSuccess(ctx, func() (err error) {
		partition, err = findPartitionByLeader(ctx, cl, topic, node)
		return err
	}); err != nil {
		return 0, err
	}
	longest, err := maxProduceLatencyDuring(ctx, func() error { return o.end(c.nodes[node]) }, func(ctx context.Context) error {
		return cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Partition: partition, Value: []byte("one")}).FirstErr()
	})
	if err != nil {
		return 0, err
	}
	return longest, c.startNodeAndAwaitISR(ctx, node)
}

// findPartitionByLeader returns a partition of the topic whose leader is the given node.
func findPartitionByLeader(ctx context.Context, cl *kgo.Client, topic string, node int) (int32, error) {
	topics, err := kadm.NewClient(cl).ListTopics(ctx, topic)
	if err != nil {
		return 0, err
	}
	for _, p := range topics[topic].Partitions {
		if int(p.Leader) == node {
			return p.Partition, nil
		}
	}
	return 0, fmt.Errorf("node %d leads no partition of %s", node, topic)
}

// maxProduceLatencyDuring calls produce repeatedly before, during and after event. It returns the
// duration of the slowest call since the event began.
func maxProduceLatencyDuring(ctx context.Context, event func() error, produce func(context.Context) error) (time.Duration, error) {
	const margin = 100 // Calls before and after the event.
	for range margin {
		if err := produce(ctx); err != nil {
			return 0, err
		}
	}
	var over atomic.Bool
	r, err := runWorkers(ctx, 0, 2, func(ctx context.Context, worker int, sum *workerResult) error {
		if worker == 0 {
			defer over.Store(true)
			return event()
		}
		for left := margin; left > 0 && sleepWithContext(ctx, time.Millisecond) == nil; {
			began := time.Now()
			if err := produce(ctx); err != nil {
				return err
			}
			sum.latency.Add(time.Since(began))
			if over.Load() {
				left--
			}
		}
		return nil
	})
	return r.Latency.Max, err
}
