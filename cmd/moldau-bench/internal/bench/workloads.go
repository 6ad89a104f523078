package bench

import (
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/moldau-broker/moldau/internal/units"
)

// Names of the brokers in the report.
const (
	nameOurs          = "moldau"
	nameHeader        = "moldau, header check"
	nameOther         = "moldau, other build"
	nameMinimalServer = "floor"
	nameKfake         = "kfake"
	nameApache        = "Apache Kafka"
)

// comparisonMetric selects the metric by which brokers are compared in a workload.
type comparisonMetric int

const (
	cpuPerGiB comparisonMetric = iota
	cpuPerRecord
	latencyP99
)

// workload is one benchmark that the comparison runs on each broker.
type workload struct {
	name string
	by   comparisonMetric
	// want is the performance target for Moldau.
	want workloadPerformanceGoals
	// transactions is the number of records in each transaction, 0 without transactions.
	transactions int64
	// except lists the brokers that skip this workload.
	except []string
	// runs limits the number of runs of a slow workload. 0 means no limit.
	runs int
	// writes is the approximate number of bytes that one run of the workload writes if --scale is 1.
	writes int64
	// takes estimates how long one run lasts on an otherwise idle machine with two cores.
	takes func(s workloadScale) time.Duration
	play  func(ctx context.Context, t TargetBroker, s workloadScale) (Result, error)
}

// workloadPerformanceGoals holds Moldau's performance targets for a workload. A zero field sets no target.
type workloadPerformanceGoals struct {
	cpuToFloor  float64  // At most this multiple of MinimalServer's CPU time.
	rateToFloor float64  // At least this fraction of MinimalServer's throughput.
	below       []string // Less CPU time than these brokers.
	notSlower   []string // At least the rate of these brokers.
	anonBytes   int64
	fileBytes   int64
}

// workloadScale is the value of the --scale flag. It multiplies the amount of work in each benchmark
// run.
type workloadScale float64

// cpuBudgetPerRun returns the CPU time budget of one benchmark run. In most workloads, a run ends when
// the broker has used this much CPU time. Runs are not limited by an amount of data, because a fast
// broker would then use too little CPU time for a reliable measurement: results would vary by 25 %.
func (s workloadScale) cpuBudgetPerRun() time.Duration {
	return max(time.Duration(float64(s)*1200)*time.Millisecond, time.Millisecond)
}

func (s workloadScale) scaledBytes(n int64) int64 { return max(int64(float64(s)*float64(n)), 1<<20) }
func (s workloadScale) scaledCount(n int64) int64 { return max(int64(float64(s)*float64(n)), 100) }

// scaledDuration returns n seconds multiplied by the scale. It returns at least 3 s, because latency
// percentiles need many records.
func (s workloadScale) scaledDuration(n float64) time.Duration {
	return max(time.Duration(float64(s)*n*float64(time.Second)), 3*time.Second)
}

// newRunDurationEstimator returns a function that estimates how long a benchmark run takes. The
// parameter share is the broker's expected CPU utilization, where 1 means one busy core. The estimate
// is the run's CPU time budget divided by share.
func newRunDurationEstimator(share float64) func(workloadScale) time.Duration {
	return func(s workloadScale) time.Duration { return time.Duration(float64(s.cpuBudgetPerRun()) / share) }
}

// newProduceWorkload returns a workload that produces as fast as possible.
func newProduceWorkload(name string, want workloadPerformanceGoals, load ProduceConfig, partitions int) workload {
	share := 0.6
	if load.Compression != "" {
		share = 0.12 // The client compresses.
	}
	return workload{
		name: name, by: cpuPerGiB, want: want, writes: 3 * gib, takes: newRunDurationEstimator(share),
		play: func(ctx context.Context, t TargetBroker, s workloadScale) (Result, error) {
			t.Partitions = partitions
			load := load
			load.CPU = s.cpuBudgetPerRun()
			return MeasureProduce(ctx, t, load)
		},
	}
}

