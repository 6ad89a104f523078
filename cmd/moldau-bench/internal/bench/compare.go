package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/units"
)

// brokerComparison holds the flags of `moldau-bench compare`.
type brokerComparison struct {
	scale      float64
	runs       int
	starts     int
	idle       time.Duration
	partitions int
	moldau     string
	other      string
	kfake      string
	apache     string
	only       string
	dir        string
	report     string
	picture    string

	progress io.Writer
	limit    time.Duration // How long a workload may take on a broker.
}

func newCompareCommand() *cobra.Command {
	var c brokerComparison
	cmd := &cobra.Command{
		Use:    "compare",
		Hidden: true,
		Short:  "Measure this broker, the floor and others in turn (make bench)",
		Long: "Measure this broker, the floor, kfake and Apache Kafka in turn, workload by workload,\n" +
			"and print the costs and their ratio to the floor. `make bench` builds the brokers and\n" +
			"runs this command.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c.progress, c.limit = cmd.ErrOrStderr(), cellLimit
			return c.run(cmd.Context(), cmd.OutOrStdout())
		},
	}
	set := cmd.Flags()
	set.Float64Var(&c.scale, "scale", 0.25, "how much is done; with 1 a broker spends 1.2 s of CPU time in each run of most workloads")
	set.IntVar(&c.runs, "runs", 7, "how often each workload is played on each broker; up to four times as often if the costs vary")
	set.IntVar(&c.starts, "starts", 5, "how often to start each broker for its start time")
	set.DurationVar(&c.idle, "idle", 15*time.Second, "how long to measure idle brokers")
	set.IntVar(&c.partitions, "idle-partitions", 10_000, "the number of partitions for the rows about idle partitions; 0 leaves these rows out")
	set.StringVar(&c.moldau, "moldau", "bin/moldau", "the `program` of this broker")
	set.StringVar(&c.other, "other", "", "another `program` of this broker to compare with it, an older build for example")
	set.StringVar(&c.kfake, "kfake", "", "the `program` built from compat/kfake (default: leave kfake out)")
	set.StringVar(&c.apache, "apache", "", "the `script` compat/apache/control (default: leave Apache Kafka out)")
	set.StringVar(&c.only, "only", "", "run only rows whose name contains this `text`")
	set.StringVar(&c.dir, "dir", "", "the `directory` for the data of the brokers (default: the system's temporary one)")
	set.StringVar(&c.report, "report", "", "write the report to this Markdown `file`")
	set.StringVar(&c.picture, "picture", "", "write the ratios as a picture to this SVG `file`")
	return cmd
}

// workloadResult is the result of a workload on one broker.
type workloadResult struct {
	Result

	err    error
	failed int // The number of failed runs.
	runs   int
	spread float64 // The relative standard error of the cost.
}

// workloadReportRow holds a workload and its result on each broker.
type workloadReportRow struct {
	workload

	cells map[string]workloadResult
}

// startupAndIdleResult holds the startup time of a broker and its resource usage while idle.
type startupAndIdleResult struct {
	start      time.Duration // Process start to first answered request, median.
	startErr   error
	idle       ResourceUsage
	idleErr    error
	idleFor    time.Duration
	created    time.Duration // The time to create the idle partitions.
	partitions ResourceUsage
	err        error // The error from measuring idle partitions.
}

// comparisonResults holds all results of a comparison.
type comparisonResults struct {
	brokerComparison

	peers   []string
	rows    []workloadReportRow
	atRest  map[string]*startupAndIdleResult
	machine machineInfo
	endedBy error // Why the comparison ended early, or nil.
}

