package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/retry"
)

// sizeBench measures what each step in the life of a cluster costs, for several numbers of partitions.
type sizeBench struct {
	kafkaComparisonOptions
	sizes           []int
	settle, idle    time.Duration
	profiles, chart string

	// costs has the CPU time for a partition at each size so far, by step. Later sizes are judged against the first.
	costs []stepCosts
}

// partitionsPerTopic is the size of the topics.
const partitionsPerTopic = 1000

// failingNode is killed and stopped. Only the nodes before it are measured, because they run all the time.
const failingNode = clusterSize - 1

func newSizeBenchCommand() *cobra.Command {
	b := sizeBench{}
	cmd := b.newCommand("size", "three nodes of this broker with more and more partitions", b.run)
	set := cmd.Flags()
	set.IntSliceVar(&b.sizes, "partitions", []int{10_000, 50_000, 100_000}, "the numbers of partitions, each a multiple of 1000")
	set.DurationVar(&b.settle, "settle", 25*time.Second, "the wait between the sync of the last new log and the idle time")
	set.DurationVar(&b.idle, "idle", 2*time.Minute, "for how long idle nodes are measured at the last size, and an eighth of it at the others")
	set.StringVar(&b.profiles, "profiles", "", "write the nodes' profiles of each step to this `directory`")
	set.StringVar(&b.chart, "chart", "", "draw the cost against the size into this SVG `file`")
	return cmd
}

func (b *sizeBench) run(ctx context.Context, out io.Writer) error {
	if slices.ContainsFunc(b.sizes, func(n int) bool { return n <= 0 || n%partitionsPerTopic != 0 }) {
		return fmt.Errorf("--partitions %v: use multiples of %d", b.sizes, partitionsPerTopic)
	}
	for _, n := range b.sizes {
		rows, err := b.measureSize(ctx, n)
		if err != nil {
			fmt.Fprint(out, formatKafkaComparisonTable(rows))
			return fmt.Errorf("%d partitions: %w", n, err)
		}
		if err := b.writeReportSection(out, fmt.Sprintf("%d partitions", n), rows); err != nil {
			return err
		}
	}
	if b.chart == "" {
		return nil
	}
	return os.WriteFile(b.chart, []byte(renderSizeChart(b.sizes, b.costs)), 0o644)
}

// addCost returns the cost of the step at the first size.
func (b *sizeBench) addCost(step string, micros float64) (first float64) {
	i := slices.IndexFunc(b.costs, func(c stepCosts) bool { return c.step == step })
	if i < 0 {
		i, b.costs = len(b.costs), append(b.costs, stepCosts{step: step})
	}
	b.costs[i].micros = append(b.costs[i].micros, micros)
	return b.costs[i].micros[0]
}

// sizeRun is a cluster with one number of partitions.
type sizeRun struct {
	*sizeBench
	cluster    cluster
	partitions int
	// probe writes one record to a small topic. Its longest wait shows whether a step delays other clients.
	probe func(context.Context) error
	rows  []kafkaComparisonRow
	// idleBytes has the anonymous memory of the steady nodes in each second of the idle time.
	idleBytes []int64
}

// measureSize also returns the rows of the steps before an error.
func (b *sizeBench) measureSize(ctx context.Context, partitions int) (_ []kafkaComparisonRow, err error) {
	dir := filepath.Join(b.dir, strconv.Itoa(partitions))
	if err := os.Mkdir(dir, 0o755); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	r := &sizeRun{sizeBench: b, cluster: cluster{name: "Moldau"}, partitions: partitions}
	defer r.cluster.kill()
	starting, cancel := context.WithTimeout(ctx, partLimit)
	defer cancel()
	if err := r.cluster.start(starting, dir, newMoldauCommandBuilder(b.moldau)); err != nil {
		return nil, err
	}
	t := r.cluster.asTargetBroker(clusterSize)
	topic, _, err := t.ensureTopic(starting)
	if err != nil {
		return nil, err
	}
	const backoff = 50 * time.Millisecond
	cl, err := t.newClient(kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.ProducerLinger(0),
		kgo.MetadataMinAge(backoff), kgo.RetryBackoffFn(func(int) time.Duration { return backoff }))
	if err != nil {
		return nil, err
	}
	defer cl.CloseAllowingRebalance()
	r.probe = func(ctx context.Context) error { return cl.ProduceSync(ctx, &kgo.Record{Topic: topic}).FirstErr() }
	if err := r.probe(starting); err != nil {
		return nil, err
	}
	err = r.measureSteps(ctx)
	return r.rows, err
}

