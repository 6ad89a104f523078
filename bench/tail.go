package bench

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/retry"
)

// The load of the tail's benchmark. Its segments are small, so that they roll and expire during a short run.
const (
	tailPartitions   = 6
	tailRecordBytes  = 1 << 10
	tailSegmentBytes = 64 << 20
	tailLinger       = time.Millisecond
)

// tailBench measures the slowest records under a steady load, beside a plain program that only writes them.
type tailBench struct {
	kafkaComparisonOptions
	rates []int
}

func newTailBenchCommand() *cobra.Command {
	var b tailBench
	cmd := b.newCommand("tail", "the slowest records from producer to consumer on three nodes under load", b.run)
	cmd.Flags().IntSliceVar(&b.rates, "rates", []int{10, 50}, "the loads, in MiB a second")
	return cmd
}

// steadyLoad plans a moment for each record. A latency counts from that moment, so a stall also counts for the records
// that could not even be sent meanwhile.
type steadyLoad struct {
	step, warmUp time.Duration
	records      int
}

func (b *tailBench) planLoad(mibPerSecond int) steadyLoad {
	l := steadyLoad{step: time.Second / time.Duration(mibPerSecond<<20/tailRecordBytes), warmUp: time.Duration(b.scale * float64(15*time.Second))}
	l.records = int(3 * l.warmUp / l.step)
	return l
}

func (l steadyLoad) due(record int) time.Duration { return time.Duration(record) * l.step }

func (b *tailBench) run(ctx context.Context, out io.Writer) error {
	// With its tiny heap, this client would collect its garbage 30 times a second, and measure its own pauses.
	ballast := make([]byte, 64<<20)
	defer runtime.KeepAlive(ballast)
	for _, rate := range b.rates {
		if rate <= 0 {
			return fmt.Errorf("--rates %v: use positive numbers", b.rates)
		}
		load := b.planLoad(rate)
		floor, err := measurePlainWrites(ctx, b.dir, load)
		if err != nil {
			return fmt.Errorf("the plain program: %w", err)
		}
		var results []tailResult
		err = b.startBrokers(ctx, func(ctx context.Context, name string, command nodeCommandBuilder) error {
			r, err := b.measureCluster(ctx, name, command, load)
			results = append(results, r)
			return err
		})
		if err != nil {
			return err
		}
		if err := b.writeReportSection(out, fmt.Sprintf("%d MiB/s", rate), tailRows(results, floor)); err != nil {
			return err
		}
	}
	return nil
}

type tailResult struct {
	LatencyPercentiles
	cores     float64 // Of all nodes together.
	anonBytes int64   // Of one node, at the end.
}

func tailRows(results []tailResult, floor LatencyPercentiles) []kafkaComparisonRow {
	ms := func(d time.Duration) float64 { return d.Seconds() * 1000 }
	row := func(name, format string, value func(tailResult) float64, goals ...performanceGoal) kafkaComparisonRow {
		r := kafkaComparisonRow{name: name, format: format, goals: goals}
		for _, result := range results {
			r.values = append(r.values, value(result))
		}
		return r
	}
	goal := func(medians float64, plain time.Duration) performanceGoal {
		return performanceGoal{
			text:  fmt.Sprintf("≤ %g × the median, or 1.5 × the floor of %.1f ms", medians, ms(plain)),
			limit: max(medians*ms(results[0].P50), 1.5*ms(plain)),
		}
	}
	return []kafkaComparisonRow{
		row("median", "%.1f ms", func(r tailResult) float64 { return ms(r.P50) }),
		row("p99", "%.1f ms", func(r tailResult) float64 { return ms(r.P99) }, goal(4, floor.P99)),
		row("p99.9", "%.1f ms", func(r tailResult) float64 { return ms(r.P999) }, goal(10, floor.P999)),
		row("the slowest record", "%.0f ms", func(r tailResult) float64 { return ms(r.Max) }),
		row("CPU of all nodes", "%.2f cores", func(r tailResult) float64 { return r.cores }),
		row("anonymous memory of a node", "%.0f MiB", func(r tailResult) float64 { return float64(r.anonBytes) / (1 << 20) }),
	}
}

// measureCluster uses a new cluster and removes it, so that its unwritten pages cannot delay the next measurement.
func (b *tailBench) measureCluster(ctx context.Context, name string, command nodeCommandBuilder, load steadyLoad) (r tailResult, err error) {
	ctx, cancel := context.WithTimeout(ctx, partLimit+load.due(load.records))
	defer cancel()
	dir, err := os.MkdirTemp(b.dir, "cluster")
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	c := cluster{name: name, settings: "log.retention.check.interval.ms=5000\n"}
	defer c.kill()
	if err := c.start(ctx, dir, command); err != nil {
		return r, err
	}
	t := c.asTargetBroker(tailPartitions)
	t.TopicConfigs = map[string]string{"segment.bytes": strconv.Itoa(tailSegmentBytes), "retention.bytes": strconv.Itoa(tailSegmentBytes)}
	if t.Topic, _, err = t.ensureTopic(ctx); err != nil {
		return r, err
	}
	began := time.Now()
	cpu, err := c.measureCPUTime(func() (err error) {
		r.LatencyPercentiles, err = load.produceAndConsume(ctx, t)
		return err
	})
	if err != nil {
		return r, err
	}
	memory, err := readProcessMemory(c.nodes[0].pid())
	r.cores, r.anonBytes = cpu.Seconds()/time.Since(began).Seconds(), memory.anonBytes
	return r, err
}

// produceAndConsume returns the time from the planned moment of a record until a consumer has it.
func (l steadyLoad) produceAndConsume(ctx context.Context, t TargetBroker) (LatencyPercentiles, error) {
	producer, err := t.newClient(kgo.DefaultProduceTopic(t.Topic), kgo.ProducerLinger(tailLinger), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		return LatencyPercentiles{}, err
	}
	defer producer.CloseAllowingRebalance()
	consumer, err := t.newClient(kgo.ConsumeTopics(t.Topic))
	if err != nil {
		return LatencyPercentiles{}, err
	}
	defer consumer.CloseAllowingRebalance()
	began := time.Now()
	r, err := runWorkers(ctx, 0, 2, func(ctx context.Context, worker int, sum *workerResult) error {
		if worker == 0 {
			return l.produce(ctx, producer, began)
		}
		for int(sum.records) < l.records {
			polled := consumer.PollFetches(ctx)
			now := time.Since(began)
			if err := polled.Err(); err != nil {
				return err
			}
			polled.EachRecord(func(rec *kgo.Record) {
				sum.records++
				if due := time.Duration(binary.BigEndian.Uint64(rec.Value)); due >= l.warmUp {
					sum.latency.Add(now - due)
				}
			})
		}
		return nil
	})
	return r.Latency, err
}

func (l steadyLoad) produce(ctx context.Context, cl *kgo.Client, began time.Time) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	check := func(_ *kgo.Record, err error) {
		if err != nil {
			cancel(fmt.Errorf("a record was not accepted: %w", err))
		}
	}
	for i := range l.records {
		if ahead := l.due(i) - time.Since(began); ahead > 0 && retry.Sleep(ctx, ahead) != nil {
			break
		}
		value := make([]byte, tailRecordBytes)
		binary.BigEndian.PutUint64(value, uint64(l.due(i)))
		cl.Produce(ctx, &kgo.Record{Value: value}, check)
	}
	return errors.Join(cl.Flush(ctx), context.Cause(ctx))
}
