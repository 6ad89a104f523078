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

// comparison is the flags of `moldau-bench compare`.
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

// restResult is the start time of a broker, and its costs while no client uses it.
type restResult struct {
	start      time.Duration // Process start to first answered request, median.
	startErr   error
	idle       Usage
	idleErr    error
	idleFor    time.Duration
	created    time.Duration // The time to create the idle partitions.
	partitions Usage
	err        error // Of the idle partitions.
}

// findings holds all results of a comparison.
type findings struct {
	comparison

	peers     []string
	rows      []row
	restarted []restartRow
	atRest    map[string]*restResult
	machine   machine
	cut       error // Why the comparison ended early, or nil.
}

// run runs the whole comparison. It reports the failures of a broker and continues. Only the
// end of ctx stops it.
func (c comparison) run(ctx context.Context, out io.Writer) error {
	dir, err := os.MkdirTemp(c.dir, "moldau-bench-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }() // In a temporary directory: left over at worst.
	peers, err := c.peers(ctx, dir)
	if err != nil {
		return err
	}
	defer func() {
		for _, p := range peers {
			_ = p.stop()
		}
	}()
	f := findings{comparison: c, atRest: map[string]*restResult{}, machine: thisMachine()}
	for _, p := range peers {
		f.peers = append(f.peers, p.name)
		f.atRest[p.name] = &restResult{}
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

// measure starts the brokers, runs all rows and measures idle brokers. It returns an error
// only if ctx ends.
func (c comparison) measure(ctx context.Context, peers []*peer, f *findings) error {
	left := c.estimate(peers)
	c.logf("all of it takes about %s on a quiet machine of two cores", left.text())
	for _, p := range peers {
		c.measureStart(ctx, p, f.atRest[p.name])
	}
	c.watchIdle(ctx, peers, func(p *peer, u Usage, d time.Duration, err error) {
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
	if c.wantsPartitions() {
		c.measurePartitions(ctx, peers, f.atRest)
		left.finishStep(c.partitionsRow(), c)
	}
	for _, r := range c.restarts() {
		played, err := c.playRestart(ctx, r, peers)
		if len(played.found) > 0 { // Also report it if a later broker was interrupted.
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

// partitionsRow is the name of the row about idle partitions.
func (c comparison) partitionsRow() string { return fmt.Sprintf("%d idle partitions", c.partitions) }

// wantsPartitions reports whether --only selects that row.
func (c comparison) wantsPartitions() bool {
	return c.partitions > 0 && contains(c.partitionsRow(), c.only)
}

// peers prepares the brokers. It starts none.
func (c comparison) peers(ctx context.Context, dir string) ([]*peer, error) {
	var peers []*peer
	var errs []error
	add := func(p *peer, err error) {
		peers, errs = append(peers, p), append(errs, err)
	}
	add(floorPeer(dir))
	add(ourPeer(nameOurs, c.moldau, dir))
	add(ourPeer(nameHeader, c.moldau, dir, "moldau.produce.validation=header"))
	if c.other != "" {
		add(ourPeer(nameOther, c.other, dir))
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
func (c comparison) measureStart(ctx context.Context, p *peer, to *restResult) {
	to.start, to.startErr = c.startMedian(ctx, p)
	if to.startErr != nil {
		c.logf("%s: %v", p.name, to.startErr)
		return
	}
	c.logf("%s started in %s", p.name, formatDuration(to.start))
}

func (c comparison) startMedian(ctx context.Context, p *peer) (time.Duration, error) {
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

// apacheStarts limits the starts of Apache Kafka, because each takes seconds.
const apacheStarts = 2

// ensureRunning starts a broker if it does not run. If that fails, the broker takes no
// further part.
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

// causeOf returns the cause of the end of ctx if it has ended, else err.
func causeOf(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); err != nil && cause != nil {
		return cause
	}
	return err
}

// watchIdle measures all brokers at the same time while no client uses them.
func (c comparison) watchIdle(ctx context.Context, peers []*peer, found func(*peer, Usage, time.Duration, error)) {
	if pause(ctx, min(3*time.Second, c.idle)) != nil { // Wait for the rest of the start.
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

// warmBytes returns how many bytes a broker handles before the measurements.
func (c comparison) warmBytes(name string) int64 {
	if name == nameApache {
		return scale(c.scale).bytes(4 * gib)
	}
	return scale(c.scale).bytes(gib / 8)
}

// warmUpBrokers puts a load on each broker before the measurements, because Apache Kafka's JVM
// compiles code while it runs. Errors occur again in the measurements, so they are only
// logged.
func (c comparison) warmUpBrokers(ctx context.Context, peers []*peer) {
	for _, p := range peers {
		if c.ensureRunning(ctx, p) != nil {
			continue
		}
		c.logf("warming %s with %s", p.name, size(c.warmBytes(p.name)))
		limited, cancel := p.whileRunning(ctx, cellLimit)
		if err := causeOf(limited, c.warmOne(limited, p)); err != nil {
			c.logf("warming %s failed: %v", p.name, err)
		}
		cancel()
	}
}

func (c comparison) warmOne(ctx context.Context, p *peer) error {
	for range 4 {
		load := ConsumeLoad{Fill: ProduceLoad{RecordBytes: 1 << 10, Acks: -1, Count: c.warmBytes(p.name) / 4 >> 10}}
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

// target returns the broker as a Target. Its topics release their files at once: by default
// Kafka keeps them for a minute, and with them the page cache that the next broker needs.
func (p *peer) target() Target {
	return Target{
		Bootstrap: []string{p.addr}, PID: p.pid(),
		TopicConfigs: map[string]string{"file.delete.delay.ms": "0"},
	}
}

// settleFor is how long brokers get to delete a topic before the next measurement.
const settleFor = 100 * time.Millisecond

// cellLimit limits a workload on one broker.
const cellLimit = 5 * time.Minute

// runWorkload runs a workload on each broker in turn, as often as wanted, and combines the
// results.
func (c comparison) runWorkload(ctx context.Context, w workload, peers []*peer) (row, error) {
	all := map[string][]cell{}
	for n := 0; c.wantsRun(w, peers, all, n); n++ {
		// Each run starts with another broker, so that none always runs after the same one.
		first := n % len(peers)
		for _, p := range slices.Concat(peers[first:], peers[:first]) {
			if slices.Contains(w.except, p.name) || failedTwice(all[p.name]) || !c.needsRun(w, p.name, all[p.name], n) {
				continue
			}
			if err := pause(ctx, settleFor); err != nil {
				return row{}, err
			}
			r, err := c.playOnce(ctx, w, p)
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
		out.cells[name] = combine(cells, w.by)
		if got := out.cells[name]; got.err == nil {
			c.logf("%s: %s %s, %.0f records/s, p99 %s", w.name, name, w.by.text(got.Result), got.RecordsPerSecond(), formatDuration(got.Latency.P99))
		}
	}
	return out, nil
}

// playOnce runs a workload on one broker. It stops a broker that has used all of its time,
// so that the next row starts it again.
func (c comparison) playOnce(ctx context.Context, w workload, p *peer) (Result, error) {
	if err := c.ensureRunning(ctx, p); err != nil {
		return Result{}, err
	}
	if err := warmPageCache(filepath.Dir(p.log), scale(c.scale).bytes(w.writes)); err != nil {
		return Result{}, err
	}
	runtime.GC() // This process is the client. Each run starts with a clean heap.
	limited, cancel := p.whileRunning(ctx, c.limit)
	defer cancel()
	r, err := w.play(limited, p.target(), scale(c.scale))
	err = causeOf(limited, err)
	if err != nil && limited.Err() != nil && p.running() {
		err = errors.Join(err, p.stop())
	}
	return r, err
}

// measurePartitions creates many partitions on each broker and measures it idle again.
func (c comparison) measurePartitions(ctx context.Context, peers []*peer, to map[string]*restResult) {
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
		limited, cancel := p.whileRunning(ctx, cellLimit)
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
	c.watchIdle(ctx, there, func(p *peer, u Usage, d time.Duration, err error) {
		s := to[p.name]
		s.partitions, s.err = u, err
		if s.idleFor == 0 {
			s.idleFor = d
		}
	})
}
