package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/spf13/cobra"
)

// comparison holds the flags of `moldau-bench compare`.
type comparison struct {
	scale      float64
	runs       int
	starts     int
	idle       time.Duration
	partitions int
	groups     int
	moldau     string
	other      string
	kfake      string
	apache     string
	only       string
	dir        string
	report     string
	picture    string
	commit     string

	progress io.Writer
	limit    time.Duration // How long a workload may take on a broker.
}

func compareCommand() *cobra.Command {
	var c comparison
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
	set.IntVar(&c.partitions, "idle-partitions", 10_000, "the number of partitions for the rows about idle partitions and restarts; 0 leaves these rows out")
	set.IntVar(&c.groups, "groups", 10_000, "the number of groups with offsets for the row about restarts; 0 leaves it out")
	set.StringVar(&c.moldau, "moldau", "bin/moldau", "the `program` of this broker")
	set.StringVar(&c.other, "other", "", "another `program` of this broker to compare with it, an older build for example")
	set.StringVar(&c.kfake, "kfake", "", "the `program` built from compat/kfake (default: leave kfake out)")
	set.StringVar(&c.apache, "apache", "", "the `script` compat/apache/control (default: leave Apache Kafka out)")
	set.StringVar(&c.only, "only", "", "run only rows whose name contains this `text`")
	set.StringVar(&c.dir, "dir", "", "the `directory` for the data of the brokers (default: the system's temporary one)")
	set.StringVar(&c.report, "report", "", "write the report to this Markdown `file`")
	set.StringVar(&c.picture, "picture", "", "write the ratios as a picture to this SVG `file`")
	set.StringVar(&c.commit, "commit", "unknown", "the commit that the report names")
	return cmd
}

// cell is the result of a workload on one broker.
type cell struct {
	Result

	err    error
	failed int // The number of failed runs.
	runs   int
	spread float64 // The relative standard error of the cost.
}

// row is a workload with its results.
type row struct {
	workload

	cells map[string]cell
}

// idleResult holds the startup time of a broker and its resource usage while idle.
type idleResult struct {
	start      time.Duration // Process start to first answered request, median.
	startErr   error
	idle       Usage
	idleErr    error
	idleFor    time.Duration
	created    time.Duration // The time to create the idle partitions.
	partitions Usage
	err        error // The error from measuring idle partitions.
}

// findings holds all results of a comparison.
type findings struct {
	comparison

	peers     []string
	rows      []row
	restarted []restartRow
	atRest    map[string]*idleResult
	machine   machine
	cut       error // Why the comparison ended early, or nil.
}

