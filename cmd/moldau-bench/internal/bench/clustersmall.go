package bench

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
)

// measureSmallBatches measures loads with batches of 16 KiB, the default of Java's producer. Their cost
// depends on the number of requests more than on the bytes.
func (b *clusterBench) measureSmallBatches(ctx context.Context) ([]kafkaComparisonRow, error) {
	rate, err := b.measureMedianPerCluster(ctx, b.measureSingleProducerThroughput)
	if err != nil {
		return nil, err
	}
	rows := []kafkaComparisonRow{{"one connection, one partition", "%.0f MiB/s", rate, nil}}
	if b.apache == "" {
		return rows, nil
	}
	cpu, err := b.measureMedianPerCluster(ctx, b.measureCPUUnderJavaProducer)
	if err != nil {
		return nil, err
	}
	rows = append(rows, kafkaComparisonRow{"CPU of all nodes under `kafka-producer-perf-test`, 6 partitions", "%.1f s/GiB", cpu, nil})
	return rows, nil
}

// measureMedianPerCluster runs a load several times on each cluster, and returns one median for each.
func (b *clusterBench) measureMedianPerCluster(ctx context.Context, load func(context.Context, *cluster) (float64, error)) ([]float64, error) {
	var trials []func() (float64, error)
	for _, c := range b.clusters {
		trials = append(trials, func() (float64, error) { return load(ctx, c) })
	}
	runs, err := runTrialsInterleaved(trials)
	return mediansOf(runs, func(value float64) float64 { return value }), err
}

// measureSingleProducerThroughput returns the throughput of one producer in MiB per second.
func (b *clusterBench) measureSingleProducerThroughput(ctx context.Context, c *cluster) (float64, error) {
	count := int64(b.scale * (128 << 10))
	if err := warmPageCache(b.dir, clusterSize*count<<10); err != nil {
		return 0, err
	}
	r, err := MeasureProduce(ctx, c.asTargetBroker(1), ProduceConfig{RecordBytes: 1024, Acks: -1, BatchBytes: 16 << 10, Count: count})
	return mebibytesPerSecond(r), err
}

// measureCPUUnderJavaProducer returns the CPU seconds that all nodes together use per GiB that Kafka's own
// benchmark writes with its default settings.
func (b *clusterBench) measureCPUUnderJavaProducer(ctx context.Context, c *cluster) (float64, error) {
	t := c.asTargetBroker(6)
	topic, remove, err := t.ensureTopic(ctx)
	if err != nil {
		return 0, err
	}
	defer remove()
	count := int64(b.scale * (256 << 10))
	if err := warmPageCache(b.dir, clusterSize*count<<10); err != nil {
		return 0, err
	}
	cpu, err := c.measureCPUTime(func() error {
		out, err := exec.CommandContext(ctx, filepath.Join(b.apache, "bin", "kafka-producer-perf-test.sh"), "--bootstrap-server", t.Bootstrap[0],
			"--topic", topic, "--num-records", strconv.FormatInt(count, 10), "--record-size", "1024", "--throughput", "-1").CombinedOutput()
		if err != nil {
			return fmt.Errorf("kafka-producer-perf-test: %w\n%s", err, out)
		}
		return nil
	})
	return cpu.Seconds() / (float64(count<<10) / gib), err
}
