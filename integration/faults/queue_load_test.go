package faults

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/integration"
	"github.com/moldau-broker/moldau/integration/cluster"
	"github.com/moldau-broker/moldau/integration/history"
)

const (
	queueTopic               = "jobs"
	queueGroup               = "workers"
	queuePartitions          = 3
	queueMembersPerPartition = 3
	queueLockDuration        = time.Second
	queueDeliveryLimit       = 10
)

// shareGroupLoad runs the producers and the share group members of TestQueueFaults, and records what they
// see.
type shareGroupLoad struct {
	Cluster                    *cluster.Cluster
	topicID                    [16]byte
	began                      time.Time
	stopProducers, stopMembers func()
	acknowledgements           [queuePartitions]atomic.Int64 // The successful ShareAcknowledge requests of each partition.

	mu struct {
		sync.Mutex
		history history.ShareGroupHistory
	}
}

func startShareGroupLoad(t *testing.T, c *cluster.Cluster) *shareGroupLoad {
	integration.ConfigureShareGroup(t, c.Client, queueGroup, queueLockDuration, queueDeliveryLimit)
	created, err := c.Admin.CreateTopic(t.Context(), queuePartitions, -1, nil, queueTopic)
	if err != nil {
		t.Fatal(err)
	}
	c.AwaitFullISR(t)
	producer, err := kgo.NewClient(append(shareClientOptions(c), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1))...)
	if err != nil {
		t.Fatal(err)
	}
	l := &shareGroupLoad{Cluster: c, topicID: created.ID, began: time.Now()}
	l.mu.history = history.ShareGroupHistory{LockDuration: queueLockDuration, DeliveryLimit: queueDeliveryLimit}
	l.stopProducers = startRepeating(t, queuePartitions, func(_ context.Context, worker int, random *rand.Rand) {
		l.produceBatch(t.Context(), producer, int32(worker), random)
	})
	t.Cleanup(producer.Close) // Close ends a write that is blocked by a broken cluster.
	l.stopMembers = startRepeating(t, queuePartitions*queueMembersPerPartition, l.runSession)
	return l
}

func shareClientOptions(c *cluster.Cluster) []kgo.Opt {
	return []kgo.Opt{
		kgo.SeedBrokers(c.Addrs()...), kgo.AlwaysRetryEOF(), kgo.MetadataMinAge(250 * time.Millisecond), kgo.MetadataMaxAge(2 * time.Second),
		kgo.RequestTimeoutOverhead(2 * *cluster.SessionTimeout), kgo.ProduceRequestTimeout(*cluster.SessionTimeout),
		kgo.RetryBackoffFn(func(int) time.Duration { return 200 * time.Millisecond }),
	}
}

// startRepeating starts worker goroutines that call step repeatedly, with a pause between the calls.
// The returned function stops the workers and waits for them.
func startRepeating(t *testing.T, workers int, step func(ctx context.Context, worker int, random *rand.Rand)) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	for worker := range workers {
		running.Go(func() {
			for random := rand.New(rand.NewPCG(*faultsSeed, uint64(worker))); ctx.Err() == nil; <-time.After(*faultsInterval) {
				step(ctx, worker, random)
			}
		})
	}
	t.Cleanup(running.Wait)
	return func() {
		cancel()
		running.Wait()
	}
}

func toShareHistoryRecord(r *kgo.Record) history.Record {
	return history.Record{Partition: history.Partition(fmt.Sprint(queueTopic, "-", r.Partition)), Offset: r.Offset, Value: string(r.Value)}
}

func (l *shareGroupLoad) produceBatch(ctx context.Context, producer *kgo.Client, partition int32, random *rand.Rand) {
	batch := make([]*kgo.Record, 1+random.IntN(12))
	for i := range batch {
		batch[i] = &kgo.Record{Topic: queueTopic, Partition: partition, Value: fmt.Append(nil, random.Uint64())}
	}
	results := producer.ProduceSync(ctx, batch...)
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, result := range results {
		if result.Err == nil {
			l.mu.history.Produced = append(l.mu.history.Produced, toShareHistoryRecord(result.Record))
		}
	}
}

// AwaitProgress waits until more records of every partition have been acknowledged.
func (l *shareGroupLoad) AwaitProgress(t *testing.T) {
	t.Helper()
	deadline := time.Now().Add(cluster.HealIn)
	for p := range l.acknowledgements {
		before := l.acknowledgements[p].Load()
		integration.WaitUntil(t, time.Until(deadline), fmt.Sprint("acknowledgements in partition ", p), func() bool {
			return l.acknowledgements[p].Load() > before+queueMembersPerPartition
		})
	}
}

// drainAndCheck stops the producers and waits until the share group has no lag. Then it checks the
// recorded deliveries for anomalies.
func (l *shareGroupLoad) drainAndCheck(t *testing.T) {
	l.stopProducers()
	ctx, cancel := context.WithTimeout(t.Context(), cluster.HealIn)
	defer cancel()
	var partitions []kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition
	if err := integration.Poll(cluster.HealIn, integration.Often, integration.Condition("an empty queue", func() bool {
		req := &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: queueGroup}}}
		if resp, err := req.RequestWith(ctx, l.Cluster.Client); err == nil && len(resp.Groups[0].Topics) == 1 {
			partitions = resp.Groups[0].Topics[0].Partitions
		}
		empty := 0
		for _, p := range partitions {
			if p.ErrorCode == 0 && p.Lag == 0 {
				empty++
			}
		}
		return empty == queuePartitions
	})); err != nil {
		t.Errorf("%v: %+v", err, partitions)
	}
	l.stopMembers()
	h, deliveries := &l.mu.history, 0
	for _, session := range h.Sessions {
		deliveries += len(session.Deliveries)
	}
	anomalies := history.FindShareGroupAnomalies(h)
	t.Logf("%d records, %d deliveries in %d sessions, %d anomalies", len(h.Produced), deliveries, len(h.Sessions), len(anomalies))
	for _, anomaly := range anomalies[:min(len(anomalies), 20)] {
		t.Error(anomaly)
	}
}