// sizeStep is one thing that happens to the cluster.
type sizeStep struct {
	name string
	work func(context.Context) error
	kind sizeStepKind
}

type sizeStepKind int8

const (
	usualStep sizeStepKind = iota
	waitingStep
	idleStep // It has no probe.
	probeStep
	killStep
)

func (r *sizeRun) measureSteps(ctx context.Context) error {
	c, failing := &r.cluster, r.cluster.nodes[failingNode]
	var topics topicsFixture
	create := func(ctx context.Context) error {
		for range r.partitions / partitionsPerTopic {
			name, _, err := c.asTargetBroker(partitionsPerTopic).ensureTopic(ctx)
			if err != nil {
				return err
			}
			topics.topics, topics.sizes = append(topics.topics, name), append(topics.sizes, partitionsPerTopic)
		}
		return nil
	}
	fill := func(ctx context.Context) error {
		return errors.Join(topics.produceToEachPartition(ctx, c.asTargetBroker(0)), c.awaitPartitions(ctx, topics.topics, isInSync))
	}
	kill := func(ctx context.Context) error {
		return errors.Join(failing.kill(), c.awaitPartitions(ctx, topics.topics, hasOtherLeader))
	}
	restart := func(ctx context.Context) error {
		return errors.Join(failing.startWithoutWaiting(), c.awaitPartitions(ctx, topics.topics, isInSync))
	}
	for _, step := range []sizeStep{
		{"create", create, usualStep},
		{"one record into each", fill, usualStep},
		{"sync of the new logs", r.awaitSettled, waitingStep},
		{"idle", r.watchIdleMemory, idleStep},
		{"only the other producer", func(ctx context.Context) error { return retry.Sleep(ctx, r.idle/8) }, probeStep},
		{"leaders after kill -9", kill, killStep},
		{"in sync after the start that follows", restart, usualStep},
		{"clean stop", func(context.Context) error { return failing.stop() }, usualStep},
		{"in sync after a clean start", restart, usualStep},
	} {
		if err := r.measureStep(ctx, step); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
	}
	return nil
}

func (r *sizeRun) measureStep(ctx context.Context, step sizeStep) error {
	ctx, cancel := context.WithTimeout(ctx, partLimit+r.settle+r.idle)
	defer cancel()
	steady := cluster{nodes: r.cluster.nodes[:failingNode]}
	if r.profiles != "" && step.kind != waitingStep && step.kind != probeStep { // Each profile makes megabytes of garbage, so the nodes would not be idle.
		period := profilePeriod
		if step.kind == idleStep {
			period = r.idleTime() + time.Second
		}
		name := fmt.Sprintf("%d-%s", r.partitions, strings.ReplaceAll(step.name, " ", "-"))
		defer r.cluster.startProfiles(ctx, filepath.Join(r.profiles, name), period)()
	}
	var took, pause time.Duration
	cpu, err := steady.measureCPUTime(func() (err error) {
		if step.kind == idleStep {
			defer func(began time.Time) { took = time.Since(began) }(time.Now())
			return step.work(ctx)
		}
		took, pause, err = r.runBesideProbe(ctx, step.work)
		return err
	})
	if err != nil {
		return err
	}
	cpu /= failingNode
	add := func(what, format string, value float64, goals ...performanceGoal) {
		r.rows = append(r.rows, kafkaComparisonRow{step.name + ": " + what, format, []float64{value}, goals})
	}
	pauseGoals := []performanceGoal{{text: "≤ 500 ms", limit: 500}}
	switch step.kind {
	case idleStep:
		perReplica := func(bytes int64) float64 { return float64(bytes) / 1000 / float64(r.partitions) }
		add("CPU of a node", "%.1f %% of a core", 100*cpu.Seconds()/took.Seconds(), performanceGoal{text: "≤ 2 %", limit: 2})
		add("anonymous memory for a replica, least", "%.2f kB", perReplica(slices.Min(r.idleBytes)))
		add("anonymous memory for a replica, most", "%.2f kB", perReplica(slices.Max(r.idleBytes)), performanceGoal{text: "≤ 5 kB", limit: 5})
	case probeStep:
		add("CPU of a node", "%.1f %% of a core", 100*cpu.Seconds()/took.Seconds())
	case killStep:
		add("time", "%.1f s", took.Seconds(), performanceGoal{text: "≤ 2 s", limit: 2})
		pauseGoals = nil
	case usualStep:
		add("time", "%.1f s", took.Seconds())
	case waitingStep:
	}
	if step.kind != idleStep && step.kind != probeStep {
		cost := float64(cpu.Microseconds()) / float64(r.partitions)
		var goals []performanceGoal
		if first := r.addCost(step.name, cost); r.partitions != r.sizes[0] {
			goals = append(goals, performanceGoal{text: fmt.Sprintf("≤ 1.5 times that at %d", r.sizes[0]), limit: 1.5 * first})
		}
		add("CPU of a node for a partition", "%.0f µs", cost, goals...)
	}
	if step.kind != idleStep {
		add("the other producer's pause", "%.0f ms", pause.Seconds()*1000, pauseGoals...)
	}
	fmt.Fprintf(os.Stderr, "%d partitions: %s took %.1f s and %.1f s of a node's CPU, with a pause of %d ms\n", r.partitions, step.name, took.Seconds(), cpu.Seconds(), pause.Milliseconds())
	return nil
}

