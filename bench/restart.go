package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/internal/units"
)

// restartBenchmark is a benchmark that fills a broker with data, stops it and starts it again. It
// measures how long the restarted broker takes for a task, such as loading offsets or compacting a
// log.
type restartBenchmark struct {
	name string
	// done describes, for the report, the event that ends the measurement.
	done string
	// count is the number of items that the broker processes after the restart. The report uses it to
	// show items per second. If count is 0, the report shows no rate.
	count int64
	units string
	want  restartPerformanceGoals
	limit time.Duration // Timeout of each phase except startup and shutdown.
	takes func(name string) time.Duration
	fill  func(ctx context.Context, p *brokerProcess) (restartBenchmarkHooks, error)
}

// restartPerformanceGoals holds Moldau's performance targets for a restart benchmark. A zero field sets
// no target.
type restartPerformanceGoals struct {
	first         time.Duration // From process start to the first response.
	done          time.Duration // From process start until the work is finished.
	anonBytes     int64         // The peak until the end of the measurement.
	residentBytes int64         // Peak of anonymous plus file-backed memory.
}

// restartBenchmarkHooks holds the functions that wait for, verify and delete the test data of a restart
// benchmark.
type restartBenchmarkHooks struct {
	// await waits until the restarted broker has finished the work being measured, such as loading
	// offsets or compacting a log.
	await func(ctx context.Context, p *brokerProcess) error
	// check verifies the data after the restart. It is nil if await already verifies the data.
	check func(ctx context.Context, p *brokerProcess) error
	// remove deletes the test data.
	remove func(ctx context.Context)
}

// restartResult is the result of a restart on one broker.
type restartResult struct {
	filled, stopped time.Duration
	first, done     time.Duration // Measured from process start.
	usage           ResourceUsage // From process start until the work is finished.
	err             error
}

// restartReportRow holds a restart benchmark and its result on each broker.
type restartReportRow struct {
	restartBenchmark

	found map[string]restartResult
}

// restartBenchmarks returns the restart benchmarks in the order in which they run. The consumer group
// benchmark comes last. The records of its deleted groups stay in the offsets topic for a while, and
// would slow down the startup in any later benchmark.
func (c brokerComparison) restartBenchmarks() []restartBenchmark {
	rows := []restartBenchmark{newCompactionBenchmark(workloadScale(c.scale).scaledCount(10_000_000))}
	if c.partitions > 0 {
		rows = append(rows, newManyPartitionsBenchmark(c.partitions))
	}
	if c.groups > 0 {
		rows = append(rows, newManyGroupsBenchmark(c.groups))
	}
	return slices.DeleteFunc(rows, func(r restartBenchmark) bool { return !strings.Contains(r.name, c.only) })
}

// supportsRestartBenchmarks reports whether the restart benchmarks run on the named broker. They skip
// MinimalServer and kfake (franz-go's fake broker), because both lose their data when they stop. They
// also skip Moldau with other settings or from another build, because the results would be the same
// as for plain Moldau.
func supportsRestartBenchmarks(name string) bool { return name == nameOurs || name == nameApache }

// runRestartBenchmark runs a restart benchmark on each broker in turn.
func (c brokerComparison) runRestartBenchmark(ctx context.Context, r restartBenchmark, peers []*brokerProcess) (restartReportRow, error) {
	out := restartReportRow{restartBenchmark: r, found: map[string]restartResult{}}
	for _, p := range peers {
		if !supportsRestartBenchmarks(p.name) {
			continue
		}
		found := c.measureRestart(ctx, r, p)
		if ctx.Err() != nil {
			return out, context.Cause(ctx)
		}
		out.found[p.name] = found
		if found.err != nil {
			c.logf("%s: %s failed: %v", r.name, p.name, found.err)
			continue
		}
		c.logf("%s: %s first answer after %s, %s after %s, anonymous %s", r.name, p.name,
			formatDuration(found.first), r.done, formatDuration(found.done), units.FormatBytes(found.usage.AnonPeakBytes))
	}
	return out, nil
}