// newOneRecordPerRequestWorkload returns a workload that sends Produce requests with one record each.
func newOneRecordPerRequestWorkload(name string, want workloadPerformanceGoals, connections int, configs map[string]string) workload {
	return workload{
		name: name, by: cpuPerRecord, want: want, writes: gib / 8, takes: newRunDurationEstimator(0.6),
		play: func(ctx context.Context, t TargetBroker, s workloadScale) (Result, error) {
			t.TopicConfigs = maps.Clone(t.TopicConfigs)
			maps.Copy(t.TopicConfigs, configs)
			return MeasureProduce(ctx, t, ProduceConfig{
				RecordBytes: 1 << 10, Acks: -1, OneByOne: true, Connections: connections, CPU: s.cpuBudgetPerRun(),
			})
		},
	}
}

// newConsumeWorkload returns a workload in which consumers read a topic repeatedly.
func newConsumeWorkload(name string, want workloadPerformanceGoals, recordBytes, consumers int) workload {
	return workload{
		name: name, by: cpuPerGiB, want: want, writes: gib / 2, takes: newRunDurationEstimator(0.25),
		play: func(ctx context.Context, t TargetBroker, s workloadScale) (Result, error) {
			return MeasureConsume(ctx, t, ConsumeConfig{
				Consumers: consumers,
				CPU:       s.cpuBudgetPerRun(),
				Fill:      ProduceConfig{RecordBytes: recordBytes, Acks: -1, Count: s.scaledBytes(gib/2) / int64(recordBytes)},
			})
		},
	}
}

// newConsumeLargeTopicWorkload returns a workload that reads a large topic once. The workload's name includes
// the topic size, because the goal for the broker's memory use is defined for a specific size.
func newConsumeLargeTopicWorkload(s workloadScale) workload {
	const bytes, recordBytes = 10 * gib, 10 << 10
	return workload{
		name: fmt.Sprintf("consume %s of 10 KiB, once", units.FormatBytes(s.scaledBytes(bytes))), by: cpuPerGiB, runs: 1, writes: bytes,
		want:  workloadPerformanceGoals{anonBytes: 64 << 20, fileBytes: 256 << 20},
		takes: func(s workloadScale) time.Duration { return timeToProcess(float64(s.scaledBytes(bytes)), 190<<20) },
		play: func(ctx context.Context, t TargetBroker, s workloadScale) (Result, error) {
			return MeasureConsume(ctx, t, ConsumeConfig{Fill: ProduceConfig{RecordBytes: recordBytes, Acks: -1, Count: s.scaledBytes(bytes) / recordBytes}})
		},
	}
}

// recordsOfTransaction is the number of records in each transaction.
const recordsOfTransaction = 100

// newTransactionWorkload returns a workload in which producers commit transactions.
func newTransactionWorkload(name string, producers int) workload {
	return workload{
		name: name, by: cpuPerRecord, want: workloadPerformanceGoals{notSlower: []string{nameApache}},
		takes: newRunDurationEstimator(0.5), writes: gib / 2,
		transactions: recordsOfTransaction,
		// Skip MinimalServer, the benchmark's reference server, because it does not support
		// transactions.
		except: []string{nameMinimalServer},
		play: func(ctx context.Context, t TargetBroker, s workloadScale) (Result, error) {
			return MeasureTransactions(ctx, t, TransactionConfig{
				RecordBytes: 1 << 10, Records: recordsOfTransaction, Producers: producers, CPU: s.cpuBudgetPerRun(),
			})
		},
	}
}

