package bench

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/retry"
)

// threadsPerCore is the number of threads for each core that do nothing but compete for it.
const threadsPerCore = 10

// overloadResult is what has happened to one cluster under overload.
type overloadResult struct {
	fenced, elections int32
	longest           time.Duration // Of a produce.
}

// measureOverload counts how often the clusters take a running node for lost while the machine is
// overloaded. All clusters run at the same time.
func (b *clusterBench) measureOverload(ctx context.Context) ([]kafkaComparisonRow, error) {
	defer occupyCores()()
	results := make([]overloadResult, len(b.clusters))
	_, err := runWorkers(ctx, 0, len(b.clusters), func(ctx context.Context, i int, _ *workerResult) (err error) {
		if results[i], err = b.clusters[i].watchUnderLoad(ctx, b.overload); err != nil {
			return fmt.Errorf("%s: %w", b.clusters[i].name, err)
		}
		return nil
	})
	figures := []kafkaComparisonRow{
		{
			name:   fmt.Sprintf("brokers fenced in %v with %d busy threads for each core", b.overload, threadsPerCore),
			format: "%.0f", goals: []performanceGoal{{text: "none"}},
		},
		{name: "new epochs of the quorum", format: "%.0f"},
		{name: "a producer's longest pause", format: "%.0f ms"},
	}
	for _, r := range results {
		for i, v := range []float64{float64(r.fenced), float64(r.elections), r.longest.Seconds() * 1000} {
			figures[i].values = append(figures[i].values, v)
		}
	}
	return figures, err
}

// occupyCores keeps threadsPerCore threads runnable for each core, until the result is called.
func occupyCores() (stop func()) {
	threads, before := threadsPerCore*runtime.NumCPU(), runtime.GOMAXPROCS(0)
	runtime.GOMAXPROCS(before + threads)
	var over atomic.Bool
	var all sync.WaitGroup
	for range threads {
		all.Go(func() {
			for !over.Load() { // The loop is the work.
			}
		})
	}
	return func() {
		over.Store(true)
		all.Wait()
		runtime.GOMAXPROCS(before)
	}
}

// watchUnderLoad produces to the cluster for the given time.
func (c *cluster) watchUnderLoad(ctx context.Context, length time.Duration) (r overloadResult, err error) {
	// Each broker has the only replica of one partition of this topic. That partition gets a new leader
	// epoch when the broker is fenced, and another when it returns.
	target := c.asTargetBroker(clusterSize)
	single := target
	single.Replicas = 1
	witness, removeWitness, err := single.ensureTopic(ctx)
	if err != nil {
		return r, err
	}
	defer removeWitness()
	topic, remove, err := target.ensureTopic(ctx)
	if err != nil {
		return r, err
	}
	defer remove()
	cl, err := target.newClient(kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.ProducerLinger(0))
	if err != nil {
		return r, err
	}
	defer cl.CloseAllowingRebalance()
	before, err := c.describeQuorum(ctx)
	if err != nil {
		return r, err
	}
	for end := time.Now().Add(length); time.Now().Before(end) && retry.Sleep(ctx, 10*time.Millisecond) == nil; {
		began := time.Now()
		if err := cl.ProduceSync(ctx, &kgo.Record{Value: make([]byte, 1024)}).FirstErr(); err != nil {
			return r, err
		}
		r.longest = max(r.longest, time.Since(began))
	}
	return r, retryUntilSuccess(ctx, func() error {
		after, err := c.describeQuorum(ctx)
		if err != nil {
			return err
		}
		topics, err := kadm.NewClient(cl).ListTopics(ctx, witness)
		if err != nil {
			return err
		}
		r.fenced, r.elections = 0, after.LeaderEpoch-before.LeaderEpoch
		for _, p := range topics[witness].Partitions {
			r.fenced += (p.LeaderEpoch + 1) / 2
		}
		return topics[witness].Err
	})
}
