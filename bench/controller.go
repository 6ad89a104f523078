package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/retry"
)

// controllerBench measures the controllers of a cluster that is too large for one machine. Three processes are only
// controllers, and the brokers are simulated.
type controllerBench struct {
	kafkaComparisonOptions
	partitions, brokerCount int
	profiles                string

	cluster cluster
	brokers []*simulatedBroker // Those that run.
	active  int                // The id of the active controller.
	rows    []kafkaComparisonRow
}

const controllerSettings = `process.roles=controller
node.id=%d
controller.quorum.voters=%s
listeners=CONTROLLER://%s
controller.listener.names=CONTROLLER
moldau.admin.listener=%s
`

func newControllerBenchCommand() *cobra.Command {
	var b controllerBench
	cmd := b.newCommand("controller", "the controllers of a large cluster, with simulated brokers", b.run)
	set := cmd.Flags()
	set.IntVar(&b.partitions, "partitions", 1_000_000, "the number of partitions, a multiple of 1000")
	set.IntVar(&b.brokerCount, "brokers", 200, "the number of brokers")
	set.StringVar(&b.profiles, "profiles", "", "write the controllers' profiles of each step to this `directory`")
	return cmd
}

func (b *controllerBench) run(ctx context.Context, out io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, 2*partLimit)
	defer cancel()
	defer b.cluster.kill()
	defer func() {
		for _, broker := range b.brokers {
			broker.stop()
		}
	}()
	if err := b.start(ctx); err != nil {
		return err
	}
	if err := b.measureSteps(ctx); err != nil {
		fmt.Fprint(out, formatKafkaComparisonTable(b.rows))
		return err
	}
	return b.writeReportSection(out, fmt.Sprintf("Controllers with %d partitions and %d brokers", b.partitions, b.brokerCount), b.rows)
}

func (b *controllerBench) start(ctx context.Context) error {
	addrs, err := freeAddrs(2 * clusterSize)
	if err != nil {
		return err
	}
	c := &b.cluster
	c.admins = addrs[clusterSize:]
	var voters []string
	for id := range clusterSize {
		voters = append(voters, fmt.Sprintf("%d@%s", id, addrs[id]))
	}
	for id := range clusterSize {
		p := &brokerProcess{name: fmt.Sprint("controller ", id), addr: addrs[id]}
		settings := fmt.Sprintf(controllerSettings, id, strings.Join(voters, ","), p.addr, c.admins[id])
		if err := p.startWithSettings(ctx, b.dir, settings, newMoldauCommandBuilder(b.moldau)); err != nil {
			return err
		}
		c.nodes = append(c.nodes, p)
	}
	if err := b.awaitReady(ctx, 0); err != nil {
		return err
	}
	meta, err := os.ReadFile(filepath.Join(c.nodes[0].data, "meta.properties"))
	if err != nil {
		return err
	}
	_, clusterID, _ := strings.Cut(string(meta), "cluster.id=")
	clusterID, _, _ = strings.Cut(clusterID, "\n")
	for i := range b.brokerCount {
		broker, err := startSimulatedBroker(ctx, c, clusterID, int32(clusterSize+i))
		if err != nil {
			return err
		}
		b.brokers = append(b.brokers, broker)
	}
	return b.awaitOtherController(ctx, -1)
}

func (b *controllerBench) measureSteps(ctx context.Context) error {
	c, killed := &b.cluster, 0
	for _, step := range []struct {
		name string
		work func(context.Context) error
	}{
		{"create, until all brokers have the records", b.createTopics},
		{"", func(ctx context.Context) error { return retry.Sleep(ctx, 25*time.Second) }}, // For the last snapshot.
		{"kill -9 of a broker, until all others have the new leaders and ISRs", b.killBroker},
		{"kill -9 of the active controller, until the next has answered all brokers' heartbeats", func(ctx context.Context) error {
			killed = b.active
			return errors.Join(b.addMemory("the active controller"), c.nodes[killed].kill(), b.awaitOtherController(ctx, killed))
		}},
		{"start of that controller, until it is ready", func(ctx context.Context) error {
			return errors.Join(c.nodes[killed].startWithoutWaiting(), b.awaitReady(ctx, killed))
		}},
	} {
		stopProfiles := func() {}
		if b.profiles != "" {
			stopProfiles = c.startProfiles(ctx, filepath.Join(b.profiles, fmt.Sprint("step", len(b.rows))), profilePeriod)
		}
		began := time.Now()
		err := step.work(ctx)
		took := time.Since(began)
		if stopProfiles(); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
		if step.name != "" {
			b.add(step.name, "%.1f s", took.Seconds())
		}
	}
	snapshots := b.findInLogs(`metadata snapshot written.* took_ms=(\d+)`)
	if len(snapshots) > 0 {
		b.add("the longest snapshot", "%.1f s", float64(slices.Max(snapshots))/1000)
	}
	b.add("brokers fenced by mistake", "%.0f", float64(len(b.findInLogs(fencedPattern))-1), performanceGoal{text: "none"})
	b.add("elections beyond the first and the one after the kill", "%.0f", float64(len(slices.Compact(b.findInLogs(`elected a leader.* epoch=(\d+)`)))-2), performanceGoal{text: "none"})
	return nil
}

