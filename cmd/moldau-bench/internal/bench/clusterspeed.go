package bench

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

// clusterLoad runs once on a topic of a cluster.
type clusterLoad func(context.Context, *cluster, TargetBroker) (Result, error)

// busyTopics has one topic for each cluster of the benchmark, and measures loads on all their partitions.
type busyTopics struct {
	*clusterBench

	partitions int
	targets    []TargetBroker
}

// measureSpeed measures Moldau with its syncs against Apache Kafka without any, for each number of busy partitions.
func (b *clusterBench) measureSpeed(ctx context.Context) (rows []kafkaComparisonRow, err error) {
	diskRate, err := measureDiskRate(b.dir, int64(b.scale*2*gib))
	if err != nil {
		return nil, err
	}
	for _, partitions := range b.busy {
		more, err := b.measureBusyPartitions(ctx, partitions, diskRate)
		if err != nil {
			return rows, fmt.Errorf("%d partitions: %w", partitions, err)
		}
		for _, row := range more {
			row.name = fmt.Sprintf("%d partitions: %s", partitions, row.name)
			rows = append(rows, row)
		}
	}
	return rows, nil
}

func (b *clusterBench) measureBusyPartitions(ctx context.Context, partitions int, diskRate float64) ([]kafkaComparisonRow, error) {
	topics := busyTopics{clusterBench: b, partitions: partitions}
	for _, c := range b.clusters {
		fmt.Fprintf(b.progress, "%s: creating %d partitions\n", c.name, partitions)
		t := c.asTargetBroker(partitions)
		topic, remove, err := t.ensureTopic(ctx)
		if err != nil {
			return nil, err
		}
		defer remove()
		fill := func() error { return topicsFixture{[]string{topic}, []int{partitions}}.produceToEachPartition(ctx, t) }
		if err := retryUntilSuccess(ctx, time.Second, fill); err != nil { // A node may not know all partitions yet.
			return nil, err
		}
		if err := c.awaitReplicasInSync(ctx, 0); err != nil {
			return nil, err
		}
		t.Topic, t.Partitions = topic, 1 // A run need not create the partitions' files again.
		topics.targets = append(topics.targets, t)
	}
	batches, err := topics.measureBatches(ctx, diskRate)
	if err != nil {
		return nil, err
	}
	latencies, err := topics.measureLatencies(ctx)
	if err != nil {
		return nil, err
	}
	waiting, err := topics.measureWaitingClients(ctx)
	return append(append(batches, latencies...), waiting...), err
}

// trialsOf returns a function for each cluster that runs the load once. No run pays for the dirty pages of an earlier one.
// expectedBytes is about the most that a run writes to each node at scale 1.
func (t busyTopics) trialsOf(ctx context.Context, expectedBytes int, load clusterLoad) (trials []func() (Result, error)) {
	for i, c := range t.clusters {
		trials = append(trials, func() (Result, error) {
			if err := exec.CommandContext(ctx, "sync", "-f", t.dir).Run(); err != nil {
				return Result{}, fmt.Errorf("sync: %w", err)
			}
			if err := warmPageCache(t.dir, int64(t.scale*clusterSize*float64(expectedBytes))); err != nil {
				return Result{}, err
			}
			began := time.Now()
			defer func() { fmt.Fprintf(t.progress, "%s: a run took %s\n", c.name, formatDuration(time.Since(began))) }()
			return load(ctx, c, t.targets[i])
		})
	}
	return trials
}

// producing returns a load whose result has the CPU time of all nodes.
func (t busyTopics) producing(config ProduceConfig) clusterLoad {
	config.RecordBytes, config.Acks, config.Duration = 1024, -1, time.Duration(t.scale*float64(2*time.Second))
	return func(ctx context.Context, c *cluster, target TargetBroker) (r Result, err error) {
		cpu, err := c.measureCPUTime(func() (err error) {
			r, err = MeasureProduce(ctx, target, config)
			return err
		})
		r.Broker = &ResourceUsage{CPU: cpu}
		return r, err
	}
}

