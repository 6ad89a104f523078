package bench

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// Result is the result of one measurement.
type Result struct {
	// Records is the number of records. Bytes is the uncompressed size of their keys and
	// values.
	Records int64         `json:"records"`
	Bytes   int64         `json:"bytes"`
	Elapsed time.Duration `json:"elapsed_ns"`
	// Latency holds the latency percentiles. What is timed depends on the benchmark:
	//   - MeasureProduce: from sending a record until its acknowledgement.
	//   - MeasureEndToEndLatency: from sending a record until the consumer receives it.
	//   - MeasureConsume: each Fetch request.
	//   - MeasureTransactions: each transaction.
	Latency LatencyPercentiles `json:"latency"`
	// Broker is the CPU and memory usage of the broker process. It is nil if TargetBroker.PID is 0.
	Broker *ResourceUsage `json:"broker,omitempty"`
}

const gib = 1 << 30

// RecordsPerSecond returns the throughput in records per second.
func (r Result) RecordsPerSecond() float64 {
	return divideOrZero(float64(r.Records), r.Elapsed.Seconds())
}

// BytesPerSecond returns the throughput.
func (r Result) BytesPerSecond() float64 { return divideOrZero(float64(r.Bytes), r.Elapsed.Seconds()) }

// CPUPerGiB returns the broker's CPU time in seconds per GiB of records, or 0 if its process
// was not measured.
func (r Result) CPUPerGiB() float64 {
	if r.Broker == nil {
		return 0
	}
	return divideOrZero(r.Broker.CPU.Seconds(), float64(r.Bytes)/gib)
}

// CPUPerRecord returns the broker's CPU time per record, or 0 if its process was not
// measured.
func (r Result) CPUPerRecord() time.Duration {
	if r.Broker == nil || r.Records == 0 {
		return 0
	}
	return r.Broker.CPU / time.Duration(r.Records)
}

func divideOrZero(a, b float64) float64 {
	if b == 0 {
		return 0
	}
	return a / b
}

// workerResult is the part of a result that one worker contributes.
type workerResult struct {
	records, bytes int64
	latency        Histogram
}

// runWorkers starts n workers, waits for them and adds their results. The first error ends all
// workers.
func runWorkers(ctx context.Context, pid, n int, work func(ctx context.Context, worker int, t *workerResult) error) (Result, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	m, err := startResourceMeter(pid)
	if err != nil {
		return Result{}, err
	}
	tallies := make([]workerResult, n)
	var wg sync.WaitGroup
	start := time.Now()
	for i := range n {
		wg.Go(func() {
			if err := work(ctx, i, &tallies[i]); err != nil {
				cancel(err)
			}
		})
	}
	wg.Wait()
	r := Result{Elapsed: time.Since(start)}
	r.Broker, err = m.stopAndGetUsage()
	if cause := context.Cause(ctx); cause != nil {
		return r, errors.Join(cause, err)
	}
	var all Histogram
	for i := range tallies {
		r.Records += tallies[i].records
		r.Bytes += tallies[i].bytes
		all.Merge(&tallies[i].latency)
	}
	r.Latency = all.Percentiles()
	return r, err
}

// runStopCondition says when a benchmark run ends. If several fields are set, count takes precedence
// over cpu, and cpu takes precedence over duration.
type runStopCondition struct {
	count    int64         // After this many records, summed over all workers.
	duration time.Duration // After this time.
	cpu      time.Duration // When the broker has spent this CPU time.
}

// recordBudget tracks how many more records the benchmark's workers may send before they must stop.
type recordBudget struct {
	counted bool
	left    atomic.Int64
	done    atomic.Bool
}

// cpuEvery is how often a recordBudget reads the CPU time of the broker.
const cpuEvery = 5 * time.Millisecond

// newRecordBudget returns a recordBudget, which tells a benchmark when to stop sending records.
// Time limits count from this call. The caller must cancel ctx to release the budget's resources.
func newRecordBudget(ctx context.Context, pid int, a runStopCondition) (*recordBudget, error) {
	b := &recordBudget{counted: a.count > 0}
	b.left.Store(a.count)
	switch {
	case b.counted:
	case a.cpu > 0:
		start, err := readCPUTime(pid)
		if err != nil {
			return nil, err
		}
		go func() {
			ticker := time.NewTicker(cpuEvery)
			defer ticker.Stop()
			for {
				select {
				case <-ticker.C:
				case <-ctx.Done():
					return
				}
				if now, err := readCPUTime(pid); err != nil || now-start >= a.cpu {
					b.done.Store(true)
					return
				}
			}
		}()
	default:
		timer := time.AfterFunc(a.duration, func() { b.done.Store(true) })
		context.AfterFunc(ctx, func() { timer.Stop() })
	}
	return b, nil
}

// reserveRecords takes up to want records from the budget and returns how many the worker may send.
// Zero means that the worker must stop.
func (b *recordBudget) reserveRecords(want int64) int64 {
	if b.done.Load() {
		return 0
	}
	if !b.counted {
		return want
	}
	left := b.left.Add(-want)
	return max(min(want, want+left), 0)
}