// allWorkloads returns the workloads in the order of the report.
func allWorkloads(s workloadScale) []workload {
	const kib = 1 << 10
	plain := workloadPerformanceGoals{cpuToFloor: 1.2, rateToFloor: 0.65, below: []string{nameKfake, nameApache}}
	packed := workloadPerformanceGoals{below: []string{nameApache}}
	read := workloadPerformanceGoals{cpuToFloor: 1.2, below: []string{nameKfake, nameApache}}
	small := workloadPerformanceGoals{cpuToFloor: 1.5}
	all := func(size int) ProduceConfig { return ProduceConfig{RecordBytes: size, Acks: -1} }
	with := func(load ProduceConfig, change func(*ProduceConfig)) ProduceConfig { change(&load); return load }
	rows := []workload{
		newProduceWorkload("produce 100 B", plain, all(100), 1),
		newProduceWorkload("produce 1 KiB", plain, all(kib), 1),
		newProduceWorkload("produce 10 KiB", plain, all(10*kib), 1),
		newProduceWorkload("produce 1 KiB, acks 1", plain, with(all(kib), func(l *ProduceConfig) { l.Acks = 1 }), 1),
		newProduceWorkload("produce 1 KiB, 100 partitions", plain, all(kib), 100),
		newProduceWorkload("produce 1 KiB, 8 connections", plain, with(all(kib), func(l *ProduceConfig) { l.Connections = 8 }), 8),
		newProduceWorkload("produce 1 KiB, 64 connections", plain, with(all(kib), func(l *ProduceConfig) { l.Connections = 64 }), 8),
		newProduceWorkload("produce 1 KiB, lz4", packed, with(all(kib), func(l *ProduceConfig) { l.Compression = "lz4" }), 1),
		newProduceWorkload("produce 1 KiB, zstd", packed, with(all(kib), func(l *ProduceConfig) { l.Compression = "zstd" }), 1),
		newOneRecordPerRequestWorkload("one record a request", small, 1, nil),
		newOneRecordPerRequestWorkload("one record a request, 8 connections", small, 8, nil),
		newOneRecordPerRequestWorkload("one record a request, 64 connections", small, 64, nil),
		newOneRecordPerRequestWorkload("flush.messages=1, 1 connection", workloadPerformanceGoals{}, 1, map[string]string{"flush.messages": "1"}),
		newOneRecordPerRequestWorkload("flush.messages=1, 64 connections", workloadPerformanceGoals{}, 64, map[string]string{"flush.messages": "1"}),
		newConsumeWorkload("consume 100 B", read, 100, 1),
		newConsumeWorkload("consume 1 KiB", read, kib, 1),
		newConsumeWorkload("consume 10 KiB", read, 10*kib, 1),
		newConsumeWorkload("consume 1 KiB, 8 consumers", read, kib, 8),
		newTransactionWorkload("transactions of 100 records", 1),
		newTransactionWorkload("transactions of 100 records, 4 producers", 4),
		{
			name: "end to end, 1,000 a second", by: latencyP99, runs: 3, want: workloadPerformanceGoals{below: []string{nameApache}},
			takes: func(s workloadScale) time.Duration { return s.scaledDuration(12) + 2*warmUp },
			play: func(ctx context.Context, t TargetBroker, s workloadScale) (Result, error) {
				return MeasureEndToEndLatency(ctx, t, EndToEndLatencyConfig{RecordBytes: kib, RatePerSecond: 1000, Duration: s.scaledDuration(12), Acks: -1})
			},
		},
	}
	long := newConsumeLargeTopicWorkload(s)
	rows = append(rows, long)
	for i := range rows {
		switch rows[i].name {
		case "flush.messages=1, 1 connection", "flush.messages=1, 64 connections", long.name:
			// Skip kfake, franz-go's fake broker. It keeps records in memory, so it never flushes and
			// cannot hold the large topic.
			rows[i].except = append(rows[i].except, nameKfake)
		}
		switch rows[i].name {
		case "produce 1 KiB", "produce 1 KiB, lz4", "produce 1 KiB, zstd":
		default: // Other workloads would show nothing new about moldau.produce.validation=header.
			rows[i].except = append(rows[i].except, nameHeader)
		}
	}
	return rows
}