// run runs the whole comparison. If a broker fails, run reports the failure and continues. It
// stops early only if ctx is done.
func (c brokerComparison) run(ctx context.Context, out io.Writer) error {
	dir, err := os.MkdirTemp(c.dir, "moldau-bench-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }() // At worst, temporary files remain.
	peers, err := c.prepareBrokers(ctx, dir)
	if err != nil {
		return err
	}
	defer func() {
		for _, p := range peers {
			_ = p.stop()
		}
	}()
	f := comparisonResults{brokerComparison: c, atRest: map[string]*startupAndIdleResult{}, machine: readMachineInfo()}
	for _, p := range peers {
		f.peers = append(f.peers, p.name)
		f.atRest[p.name] = &startupAndIdleResult{}
	}
	if err := c.runAllMeasurements(ctx, peers, &f); err != nil {
		return f.printPartialReport(out, err)
	}
	return errors.Join(f.writeReport(out), f.errorIfAnyFailed())
}

// errorIfAnyFailed returns an error if a measurement has failed.
func (f comparisonResults) errorIfAnyFailed() error {
	var errs []error
	for _, s := range f.atRest {
		errs = append(errs, s.startErr, s.idleErr, s.err)
	}
	for _, r := range f.rows {
		for _, c := range r.cells {
			errs = append(errs, c.err)
		}
	}
	n := len(slices.DeleteFunc(errs, func(err error) bool { return err == nil }))
	if n == 0 {
		return nil
	}
	return fmt.Errorf("%d measurements failed; the report says which and why", n)
}

// runAllMeasurements starts the brokers, runs all workloads and measures the brokers while idle. It
// returns an error only if ctx is done.
func (c brokerComparison) runAllMeasurements(ctx context.Context, peers []*brokerProcess, f *comparisonResults) error {
	left := c.newTimeLeftEstimator(peers)
	c.logf("all of it takes about %s on a quiet machine of two cores", left.formatTimeLeft())
	for _, p := range peers {
		c.measureStartup(ctx, p, f.atRest[p.name])
	}
	c.measureIdleResourceUsage(ctx, peers, func(p *brokerProcess, u ResourceUsage, d time.Duration, err error) {
		s := f.atRest[p.name]
		s.idle, s.idleFor, s.idleErr = u, d, err
	})
	c.warmUpBrokers(ctx, peers)
	left.finishStep("starting, idling and warming", c)
	for _, w := range c.selectedWorkloads() {
		r, err := c.runWorkload(ctx, w, peers)
		if err != nil {
			return err
		}
		f.rows = append(f.rows, r)
		left.finishStep(w.name, c)
	}
	if c.shouldMeasureIdlePartitions() {
		c.measureIdlePartitionCost(ctx, peers, f.atRest)
		left.finishStep(c.idlePartitionsRowName(), c)
	}
	return context.Cause(ctx)
}

// selectedWorkloads returns the workloads that --only selects.
func (c brokerComparison) selectedWorkloads() []workload {
	return slices.DeleteFunc(allWorkloads(workloadScale(c.scale)), func(w workload) bool { return !strings.Contains(w.name, c.only) })
}

// idlePartitionsRowName returns the name of the report row that shows the cost of idle partitions.
func (c brokerComparison) idlePartitionsRowName() string {
	return fmt.Sprintf("%d idle partitions", c.partitions)
}

// shouldMeasureIdlePartitions reports whether --only selects the measurement of idle partitions.
func (c brokerComparison) shouldMeasureIdlePartitions() bool {
	return c.partitions > 0 && strings.Contains(c.idlePartitionsRowName(), c.only)
}

// prepareBrokers prepares the brokers to compare. They are not running when it returns.
func (c brokerComparison) prepareBrokers(ctx context.Context, dir string) ([]*brokerProcess, error) {
	var peers []*brokerProcess
	var errs []error
	add := func(p *brokerProcess, err error) {
		peers, errs = append(peers, p), append(errs, err)
	}
	add(newMinimalServerProcess(dir))
	add(newMoldauProcess(nameOurs, c.moldau, dir))
	add(newMoldauProcess(nameHeader, c.moldau, dir, "moldau.produce.validation=header"))
	if c.other != "" {
		add(newMoldauProcess(nameOther, c.other, dir))
	}
	if c.kfake != "" {
		add(newKfakeProcess(dir, c.kfake))
	}
	if c.apache != "" {
		c.logf("readying Apache Kafka")
		p, err := newApacheKafkaProcess(ctx, dir, c.apache)
		if err != nil {
			c.logf("Apache Kafka takes no part: %v", err)
			p = &brokerProcess{name: nameApache, lost: err}
		}
		add(p, ctx.Err())
	}
	return peers, errors.Join(errs...)
}

func (c brokerComparison) logf(format string, args ...any) {
	fmt.Fprintf(c.progress, time.Now().Format("15:04:05 ")+format+"\n", args...)
}

// measureStartup measures the startup time of a broker and leaves the broker running.
func (c brokerComparison) measureStartup(ctx context.Context, p *brokerProcess, to *startupAndIdleResult) {
	to.start, to.startErr = c.medianStartupTime(ctx, p)
	if to.startErr != nil {
		c.logf("%s: %v", p.name, to.startErr)
		return
	}
	c.logf("%s started in %s", p.name, formatDuration(to.start))
}

func (c brokerComparison) medianStartupTime(ctx context.Context, p *brokerProcess) (time.Duration, error) {
	// The first start does not count: it creates the data directory and reads the program
	// from disk.
	if err := c.ensureBrokerRunning(ctx, p); err != nil {
		return 0, err
	}
	var took []time.Duration
	for range c.countStarts(p.name) {
		if err := p.stop(); err != nil {
			return 0, err
		}
		d, err := p.start(ctx)
		if err != nil {
			return 0, err
		}
		took = append(took, d)
	}
	return medianOf(took), nil
}

// countStarts returns how often the startup of the named broker is measured.
func (c brokerComparison) countStarts(name string) int {
	if name == nameApache {
		return min(max(c.starts, 1), 2) // Each of its starts takes seconds.
	}
	return max(c.starts, 1)
}

// ensureBrokerRunning starts a broker if it is not running. If that fails, the broker is excluded
// from the rest of the comparison.
func (c brokerComparison) ensureBrokerRunning(ctx context.Context, p *brokerProcess) error {
	if p.lost != nil || p.isRunning() {
		return p.lost
	}
	if err := p.stop(); err != nil {
		c.logf("%v; it is started again", err)
	}
	if _, err := p.start(ctx); err != nil {
		if ctx.Err() == nil {
			p.lost = fmt.Errorf("could not be started: %w", err)
		}
		return err
	}
	return nil
}

// contextCauseOr returns context.Cause(ctx) if err is not nil and ctx is done. Otherwise it returns
// err.
func contextCauseOr(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); err != nil && cause != nil {
		return cause
	}
	return err
}

