package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ConsumeConfig configures the consumer benchmark, MeasureConsume.
type ConsumeConfig struct {
	// Consumers is the number of clients. Each reads the whole topic.
	Consumers int
	// CPU makes the benchmark read the topic repeatedly until the broker has used this much CPU time.
	// If CPU is 0, each client reads the topic once.
	CPU time.Duration
	// Fill configures the producers that fill the topic before the measurement starts. It is used only
	// if TargetBroker.Topic does not name an existing topic.
	Fill ProduceConfig
}

// MeasureConsume reads a topic from its start to its current end. A topic that was just written is
// read from the page cache, not from disk.
func MeasureConsume(ctx context.Context, t TargetBroker, load ConsumeConfig) (Result, error) {
	topic, remove, err := t.ensureTopic(ctx)
	if err != nil {
		return Result{}, err
	}
	defer remove()
	if t.Topic == "" {
		fill := t
		fill.PID = 0
		if _, err := produceToTopic(ctx, fill, load.Fill, topic); err != nil {
			return Result{}, fmt.Errorf("filling the topic: %w", err)
		}
	}
	ends, starts, err := t.listEndAndStartOffsets(ctx, topic)
	if err != nil {
		return Result{}, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	passes := runStopCondition{count: int64(max(load.Consumers, 1)), cpu: load.CPU}
	if load.CPU > 0 {
		passes.count = 0
	}
	todo, err := newRecordBudget(ctx, t.PID, passes)
	if err != nil {
		return Result{}, err
	}
	return runWorkers(ctx, t.PID, max(load.Consumers, 1), func(ctx context.Context, _ int, sum *workerResult) error {
		for todo.reserveRecords(1) == 1 {
			if err := t.consumeToEnd(ctx, topic, starts, ends, sum); err != nil {
				return err
			}
		}
		return nil
	})
}

// listEndAndStartOffsets returns the end offset and the start offset of each non-empty partition.
func (t TargetBroker) listEndAndStartOffsets(ctx context.Context, topic string) (ends map[int32]int64, starts map[int32]kgo.Offset, err error) {
	cl, err := t.newClient()
	if err != nil {
		return nil, nil, err
	}
	adm := kadm.NewClient(cl)
	defer adm.Close()
	first, err := adm.ListStartOffsets(ctx, topic)
	if err := cmp.Or(err, first.Error()); err != nil {
		return nil, nil, fmt.Errorf("the offsets of %s: %w", topic, err)
	}
	last, err := adm.ListEndOffsets(ctx, topic)
	if err := cmp.Or(err, last.Error()); err != nil {
		return nil, nil, fmt.Errorf("the offsets of %s: %w", topic, err)
	}
	ends, starts = map[int32]int64{}, map[int32]kgo.Offset{}
	last.Each(func(end kadm.ListedOffset) {
		start, _ := first.Lookup(topic, end.Partition)
		if start.Offset < end.Offset {
			ends[end.Partition] = end.Offset
			starts[end.Partition] = kgo.NewOffset().At(start.Offset)
		}
	})
	if len(ends) == 0 {
		return nil, nil, fmt.Errorf("the topic %s is empty: produce to it first", topic)
	}
	return ends, starts, nil
}

// consumeToEnd consumes until every partition has reached its end.
func (t TargetBroker) consumeToEnd(ctx context.Context, topic string, starts map[int32]kgo.Offset, ends map[int32]int64, sum *workerResult) error {
	fetches := &fetchLatencyHook{}
	cl, err := t.newClient(
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: starts}),
		// Receive transaction markers too. Otherwise the consumer would never see the end of a partition
		// whose last record is a marker.
		kgo.KeepControlRecords(),
		kgo.WithHooks(fetches),
	)
	if err != nil {
		return err
	}
	defer func() {
		cl.CloseAllowingRebalance()
		fetches.mu.Lock()
		defer fetches.mu.Unlock()
		sum.latency.Merge(&fetches.mu.histogram)
	}()
	for left := len(ends); left > 0; {
		polled := cl.PollFetches(ctx)
		if err := polled.Err0(); err != nil {
			return err
		}
		var failed error
		polled.EachError(func(_ string, p int32, err error) {
			failed = errors.Join(failed, fmt.Errorf("partition %d of %s: %w", p, topic, err))
		})
		if failed != nil {
			return failed
		}
		polled.EachPartition(func(p kgo.FetchTopicPartition) {
			for _, rec := range p.Records {
				sum.records++
				sum.bytes += int64(len(rec.Key) + len(rec.Value))
				if rec.Offset == ends[p.Partition]-1 {
					left--
				}
			}
		})
	}
	return nil
}

// fetchLatencyHook is a franz-go client hook that measures the latency of each Fetch request.
type fetchLatencyHook struct {
	mu struct {
		sync.Mutex

		histogram Histogram
	}
}

// OnBrokerE2E is called by the client after each response.
func (f *fetchLatencyHook) OnBrokerE2E(_ kgo.BrokerMetadata, key int16, e2e kgo.BrokerE2E) {
	if key != kmsg.Fetch.Int16() || e2e.Err() != nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.histogram.Add(e2e.DurationE2E())
}

var _ kgo.HookBrokerE2E = (*fetchLatencyHook)(nil)
