package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration/history"
)

const (
	compactedTopic = "compacted"

	// draftLifetime is the number of keys that are written between the draft of a key and its last record. So the two
	// often lie in different segments, and have been written by different leaders.
	draftLifetime = 30
)

// CompactedLoad writes a compacted topic with an idempotent producer. Each key gets a draft, which compaction may
// remove, and later a last record, which must stay. One in five of those is a tombstone.
type CompactedLoad struct {
	// History has the last record of each key, for CheckLiveness.
	History history.History

	cluster  *Cluster
	replaced atomic.Int64 // The keys below this number have their last record.
	stop     func()
}

// StartCompactedLoad creates the topic, and writes a key at each interval. The brokers need a short log.cleaner.backoff.ms.
func (c *Cluster) StartCompactedLoad(t *testing.T, load *Workload) *CompactedLoad {
	t.Helper()
	_, err := c.Admin.CreateTopic(t.Context(), historyPartitions, 3, map[string]*string{
		"cleanup.policy": new("compact"), "segment.ms": new("2000"), "min.cleanable.dirty.ratio": new("0"),
	}, compactedTopic)
	if err != nil {
		t.Fatal(err)
	}
	client, err := kgo.NewClient(load.ClientOptions(kgo.RecordDeliveryTimeout(HealIn), kgo.UnknownTopicRetries(-1))...)
	if err != nil {
		t.Fatal(err)
	}
	l := &CompactedLoad{cluster: c}
	ctx, cancel := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	writer.Go(func() {
		if err := l.write(ctx, client, load.interval); ctx.Err() == nil {
			t.Errorf("the producer of the compacted topic has failed: %v", err)
		}
	})
	l.stop = sync.OnceFunc(func() {
		cancel()
		client.Close() // Only Close ends a batch in flight.
		writer.Wait()
	})
	t.Cleanup(l.stop)
	return l
}

// write writes until it fails or ctx ends.
func (l *CompactedLoad) write(ctx context.Context, client *kgo.Client, interval time.Duration) error {
	record := func(key int64, value []byte) *kgo.Record {
		return &kgo.Record{Topic: compactedTopic, Partition: int32(key % historyPartitions), Key: fmt.Append(nil, key), Value: value}
	}
	for key := int64(-draftLifetime); ; key++ {
		if err := client.ProduceSync(ctx, record(key+draftLifetime, fmt.Append(nil, "draft-", key+draftLifetime))).FirstErr(); err != nil {
			return err
		}
		if key < 0 {
			continue
		}
		last := record(key, nil)
		if key%5 != 0 {
			last.Value = fmt.Append(nil, "last-", key)
		}
		results := client.ProduceSync(ctx, last)
		if err := results.FirstErr(); err != nil {
			return err
		}
		l.History.AddOperation(history.ClientOperation{Outcome: history.Committed, Sends: producedToHistory(results)})
		l.replaced.Store(key + 1)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(interval):
		}
	}
}

// AwaitCompaction waits until the leaders have removed all drafts that are replaced now, and at least one in each partition.
func (l *CompactedLoad) AwaitCompaction(t *testing.T) {
	t.Helper()
	replaced := max(l.replaced.Load(), historyPartitions)
	Retry(t, "compaction", func(ctx context.Context) error {
		if l.replaced.Load() < replaced {
			return errors.New("the producer has not replaced a draft in each partition yet")
		}
		for _, p := range l.cluster.Partitions(t) {
			if p.Topic != compactedTopic {
				continue
			}
			served, err := l.cluster.readFromLeader(ctx, p, 0)
			if err != nil {
				return err
			}
			for _, r := range served {
				var key int64
				if _, err := fmt.Sscanf(r.Value, "draft-%d", &key); err == nil && key < replaced {
					return fmt.Errorf("%s is still at offset %d of %s", r.Value, r.Offset, r.Partition)
				}
			}
		}
		return nil
	})
}

// Close stops the producer. It also deletes the topic, because CheckReplicas expects equal bytes, and each replica compacts on its own.
func (l *CompactedLoad) Close(t *testing.T) {
	t.Helper()
	l.stop()
	if _, err := l.cluster.Admin.DeleteTopic(t.Context(), compactedTopic); err != nil {
		t.Fatal(err)
	}
}