// measureIdleResourceUsage measures all brokers at the same time while no client uses them.
func (c brokerComparison) measureIdleResourceUsage(ctx context.Context, peers []*brokerProcess, found func(*brokerProcess, ResourceUsage, time.Duration, error)) {
	if retry.Sleep(ctx, min(3*time.Second, c.idle)) != nil { // Let the brokers finish starting.
		return
	}
	meters := map[*brokerProcess]*resourceMeter{}
	for _, p := range peers {
		if !p.isRunning() {
			found(p, ResourceUsage{}, 0, fmt.Errorf("%s does not run", p.name))
			continue
		}
		m, err := startResourceMeter(p.pid())
		if err != nil {
			found(p, ResourceUsage{}, 0, err)
			continue
		}
		meters[p] = m
	}
	began := time.Now()
	_ = retry.Sleep(ctx, c.idle) // The caller checks ctx.
	for p, m := range meters {
		u, err := m.stopAndGetUsage()
		if err != nil {
			found(p, ResourceUsage{}, 0, err)
			continue
		}
		found(p, *u, time.Since(began), nil)
	}
}

// warmUpBytes returns how many bytes of records are used to warm up the named broker before the
// measurements.
func (c brokerComparison) warmUpBytes(name string) int64 {
	if name == nameApache {
		return workloadScale(c.scale).scaledBytes(4 * gib)
	}
	return workloadScale(c.scale).scaledBytes(gib / 8)
}

// warmUpBrokers puts a load on each broker before the measurements, because Apache Kafka's JVM
// compiles code while it runs. Errors are only logged, because the measurements will hit the
// same errors.
func (c brokerComparison) warmUpBrokers(ctx context.Context, peers []*brokerProcess) {
	for _, p := range peers {
		if c.ensureBrokerRunning(ctx, p) != nil {
			continue
		}
		c.logf("warming %s with %s", p.name, units.FormatBytes(c.warmUpBytes(p.name)))
		limited, cancel := p.contextCanceledOnExit(ctx, cellLimit)
		if err := contextCauseOr(limited, c.warmUpBroker(limited, p)); err != nil {
			c.logf("warming %s failed: %v", p.name, err)
		}
		cancel()
	}
}

func (c brokerComparison) warmUpBroker(ctx context.Context, p *brokerProcess) error {
	for range 4 {
		load := ConsumeConfig{Fill: ProduceConfig{RecordBytes: 1 << 10, Acks: -1, Count: c.warmUpBytes(p.name) / 4 >> 10}}
		if _, err := MeasureConsume(ctx, p.asTargetBroker(), load); err != nil {
			return err
		}
	}
	small := ProduceConfig{RecordBytes: 1 << 10, Acks: -1, OneByOne: true, Count: workloadScale(c.scale).scaledCount(warmSmall)}
	_, err := MeasureProduce(ctx, p.asTargetBroker(), small)
	return err
}

// warmSmall is the number of single-record requests that are sent to warm up each broker before the
// measurements.
const warmSmall = 40_000

