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
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/retry"
)

// sizeBench measures what each step in the life of a cluster costs, for several numbers of partitions.
type sizeBench struct {
	kafkaComparisonOptions
	sizes        []int
	settle, idle time.Duration

	// firstCosts has the CPU time for a partition at the first size, by step. Later sizes are judged against it.
	firstCosts map[string]float64
}

// partitionsPerTopic is the size of the topics.
const partitionsPerTopic = 1000

// failingNode is killed and stopped. Only the nodes before it are measured, because they run all the time.
const failingNode = clusterSize - 1

func newSizeBenchCommand() *cobra.Command {
	b := sizeBench{firstCosts: map[string]float64{}}
	cmd := b.newCommand("size", "three nodes of this broker with more and more partitions", b.run)
	set := cmd.Flags()
	set.IntSliceVar(&b.sizes, "partitions", []int{10_000, 50_000, 100_000}, "the numbers of partitions, each a multiple of 1000")
	set.DurationVar(&b.settle, "settle", time.Minute, "the time in which the nodes can sync their new logs")
	set.DurationVar(&b.idle, "idle", 30*time.Second, "for how long the idle nodes are measured")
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
	return nil
}

// sizeRun is a cluster with one number of partitions.
type sizeRun struct {
	*sizeBench
	cluster    cluster
	partitions int
	// probe writes one record to a small topic. Its longest wait shows whether a step delays other clients.
	probe func(context.Context) error
	rows  []kafkaComparisonRow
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
	idleStep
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
		return errors.Join(topics.produceToEachPartition(ctx, c.asTargetBroker(0)), c.awaitReplicasInSync(ctx, 0))
	}
	restart := func(ctx context.Context) error {
		return errors.Join(failing.startWithoutWaiting(), c.awaitReplicasInSync(ctx, 0))
	}
	for _, step := range []sizeStep{
		{"create", create, usualStep},
		{"one record into each", fill, usualStep},
		{"the time after that", func(ctx context.Context) error { return retry.Sleep(ctx, r.settle) }, waitingStep},
		{"idle", func(ctx context.Context) error { return retry.Sleep(ctx, r.idle) }, idleStep},
		{"leaders after kill -9", func(ctx context.Context) error { return errors.Join(failing.kill(), c.awaitOtherLeaders(ctx)) }, killStep},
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
	var took, pause time.Duration
	cpu, err := steady.measureCPUTime(func() (err error) {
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
		memory, err := readProcessMemory(steady.nodes[0].pid())
		if err != nil {
			return err
		}
		add("CPU of a node", "%.1f %% of a core", 100*cpu.Seconds()/took.Seconds(), performanceGoal{text: "≤ 2 %", limit: 2})
		add("anonymous memory for a replica", "%.1f kB", float64(memory.anonBytes)/1000/float64(r.partitions), performanceGoal{text: "≤ 5 kB", limit: 5})
	case killStep:
		add("time", "%.1f s", took.Seconds(), performanceGoal{text: "≤ 2 s", limit: 2})
		pauseGoals = nil
	case usualStep:
		add("time", "%.1f s", took.Seconds())
	case waitingStep:
	}
	if step.kind != idleStep {
		cost := float64(cpu.Microseconds()) / float64(r.partitions)
		var goals []performanceGoal
		if first, ok := r.firstCosts[step.name]; ok {
			goals = append(goals, performanceGoal{text: fmt.Sprintf("≤ 1.5 times that at %d", r.sizes[0]), limit: 1.5 * first})
		} else {
			r.firstCosts[step.name] = cost
		}
		add("CPU of a node for a partition", "%.0f µs", cost, goals...)
	}
	add("the other producer's pause", "%.0f ms", pause.Seconds()*1000, pauseGoals...)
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

// awaitOtherLeaders waits until each partition has a leader that is not failingNode.
func (c *cluster) awaitOtherLeaders(ctx context.Context) error {
	lacksLeader := func(t kmsg.MetadataResponseTopic) bool {
		return slices.ContainsFunc(t.Partitions, func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader < 0 || p.Leader == failingNode })
	}
	for {
		resp, err := c.sendRequest(ctx, 0, kmsg.NewPtrMetadataRequest())
		if err == nil && !slices.ContainsFunc(resp.(*kmsg.MetadataResponse).Topics, lacksLeader) {
			return nil
		}
		if err := retry.Sleep(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}
