package bench

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/retry"
)

// failoverScenario is a way to take the leader of a partition away.
type failoverScenario struct {
	name       string
	end        func(*brokerProcess) error
	resume     func(*brokerProcess) error // Brings a silent node back. Nil if end ends the process.
	controller bool                       // The leader is also the active controller.
	limitMs    float64
}

// measureFailover measures how long a producer waits when the leader of its partition is stopped or
// killed.
func (b *clusterBench) measureFailover(ctx context.Context) ([]kafkaComparisonRow, error) {
	return b.measureOutages(ctx, []failoverScenario{
		{name: "clean stop of the leader", end: (*brokerProcess).stop, limitMs: 300},
		{name: "clean stop of a leader that is the active controller", end: (*brokerProcess).stop, controller: true, limitMs: 300},
		{name: "kill -9 of the leader", end: (*brokerProcess).kill, limitMs: 500},
		{name: "kill -9 of a leader that is the active controller", end: (*brokerProcess).kill, controller: true, limitMs: 500},
	})
}

// measureFreeze is like measureFailover for a leader that falls silent.
func (b *clusterBench) measureFreeze(ctx context.Context) ([]kafkaComparisonRow, error) {
	return b.measureOutages(ctx, []failoverScenario{
		{name: "the leader is frozen", end: (*brokerProcess).freeze, resume: (*brokerProcess).thaw, limitMs: 3500},
		{name: "a leader that is the active controller is frozen", end: (*brokerProcess).freeze, resume: (*brokerProcess).thaw, controller: true, limitMs: 3500},
	})
}

// measureOutages returns two rows for each outage: the median of its rounds, and the worst round.
func (b *clusterBench) measureOutages(ctx context.Context, outages []failoverScenario) (figures []kafkaComparisonRow, _ error) {
	for _, o := range outages {
		median := kafkaComparisonRow{
			name: fmt.Sprintf("%s, median of %d", o.name, b.rounds), format: "%.0f ms",
			goals: []performanceGoal{{text: fmt.Sprintf("≤ %.0f ms", o.limitMs), limit: o.limitMs}},
		}
		worst := kafkaComparisonRow{name: "the worst of these", format: median.format}
		for i, c := range b.clusters {
			pauses := make([]float64, []int{b.rounds, b.apacheRounds}[i])
			for round := range pauses {
				// Otherwise each outage would come at the same time after a heartbeat.
				delay := 500 * time.Millisecond * time.Duration(round) / time.Duration(len(pauses))
				d, err := c.measureFailoverDowntime(ctx, o, delay)
				if err != nil {
					return nil, fmt.Errorf("%s, %s: %w", c.name, o.name, err)
				}
				pauses[round] = d.Seconds() * 1000
			}
			median.values, worst.values = append(median.values, medianOf(pauses)), append(worst.values, slices.Max(pauses))
		}
		figures = append(figures, median, worst)
	}
	return figures, nil
}

// measureFailoverDowntime takes a node away after the delay, while a producer is running, and returns the
// producer's longest pause. It brings the node back afterwards.
func (c *cluster) measureFailoverDowntime(ctx context.Context, o failoverScenario, delay time.Duration) (time.Duration, error) {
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
	const backoff = 20 * time.Millisecond
	opts := []kgo.Opt{
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.MetadataMinAge(backoff), kgo.RetryBackoffFn(func(int) time.Duration { return backoff }),
	}
	if o.resume != nil { // Only its own timeouts tell the client that a node is silent.
		opts = append(opts, kgo.ProduceRequestTimeout(100*time.Millisecond), kgo.RequestTimeoutOverhead(100*time.Millisecond),
			kgo.DialTimeout(100*time.Millisecond))
	}
	cl, err := t.newClient(opts...)
	if err != nil {
		return 0, err
	}
	defer cl.CloseAllowingRebalance()
	var partition int32
	if err := retryUntilSuccess(ctx, 2*time.Millisecond, func() (err error) {
		partition, err = findPartitionByLeader(ctx, cl, topic, node)
		return err
	}); err != nil {
		return 0, contextCauseOr(ctx, err)
	}
	outage := func() error {
		if retry.Sleep(ctx, delay) != nil {
			return context.Cause(ctx)
		}
		return o.end(c.nodes[node])
	}
	longest, err := maxProduceLatencyDuring(ctx, outage, func(ctx context.Context) error {
		return cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Partition: partition, Value: []byte("one")}).FirstErr()
	})
	if err != nil {
		return 0, err
	}
	if o.resume == nil {
		return longest, c.startNodeAndAwaitISR(ctx, node)
	}
	if err := o.resume(c.nodes[node]); err != nil {
		return 0, err
	}
	return longest, c.awaitReplicasInSync(ctx, (node+1)%clusterSize)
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
		for left := margin; left > 0 && retry.Sleep(ctx, time.Millisecond) == nil; {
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

// retryUntilSuccess calls ask until it succeeds. If ctx ends, it returns the last error of ask.
func retryUntilSuccess(ctx context.Context, pause time.Duration, ask func() error) error {
	return retry.Policy{Pause: retry.Every(pause), IsFinal: func(error) bool { return false }}.Do(ctx, ask)
}