// asTargetBroker returns a TargetBroker that points the benchmark clients at this process. It sets
// file.delete.delay.ms=0 for new topics. By default Kafka keeps the files of a deleted topic for a
// minute, and they would occupy page cache that the next measured broker needs.
func (p *brokerProcess) asTargetBroker() TargetBroker {
	return TargetBroker{
		Bootstrap: []string{p.addr}, PID: p.pid(),
		TopicConfigs: map[string]string{"file.delete.delay.ms": "0"},
	}
}

// settleFor is how long brokers get to delete a topic before the next measurement.
const settleFor = 100 * time.Millisecond

// cellLimit is the timeout for one workload on one broker.
const cellLimit = 5 * time.Minute

// runWorkload repeats a workload on each broker in turn until there are enough runs, and
// combines the results.
func (c brokerComparison) runWorkload(ctx context.Context, w workload, peers []*brokerProcess) (workloadReportRow, error) {
	all := map[string][]workloadResult{}
	for n := 0; c.anyBrokerNeedsAnotherRun(w, peers, all, n); n++ {
		// Start each round with a different broker, so that the order of the brokers does not bias
		// the results.
		first := n % len(peers)
		for _, p := range slices.Concat(peers[first:], peers[:first]) {
			if slices.Contains(w.except, p.name) || hasWorkloadFailedTwice(all[p.name]) || !c.needsAnotherRun(w, p.name, all[p.name], n) {
				continue
			}
			if retry.Sleep(ctx, settleFor) != nil {
				return workloadReportRow{}, context.Cause(ctx)
			}
			r, err := c.runWorkloadOnce(ctx, w, p)
			if ctx.Err() != nil {
				return workloadReportRow{}, context.Cause(ctx)
			}
			if err != nil {
				c.logf("%s: %s failed: %v", w.name, p.name, err)
			}
			all[p.name] = append(all[p.name], workloadResult{Result: r, err: err})
		}
	}
	out := workloadReportRow{workload: w, cells: map[string]workloadResult{}}
	for name, cells := range all {
		out.cells[name] = sumSuccessfulRuns(cells, w.by)
		if got := out.cells[name]; got.err == nil {
			c.logf("%s: %s %s, %.0f records/s, p99 %s", w.name, name, w.by.formatValue(got.Result), got.RecordsPerSecond(), formatDuration(got.Latency.P99))
		}
	}
	return out, nil
}

// runWorkloadOnce runs a workload once on one broker. If the run times out, runWorkloadOnce stops the
// broker, so that the next run begins with a newly started broker.
func (c brokerComparison) runWorkloadOnce(ctx context.Context, w workload, p *brokerProcess) (Result, error) {
	if err := c.ensureBrokerRunning(ctx, p); err != nil {
		return Result{}, err
	}
	if err := warmPageCache(filepath.Dir(p.log), workloadScale(c.scale).scaledBytes(w.writes)); err != nil {
		return Result{}, err
	}
	runtime.GC() // This process is the client. Each run starts with a clean heap.
	limited, cancel := p.contextCanceledOnExit(ctx, c.limit)
	defer cancel()
	r, err := w.play(limited, p.asTargetBroker(), workloadScale(c.scale))
	err = contextCauseOr(limited, err)
	if err != nil && limited.Err() != nil && p.isRunning() {
		err = errors.Join(err, p.stop())
	}
	return r, err
}

// measureIdlePartitionCost creates many partitions on each broker and then measures the broker's idle
// resource usage again.
func (c brokerComparison) measureIdlePartitionCost(ctx context.Context, peers []*brokerProcess, to map[string]*startupAndIdleResult) {
	var there []*brokerProcess
	for _, p := range peers {
		if p.name == nameMinimalServer || p.name == nameHeader {
			continue
		}
		s := to[p.name]
		if s.err = c.ensureBrokerRunning(ctx, p); s.err != nil {
			continue
		}
		began := time.Now()
		limited, cancel := p.contextCanceledOnExit(ctx, cellLimit)
		made, err := createTopicsFixture(limited, p.asTargetBroker(), c.partitions)
		defer made.deleteTopics(ctx, p)
		s.created, s.err = time.Since(began), contextCauseOr(limited, err)
		cancel()
		if s.err != nil {
			c.logf("%s could not make %d partitions: %v", p.name, c.partitions, s.err)
			continue
		}
		c.logf("%s made %d partitions in %s", p.name, c.partitions, formatDuration(s.created))
		there = append(there, p)
	}
	c.measureIdleResourceUsage(ctx, there, func(p *brokerProcess, u ResourceUsage, d time.Duration, err error) {
		s := to[p.name]
		s.partitions, s.err = u, err
		s.idleFor = cmp.Or(s.idleFor, d)
	})
}