func (c brokerComparison) measureRestart(ctx context.Context, r restartBenchmark, p *brokerProcess) (found restartResult) {
	if found.err = c.ensureBrokerRunning(ctx, p); found.err != nil {
		return found
	}
	began := time.Now()
	limited, cancel := p.contextCanceledOnExit(ctx, r.limit)
	given, err := r.fill(limited, p)
	if given.remove != nil {
		defer func() { c.removeTestData(ctx, p, given.remove) }()
	}
	err = contextCauseOr(limited, err)
	cancel()
	if err != nil {
		found.err = fmt.Errorf("before the restart: %w", err)
		return found
	}
	found.filled = time.Since(began)
	began = time.Now()
	if found.err = p.stop(); found.err != nil {
		return found
	}
	found.stopped = time.Since(began)
	found.err = found.measureStartup(ctx, r, p, given)
	return found
}

// measureStartup starts the broker. It measures the time until the broker first responds, and the
// time until the broker finishes the work that the benchmark waits for.
func (found *restartResult) measureStartup(ctx context.Context, r restartBenchmark, p *brokerProcess, given restartBenchmarkHooks) error {
	if err := p.startWithoutWaiting(); err != nil {
		return err
	}
	m, err := startResourceMeter(p.pid())
	if err != nil {
		return errors.Join(err, p.stop())
	}
	found.first, err = p.awaitFirstResponse(ctx)
	if err == nil {
		limited, cancel := p.contextCanceledOnExit(ctx, r.limit)
		err = contextCauseOr(limited, given.await(limited, p))
		found.done = time.Since(p.began)
		cancel()
	}
	usage, gone := m.stopAndGetUsage()
	if err := errors.Join(err, gone); err != nil {
		return err
	}
	found.usage = *usage
	if given.check == nil {
		return nil
	}
	limited, cancel := p.contextCanceledOnExit(ctx, r.limit)
	defer cancel()
	return contextCauseOr(limited, given.check(limited, p))
}

// removeTestData removes the test data if the broker is running.
func (c brokerComparison) removeTestData(ctx context.Context, p *brokerProcess, remove func(context.Context)) {
	if !p.isRunning() {
		return
	}
	limited, cancel := p.contextCanceledOnExit(context.WithoutCancel(ctx), removeLimit)
	defer cancel()
	remove(limited)
}

// removeLimit is the timeout for removing the test data.
const removeLimit = time.Minute

// checkPerformanceGoals compares Moldau's result with its performance targets.
func (r restartReportRow) checkPerformanceGoals() []performanceGoalResult {
	found, there := r.found[nameOurs]
	known := there && found.err == nil
	var all []performanceGoalResult
	add := func(promise, value string, ok bool) {
		if !known {
			value = "not measured"
		}
		all = append(all, performanceGoalResult{r.name, promise, value, known && ok})
	}
	if limit := r.want.first; limit > 0 {
		add("first answer after a clean stop < "+formatDuration(limit), formatDuration(found.first), found.first < limit)
	}
	if limit := r.want.done; limit > 0 {
		add(r.done+" < "+formatDuration(limit)+" from exec", formatDuration(found.done), found.done < limit)
	}
	if limit := r.want.anonBytes; limit > 0 {
		add("anonymous memory < "+units.FormatBytes(limit), units.FormatBytes(found.usage.AnonPeakBytes), found.usage.AnonPeakBytes < limit)
	}
	if limit := r.want.residentBytes; limit > 0 {
		bytes := found.usage.AnonPeakBytes + found.usage.FilePeakBytes
		add("resident memory < "+units.FormatBytes(limit), units.FormatBytes(bytes), bytes < limit)
	}
	return all
}

// formatWorkRateAfterRestart formats the broker's work rate after a restart, such as compacted keys per
// second. The time counts from the broker's first response.
func (r restartReportRow) formatWorkRateAfterRestart(found restartResult) string {
	if r.count == 0 {
		return "–"
	}
	return fmt.Sprintf("%.0f %s", divideOrZero(float64(r.count), (found.done-found.first).Seconds()), r.units)
}