// measureBatches measures the CPU time for three sizes of batches, and the rate for the largest.
func (t busyTopics) measureBatches(ctx context.Context, diskRate float64) (rows []kafkaComparisonRow, err error) {
	var runs [][]Result
	for _, kib := range []int{1, 16, 256} {
		const batchesInFlight = 8
		load := t.producing(ProduceConfig{BatchRecords: kib, BufferBytes: min(batchesInFlight*t.partitions*kib<<10, 32<<20)})
		if runs, err = runTrialsInterleaved(t.trialsOf(ctx, min(kib<<25, 512<<20), load)); err != nil {
			return nil, err
		}
		rows = append(rows, kafkaComparisonRow{
			fmt.Sprintf("CPU of all nodes, batches of %d KiB", kib), "%.1f s/GiB", mediansOf(runs, Result.CPUPerGiB),
			[]performanceGoal{{text: "≤ 0.4 ×", limit: 0.4, ofApache: true}},
		})
	}
	rates, share := mediansOf(runs, mebibytesPerSecond), diskRate/clusterSize/(1<<20)
	goal := performanceGoal{text: fmt.Sprintf("≥ 0.8 of the disk's %.0f MiB/s for each node, or 2 ×", share), limit: 0.8 * share, isMinimum: true}
	if len(rates) > 1 {
		goal.limit = min(goal.limit, 2*rates[1])
	}
	return append(rows, kafkaComparisonRow{"highest rate", "%.0f MiB/s", rates, []performanceGoal{goal}}), nil
}

// measureLatencies measures one long run at each rate, because the median of short ones would hide the tail.
func (t busyTopics) measureLatencies(ctx context.Context) (rows []kafkaComparisonRow, _ error) {
	for i, mib := range []int{10, 1, 10, 50} { // The first run warms the JVM.
		config := EndToEndLatencyConfig{RecordBytes: 1024, RatePerSecond: mib << 10, Acks: -1, Duration: time.Duration(t.scale * float64(10*time.Second))}
		var p50, p99 []float64
		for _, try := range t.trialsOf(ctx, 12*mib<<20, func(ctx context.Context, _ *cluster, target TargetBroker) (Result, error) {
			return MeasureEndToEndLatency(ctx, target, config)
		}) {
			r, err := try()
			if err != nil {
				return nil, err
			}
			p50, p99 = append(p50, r.Latency.P50.Seconds()*1000), append(p99, r.Latency.P99.Seconds()*1000)
		}
		if i > 0 {
			rows = append(rows, kafkaComparisonRow{fmt.Sprintf("p99 from end to end at %d MiB/s", mib), "%.1f ms", p99, []performanceGoal{
				{text: "≤ 0.25 ×", limit: 0.25, ofApache: true}, {text: fmt.Sprintf("≤ 5 medians of %.1f ms", p50[0]), limit: 5 * p50[0]},
			}})
		}
	}
	return rows, nil
}

// measureWaitingClients measures the rate of many clients that each wait for one record. It leaves the topics with flush.messages=1.
func (t busyTopics) measureWaitingClients(ctx context.Context) (rows []kafkaComparisonRow, _ error) {
	const clients = 64
	for _, variant := range []struct {
		name   string
		factor float64
	}{{"64 waiting clients", 1}, {"the same with `flush.messages=1`", 10}} {
		runs, err := runTrialsInterleaved(t.trialsOf(ctx, 32<<20, t.producing(ProduceConfig{Connections: clients, OneByOne: true, BatchRecords: 1})))
		if err != nil {
			return nil, err
		}
		rows = append(rows, kafkaComparisonRow{
			variant.name, "%.0f records/s", mediansOf(runs, Result.RecordsPerSecond),
			[]performanceGoal{{text: fmt.Sprintf("≥ %g ×", variant.factor), limit: variant.factor, ofApache: true, isMinimum: true}},
		})
		for _, target := range t.targets {
			if err := target.flushEachMessage(ctx); err != nil {
				return nil, err
			}
		}
	}
	return rows, nil
}

func (t TargetBroker) flushEachMessage(ctx context.Context) error {
	cl, err := t.newClient()
	if err != nil {
		return err
	}
	defer cl.CloseAllowingRebalance()
	responses, err := kadm.NewClient(cl).AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "flush.messages", Value: new("1")}}, t.Topic)
	for _, r := range responses {
		err = errors.Join(err, r.Err)
	}
	return err
}
