package bench

import (
	"context"
	"fmt"
	"time"
)

// measurementFunc runs a load once and returns the measured value.
type measurementFunc = func() (float64, error)

// measureMedianPerCluster runs a benchmark several times on each cluster and returns the median result of
// each cluster. It repeats any extra measurement functions in the same way, and appends their
// medians.
func (b *clusterBench) measureMedianPerCluster(ctx context.Context, load func(context.Context, *cluster) (float64, error), further ...measurementFunc) ([]float64, error) {
	trials := make([]measurementFunc, 0, len(b.clusters)+len(further))
	for _, c := range b.clusters {
		trials = append(trials, func() (float64, error) { return load(ctx, c) })
	}
	trials = append(trials, further...)
	runs, err := runTrialsInterleaved(trials)
	if err != nil {
		return nil, err
	}
	out := make([]float64, len(trials))
	for i := range runs {
		out[i] = medianOf(runs[i])
	}
	return out, nil
}

// measurePerformance measures throughput, latency and CPU time. The load with the most requests comes
// first, because it warms the JVM for the others.
func (b *clusterBench) measurePerformance(ctx context.Context) ([]kafkaComparisonRow, error) {
	throughput, err := b.measureMedianPerCluster(ctx, b.measureSingleConnThroughput)
	if err != nil {
		return nil, err
	}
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
	cpu, err := b.measureMedianPerCluster(ctx, b.measureCPUSecondsPerGiB, func() (float64, error) { return b.measureMinimumCPUPerGiB(ctx, probe) })
	if err != nil {
		return nil, err
	}
	cpu, floor := cpu[:len(b.clusters)], cpu[len(b.clusters)]
	return []kafkaComparisonRow{
		{"CPU of all nodes", "%.2f s/GiB", cpu, []performanceGoal{
			{text: fmt.Sprintf("≤ 1.4 × the floor of %.2f s/GiB (is %.2f ×)", floor, cpu[0]/floor), limit: 1.4 * floor},
			{text: "≤ half of Apache's", limit: 0.5, ofApache: true},
		}},
		{"one connection, one partition, batches of 16 KiB", "%.0f MiB/s", throughput, nil},
		{"p99 from producer to consumer at 1,000 records/s", "%.2f ms", p99, []performanceGoal{{text: "≤ Apache's", limit: 1, ofApache: true}}},
	}, nil
}

// measureSingleConnThroughput returns the MiB per second of a producer with the Java client's batch size.
func (b *clusterBench) measureSingleConnThroughput(ctx context.Context, c *cluster) (float64, error) {
	r, err := MeasureProduce(ctx, c.asTargetBroker(1), ProduceConfig{RecordBytes: 1024, Acks: -1, BatchBytes: 16 << 10, Count: int64(b.scale * (128 << 10))})
	return r.BytesPerSecond() / (1 << 20), err
}

// measureP99Latency returns the 99th percentile of the latency, in milliseconds.
func (b *clusterBench) measureP99Latency(ctx context.Context, c *cluster) (float64, error) {
	r, err := MeasureEndToEndLatency(ctx, c.asTargetBroker(1), EndToEndLatencyConfig{
		RecordBytes: 1024, RatePerSecond: 1000, Acks: -1, Duration: time.Duration(b.scale * float64(2*time.Second)),
	})
	return r.Latency.P99.Seconds() * 1000, err
}

// measureCPUSecondsPerGiB returns the CPU seconds of all nodes per GiB.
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

// measureMinimumCPUPerGiB returns the minimum CPU seconds per GiB that any cluster needs. It counts only
// the unavoidable work: each replica receives, checks and writes the records, and the leader sends
// them to each follower.
func (b *clusterBench) measureMinimumCPUPerGiB(ctx context.Context, probe *brokerProcess) (float64, error) {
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
