package bench

import (
	"context"
	"fmt"
	"time"
)

// measurementFunc runs a load once and returns the measured value.
type measurementFunc = func() (float64, error)

// measureMedianPerCluster runs load several times on each cluster and returns one median per cluster.
// It also runs each function in further several times. The medians of those functions come last in
// the result.
func (b *clusterBench) measureMedianPerCluster(ctx context.Context, load func(context.Context, *cluster) (float64, error), further ...measurementFunc) ([]float64, error) {
	trials := make([]measurementFunc, 0, len(b.clusters)+len(further))
	for _, c := range b.clusters {
		trials = append(trials, func() (float64, error) { return load(ctx, c) })
	}
	trials = append(trials, further...)
	runs, err := runTrialsInterleaved(trials)
	var medians []float64
	for _, values := range runs {
		medians = append(medians, medianOf(values))
	}
	return medians, err
}

// measureLatencyAndCPU measures the latency, and the CPU time with large batches.
func (b *clusterBench) measureLatencyAndCPU(ctx context.Context) ([]kafkaComparisonRow, error) {
	p99, err := b.measureMedianPerCluster(ctx, b.measureP99Latency)
	if err != nil {
		return nil, err
	}
	probe, err := newMinimalServerProcess(b.dir)
	if err != nil {
		return nil, err
	}
	if _, err := probe.start(ctx); err != nil {
		return nil, err
	}
	defer func() { _ = probe.stop() }()
	cpu, err := b.measureMedianPerCluster(ctx, b.measureCPUSecondsPerGiB, func() (float64, error) { return b.measureCPUPerGiBLowerBound(ctx, probe) })
	if err != nil {
		return nil, err
	}
	cpu, floor := cpu[:len(b.clusters)], cpu[len(b.clusters)]
	return []kafkaComparisonRow{
		{"CPU of all nodes", "%.2f s/GiB", cpu, []performanceGoal{
			{text: fmt.Sprintf("≤ 1.3 × the floor of %.2f s/GiB (is %.2f ×)", floor, cpu[0]/floor), limit: 1.3 * floor},
			{text: "≤ 0.4 of Apache's", limit: 0.4, ofApache: true},
		}},
		{"p99 from producer to consumer at 1,000 records/s", "%.2f ms", p99, []performanceGoal{{text: "≤ Apache's", limit: 1, ofApache: true}}},
	}, nil
}

// measureP99Latency returns the 99th percentile of the latency, in milliseconds.
func (b *clusterBench) measureP99Latency(ctx context.Context, c *cluster) (float64, error) {
	r, err := MeasureEndToEndLatency(ctx, c.asTargetBroker(1), EndToEndLatencyConfig{
		RecordBytes: 1024, RatePerSecond: 1000, Acks: -1, Duration: time.Duration(b.scale * float64(2*time.Second)),
	})
	return r.Latency.P99.Seconds() * 1000, err
}

// measureCPUSecondsPerGiB produces records to the cluster. It returns the CPU seconds that all nodes
// together use per GiB of records.
func (b *clusterBench) measureCPUSecondsPerGiB(ctx context.Context, c *cluster) (float64, error) {
	t := c.asTargetBroker(clusterSize)
	topic, remove, err := t.ensureTopic(ctx)
	if err != nil {
		return 0, err
	}
	defer remove()
	if err := warmPageCache(b.dir, clusterSize*b.largeBatchProduceConfig().Count<<10); err != nil {
		return 0, err
	}
	var r Result
	cpu, err := c.measureCPUTime(func() (err error) {
		r, err = produceToTopic(ctx, t, b.largeBatchProduceConfig(), topic)
		return err
	})
	r.Broker = &ResourceUsage{CPU: cpu}
	return r.CPUPerGiB(), err
}

// measureCPUPerGiBLowerBound returns a lower bound for the CPU seconds that a cluster needs per GiB of
// records. It counts only the unavoidable work: each replica receives, checks and writes the records,
// and the leader sends them to each follower. It measures these costs on probe, a process that runs
// MinimalServer.
func (b *clusterBench) measureCPUPerGiBLowerBound(ctx context.Context, probe *brokerProcess) (float64, error) {
	t := probe.asTargetBroker()
	t.Partitions = clusterSize
	topic, remove, err := t.ensureTopic(ctx)
	if err != nil {
		return 0, err
	}
	defer remove()
	t.Topic = topic
	if err := warmPageCache(b.dir, b.largeBatchProduceConfig().Count<<10); err != nil {
		return 0, err
	}
	written, err := MeasureProduce(ctx, t, b.largeBatchProduceConfig())
	if err != nil {
		return 0, err
	}
	sent, err := MeasureConsume(ctx, t, ConsumeConfig{})
	return clusterSize*written.CPUPerGiB() + (clusterSize-1)*sent.CPUPerGiB(), err
}