// idleTime is long at the size for which the targets are set. Go collects garbage at least every two minutes, and a
// shorter time could miss both the cost of that and the memory before it.
func (r *sizeRun) idleTime() time.Duration {
	if r.partitions == r.sizes[len(r.sizes)-1] {
		return r.idle
	}
	return r.idle / 8
}

func (r *sizeRun) watchIdleMemory(ctx context.Context) error {
	for range max(1, r.idleTime()/time.Second) {
		if err := retry.Sleep(ctx, time.Second); err != nil {
			return err
		}
		for _, p := range r.cluster.nodes[:failingNode] {
			memory, err := readProcessMemory(p.pid())
			if err != nil {
				return err
			}
			r.idleBytes = append(r.idleBytes, memory.anonBytes)
		}
	}
	return nil
}

// runBesideProbe returns how long work takes, and the longest wait of the probe meanwhile.
func (r *sizeRun) runBesideProbe(ctx context.Context, work func(context.Context) error) (took, pause time.Duration, _ error) {
	working, end := context.WithCancel(ctx)
	defer end()
	result, err := runWorkers(ctx, 0, 2, func(ctx context.Context, worker int, sum *workerResult) error {
		if worker == 0 {
			defer end()
			defer func(began time.Time) { took = time.Since(began) }(time.Now())
			return work(ctx)
		}
		for ok := true; ok; ok = retry.Sleep(working, 50*time.Millisecond) == nil {
			began := time.Now()
			if err := r.probe(ctx); err != nil {
				return err
			}
			sum.latency.Add(time.Since(began))
		}
		return nil
	})
	return took, result.Latency.Max, err
}

// awaitSettled waits until each node has synced the creation of all its logs. Only such logs are in its checkpoint of high
// watermarks, whose second line counts them.
func (r *sizeRun) awaitSettled(ctx context.Context) error {
	for _, p := range r.cluster.nodes {
		for {
			var version, logs int
			text, _ := os.ReadFile(filepath.Join(p.data, "replication-offset-checkpoint"))             // It may not exist yet.
			if _, err := fmt.Sscan(string(text), &version, &logs); err == nil && logs > r.partitions { // One is the checksum.
				break
			}
			if err := retry.Sleep(ctx, time.Second); err != nil {
				return err
			}
		}
	}
	return retry.Sleep(ctx, r.settle)
}

// awaitPartitions waits until isDone holds for all partitions of the topics at once. It asks for one topic at a time, and
// stays with that topic until it is done. If it asked for all of them again and again, its own cost would grow with the square.
func (c *cluster) awaitPartitions(ctx context.Context, topics []string, isDone func(kmsg.MetadataResponseTopicPartition) bool) error {
	cl, err := c.nodes[0].asTargetBroker().newClient()
	if err != nil {
		return err
	}
	defer cl.CloseAllowingRebalance()
	isOpen := func(p kmsg.MetadataResponseTopicPartition) bool { return !isDone(p) }
	for i, done := 0, 0; done < len(topics); {
		req := kmsg.NewPtrMetadataRequest()
		req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topics[i]}}
		resp, err := req.RequestWith(ctx, cl.SeedBrokers()[0])
		if err == nil && len(resp.Topics) == 1 && resp.Topics[0].ErrorCode == 0 && !slices.ContainsFunc(resp.Topics[0].Partitions, isOpen) {
			i, done = (i+1)%len(topics), done+1
			continue
		}
		if done = 0; retry.Sleep(ctx, 50*time.Millisecond) != nil {
			return errors.Join(fmt.Errorf("wait for the partitions of %s: %w", topics[i], context.Cause(ctx)), err)
		}
	}
	return nil
}

func isInSync(p kmsg.MetadataResponseTopicPartition) bool { return len(p.ISR) == len(p.Replicas) }

func hasOtherLeader(p kmsg.MetadataResponseTopicPartition) bool {
	return p.Leader >= 0 && p.Leader != failingNode
}