// run runs the whole comparison. If a broker fails, run reports the failure and continues. It
// stops early only if ctx is done.
func (c comparison) run(ctx context.Context, out io.Writer) error {
	dir, err := os.MkdirTemp(c.dir, "moldau-bench-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }() // At worst, temporary files remain.
	peers, err := c.peers(ctx, dir)
	if err != nil {
		return err
	}
	defer func() {
		for _, p := range peers {
			_ = p.stop()
		}
	}()
	f := findings{comparison: c, atRest: map[string]*idleResult{}, machine: thisMachine()}
	for _, p := range peers {
		f.peers = append(f.peers, p.name)
		f.atRest[p.name] = &idleResult{}
	}
	if err := c.measure(ctx, peers, &f); err != nil {
		return f.writePartial(out, err)
	}
	f.machine.loadAfter = loadAverage()
	return errors.Join(f.write(out), f.failed())
}

// failed returns an error if a measurement has failed.
func (f findings) failed() error {
	n := 0
	count := func(errs ...error) {
		for _, err := range errs {
			if err != nil {
				n++
			}
		}
	}
	for _, s := range f.atRest {
		count(s.startErr, s.idleErr, s.err)
	}
	for _, r := range f.rows {
		for _, c := range r.cells {
			count(c.err)
		}
	}
	for _, r := range f.restarted {
		for _, found := range r.found {
			count(found.err)
		}
	}
	if n == 0 {
		return nil
	}
	return fmt.Errorf("%d measurements failed; the report says which and why", n)
}

// measure starts the brokers, runs all workloads and measures the brokers while idle. It
// returns an error only if ctx is done.
func (c comparison) measure(ctx context.Context, peers []*peer, f *findings) error {
	left := c.estimate(peers)
	c.logf("all of it takes about %s on a quiet machine of two cores", left.text())
	for _, p := range peers {
		c.measureStart(ctx, p, f.atRest[p.name])
	}
	c.measureIdle(ctx, peers, func(p *peer, u Usage, d time.Duration, err error) {
		s := f.atRest[p.name]
		s.idle, s.idleFor, s.idleErr = u, d, err
	})
	c.warmUpBrokers(ctx, peers)
	left.finishStep("starting, idling and warming", c)
	for _, w := range c.workloads() {
		r, err := c.runWorkload(ctx, w, peers)
		if err != nil {
			return err
		}
		f.rows = append(f.rows, r)
		left.finishStep(w.name, c)
	}
	if c.idlePartitionsSelected() {
		c.measurePartitions(ctx, peers, f.atRest)
		left.finishStep(c.idlePartitionsRowName(), c)
	}
	for _, r := range c.restarts() {
		played, err := c.runRestartBenchmark(ctx, r, peers)
		if len(played.found) > 0 { // Report partial results after an interruption.
			f.restarted = append(f.restarted, played)
		}
		if err != nil {
			return err
		}
		left.finishStep(r.name, c)
	}
	return context.Cause(ctx)
}

// workloads returns the workloads that --only selects.
func (c comparison) workloads() []workload {
	return slices.DeleteFunc(workloads(scale(c.scale)), func(w workload) bool { return !contains(w.name, c.only) })
}

// idlePartitionsRowName is the name of the row about idle partitions.
func (c comparison) idlePartitionsRowName() string {
	return fmt.Sprintf("%d idle partitions", c.partitions)
}

// idlePartitionsSelected reports whether --only selects the measurement of idle partitions.
func (c comparison) idlePartitionsSelected() bool {
	return c.partitions > 0 && contains(c.idlePartitionsRowName(), c.only)
}

// peers prepares the brokers to compare. They are not running when it returns.
func (c comparison) peers(ctx context.Context, dir string) ([]*peer, error) {
	var peers []*peer
	var errs []error
	add := func(p *peer, err error) {
		peers, errs = append(peers, p), append(errs, err)
	}
	add(floorPeer(dir))
	add(moldauPeer(nameOurs, c.moldau, dir))
	add(moldauPeer(nameHeader, c.moldau, dir, "moldau.produce.validation=header"))
	if c.other != "" {
		add(moldauPeer(nameOther, c.other, dir))
	}
	if c.kfake != "" {
		add(kfakePeer(dir, c.kfake))
	}
	if c.apache != "" {
		c.logf("readying Apache Kafka")
		p, err := apachePeer(ctx, dir, c.apache)
		if err != nil {
			c.logf("Apache Kafka takes no part: %v", err)
			p = &peer{name: nameApache, lost: err}
		}
		add(p, ctx.Err())
	}
	return peers, errors.Join(errs...)
}

func (c comparison) logf(format string, args ...any) {
	fmt.Fprintf(c.progress, time.Now().Format("15:04:05 ")+format+"\n", args...)
}

// measureStart measures the start of a broker and leaves it running.
func (c comparison) measureStart(ctx context.Context, p *peer, to *idleResult) {
	to.start, to.startErr = c.medianStartupTime(ctx, p)
	if to.startErr != nil {
		c.logf("%s: %v", p.name, to.startErr)
		return
	}
	c.logf("%s started in %s", p.name, formatDuration(to.start))
}

func (c comparison) medianStartupTime(ctx context.Context, p *peer) (time.Duration, error) {
	// The first start does not count: it creates the data directory and reads the program
	// from disk.
	if err := c.ensureRunning(ctx, p); err != nil {
		return 0, err
	}
	starts := c.starts
	if p.name == nameApache {
		starts = min(starts, apacheStarts)
	}
	var took []time.Duration
	for range max(starts, 1) {
		if err := p.stop(); err != nil {
			return 0, err
		}
		d, err := p.start(ctx)
		if err != nil {
			return 0, err
		}
		took = append(took, d)
	}
	slices.Sort(took)
	return took[len(took)/2], nil
}

// apacheStarts limits how many times the startup of Apache Kafka is measured, because each
// startup takes seconds.
const apacheStarts = 2

// ensureRunning starts a broker if it is not running. If that fails, the broker is excluded
// from the rest of the comparison.
func (c comparison) ensureRunning(ctx context.Context, p *peer) error {
	if p.lost != nil || p.running() {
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

// causeOf returns context.Cause(ctx) if err is not nil and ctx is done. Otherwise it returns
// err.
func causeOf(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); err != nil && cause != nil {
		return cause
	}
	return err
}

// measureIdle measures all brokers at the same time while no client uses them.
func (c comparison) measureIdle(ctx context.Context, peers []*peer, found func(*peer, Usage, time.Duration, error)) {
	if pause(ctx, min(3*time.Second, c.idle)) != nil { // Let the brokers finish starting.
		return
	}
	meters := map[*peer]*meter{}
	for _, p := range peers {
		if !p.running() {
			found(p, Usage{}, 0, fmt.Errorf("%s does not run", p.name))
			continue
		}
		m, err := startMeter(p.pid())
		if err != nil {
			found(p, Usage{}, 0, err)
			continue
		}
		meters[p] = m
	}
	began := time.Now()
	_ = pause(ctx, c.idle) // The caller checks ctx.
	for p, m := range meters {
		u, err := m.finish()
		if err != nil {
			found(p, Usage{}, 0, err)
			continue
		}
		found(p, *u, time.Since(began), nil)
	}
}

// warmUpBytes returns how many bytes a broker handles before the measurements.
func (c comparison) warmUpBytes(name string) int64 {
	if name == nameApache {
		return scale(c.scale).bytes(4 * gib)
	}
	return scale(c.scale).bytes(gib / 8)
}

// warmUpBrokers puts a load on each broker before the measurements, because Apache Kafka's JVM
// compiles code while it runs. Errors are only logged, because the measurements will hit the
// same errors.
func (c comparison) warmUpBrokers(ctx context.Context, peers []*peer) {
	for _, p := range peers {
		if c.ensureRunning(ctx, p) != nil {
			continue
		}
		c.logf("warming %s with %s", p.name, formatBytes(c.warmUpBytes(p.name)))
		limited, cancel := p.contextUntilExit(ctx, cellLimit)
		if err := causeOf(limited, c.warmUpBroker(limited, p)); err != nil {
			c.logf("warming %s failed: %v", p.name, err)
		}
		cancel()
	}
}

func (c comparison) warmUpBroker(ctx context.Context, p *peer) error {
	for range 4 {
		load := ConsumeLoad{Fill: ProduceLoad{RecordBytes: 1 << 10, Acks: -1, Count: c.warmUpBytes(p.name) / 4 >> 10}}
		if _, err := Consume(ctx, p.target(), load); err != nil {
			return err
		}
	}
	small := ProduceLoad{RecordBytes: 1 << 10, Acks: -1, OneByOne: true, Count: scale(c.scale).count(warmSmall)}
	_, err := Produce(ctx, p.target(), small)
	return err
}

// warmSmall is the number of single-record requests that warm each broker.
const warmSmall = 40_000

// target returns the broker as a Target whose topics delete their files without delay. By
// default Kafka keeps deleted files for a minute, and they would occupy page cache that the
// next broker needs.
func (p *peer) target() Target {
	return Target{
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
func (c comparison) runWorkload(ctx context.Context, w workload, peers []*peer) (row, error) {
	all := map[string][]cell{}
	for n := 0; c.anyBrokerNeedsRun(w, peers, all, n); n++ {
		// Start each round with a different broker, so that no broker always runs after the
		// same other broker.
		first := n % len(peers)
		for _, p := range slices.Concat(peers[first:], peers[:first]) {
			if slices.Contains(w.except, p.name) || failedTwice(all[p.name]) || !c.needsRun(w, p.name, all[p.name], n) {
				continue
			}
			if err := pause(ctx, settleFor); err != nil {
				return row{}, err
			}
			r, err := c.runWorkloadOnce(ctx, w, p)
			if ctx.Err() != nil {
				return row{}, context.Cause(ctx)
			}
			if err != nil {
				c.logf("%s: %s failed: %v", w.name, p.name, err)
			}
			all[p.name] = append(all[p.name], cell{Result: r, err: err})
		}
	}
	out := row{workload: w, cells: map[string]cell{}}
	for name, cells := range all {
		out.cells[name] = combineRuns(cells, w.by)
		if got := out.cells[name]; got.err == nil {
			c.logf("%s: %s %s, %.0f records/s, p99 %s", w.name, name, w.by.text(got.Result), got.RecordsPerSecond(), formatDuration(got.Latency.P99))
		}
	}
	return out, nil
}

// runWorkloadOnce runs a workload once on one broker. If the run times out, it stops the broker, so
// that the next workload restarts it.
func (c comparison) runWorkloadOnce(ctx context.Context, w workload, p *peer) (Result, error) {
	if err := c.ensureRunning(ctx, p); err != nil {
		return Result{}, err
	}
	if err := warmPageCache(filepath.Dir(p.log), scale(c.scale).bytes(w.writes)); err != nil {
		return Result{}, err
	}
	runtime.GC() // This process is the client. Each run starts with a clean heap.
	limited, cancel := p.contextUntilExit(ctx, c.limit)
	defer cancel()
	r, err := w.play(limited, p.target(), scale(c.scale))
	err = causeOf(limited, err)
	if err != nil && limited.Err() != nil && p.running() {
		err = errors.Join(err, p.stop())
	}
	return r, err
}

// measurePartitions creates many partitions on each broker and then measures the broker's idle
// resource usage again.
func (c comparison) measurePartitions(ctx context.Context, peers []*peer, to map[string]*idleResult) {
	var there []*peer
	for _, p := range peers {
		if p.name == nameFloor || p.name == nameHeader {
			continue
		}
		s := to[p.name]
		if s.err = c.ensureRunning(ctx, p); s.err != nil {
			continue
		}
		began := time.Now()
		limited, cancel := p.contextUntilExit(ctx, cellLimit)
		made, err := makePartitions(limited, p.target(), c.partitions)
		defer c.cleanUp(ctx, p, made.deleteFunc(p.target()))
		s.created, s.err = time.Since(began), causeOf(limited, err)
		cancel()
		if s.err != nil {
			c.logf("%s could not make %d partitions: %v", p.name, c.partitions, s.err)
			continue
		}
		c.logf("%s made %d partitions in %s", p.name, c.partitions, formatDuration(s.created))
		there = append(there, p)
	}
	c.measureIdle(ctx, there, func(p *peer, u Usage, d time.Duration, err error) {
		s := to[p.name]
		s.partitions, s.err = u, err
		if s.idleFor == 0 {
			s.idleFor = d
		}
	})
}