const fencedPattern = `a broker was fenced broker=(\d+)`

func (b *controllerBench) add(name, format string, value float64, goals ...performanceGoal) {
	b.rows = append(b.rows, kafkaComparisonRow{name, format, []float64{value}, goals})
}

func (b *controllerBench) addMemory(of string) error {
	m, err := readProcessMemory(b.cluster.nodes[b.active].pid())
	b.add("anonymous memory of "+of, "%.0f MiB", float64(m.anonBytes)/(1<<20))
	return err
}

// findInLogs returns, in ascending order, the number of the pattern's group for each match in the controllers' logs.
func (b *controllerBench) findInLogs(pattern string) (numbers []int) {
	for _, p := range b.cluster.nodes {
		text, _ := os.ReadFile(p.log) // The start has created it.
		for _, match := range regexp.MustCompile(pattern).FindAllSubmatch(text, -1) {
			n, _ := strconv.Atoi(string(match[1])) // The group has only digits.
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)
	return numbers
}

func (b *controllerBench) createTopics(ctx context.Context) error {
	for i := range b.partitions / partitionsPerTopic {
		req := kmsg.NewPtrCreateTopicsRequest()
		req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: fmt.Sprint("topic-", i), NumPartitions: partitionsPerTopic, ReplicationFactor: 3}}
		resp, err := b.cluster.sendRequest(ctx, b.active, req)
		if err != nil {
			return err
		}
		if err := kerr.ErrorForCode(resp.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode); err != nil {
			return fmt.Errorf("topic %d: %w", i, err)
		}
	}
	return b.awaitBrokersAtEnd(ctx)
}

func (b *controllerBench) killBroker(ctx context.Context) error {
	victim := b.brokers[0]
	b.brokers = b.brokers[1:]
	victim.stop()
	if err := await(ctx, "the fencing", func() bool { return slices.Contains(b.findInLogs(fencedPattern), int(victim.id)) }); err != nil {
		return err
	}
	return b.awaitBrokersAtEnd(ctx)
}

// awaitBrokersAtEnd waits until all brokers have fetched what is committed now.
func (b *controllerBench) awaitBrokersAtEnd(ctx context.Context) error {
	quorum, err := b.cluster.describeQuorumAt(ctx, b.active)
	if err != nil {
		return err
	}
	return b.awaitBrokers(ctx, "the brokers' fetches", func(broker *simulatedBroker) bool { return broker.offset.Load() >= quorum.HighWatermark })
}

// awaitOtherController waits until one controller that is not "gone" has answered all brokers, and notes it as active.
func (b *controllerBench) awaitOtherController(ctx context.Context, gone int) error {
	return b.awaitBrokers(ctx, "the brokers' heartbeats", func(broker *simulatedBroker) bool {
		b.active = int(b.brokers[0].heardFrom.Load())
		return b.active >= 0 && b.active != gone && int(broker.heardFrom.Load()) == b.active
	})
}

func (b *controllerBench) awaitBrokers(ctx context.Context, what string, isDone func(*simulatedBroker) bool) error {
	return await(ctx, what, func() bool {
		return !slices.ContainsFunc(b.brokers, func(broker *simulatedBroker) bool { return !isDone(broker) })
	})
}

func (b *controllerBench) awaitReady(ctx context.Context, id int) error {
	return await(ctx, "the start", func() bool { return download(ctx, "http://"+b.cluster.admins[id]+"/readyz", os.DevNull) == nil })
}

func await(ctx context.Context, what string, isDone func() bool) error {
	for !isDone() {
		if err := retry.Sleep(ctx, 20*time.Millisecond); err != nil {
			return fmt.Errorf("wait for %s: %w", what, err)
		}
	}
	return nil
}
