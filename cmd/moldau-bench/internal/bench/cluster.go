package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
)

// clusterBench compares a Moldau cluster with an Apache Kafka cluster.
type clusterBench struct {
	scale                              float64
	moldau, apache, kfake, dir, report string

	parts      []string
	busy       []int
	partitions int
	idle       time.Duration
	// rounds and apacheRounds say how often each outage is measured.
	rounds, apacheRounds int

	progress  io.Writer
	clusters  []*cluster // Moldau's, then Apache Kafka's if it is measured.
	freeHosts []string   // The hosts from createNetwork that have no node yet.
	filled    bool       // ensurePartitionsPopulated has already run.
}

// clusterMeasurementGroup is a group of measurements with its own section in the report.
type clusterMeasurementGroup struct {
	name, title string
	withApache  bool
	measure     func(*clusterBench, context.Context) ([]kafkaComparisonRow, error)
}

// clusterParts lists the sections of the benchmark in the order in which they run. "idle" must run
// before "restart". Some minutes after a restart, partition leadership moves back to the restarted
// node, and that would disturb the idle measurement.
var clusterParts = []clusterMeasurementGroup{
	{"small", "Batches of 16 KiB", true, (*clusterBench).measureSmallBatches}, // First: its many requests warm the JVM.
	{"speed", "Speed", true, (*clusterBench).measureSpeed},
	{"one", "One waiting client", true, (*clusterBench).measureOneClient},
	{"move", "A throttled move", true, (*clusterBench).measureThrottledMove},
	{"failover", "A producer's longest pause", true, (*clusterBench).measureFailover},
	{"freeze", "A producer's longest pause at a frozen node", true, (*clusterBench).measureFreeze},
	{"cut", "A producer's longest pause at a node that is cut off", true, (*clusterBench).measureCutOff},
	{"idle", "Idle partitions", false, (*clusterBench).measureIdleResourceUsage},
	{"restart", "Restart with many partitions", false, (*clusterBench).measureNodeRestart},
}

// partLimit is the timeout for starting a cluster and for each section of the benchmark. The length that
// the flags give to a section is added.
const partLimit = 8 * time.Minute

func newClusterBenchCommand() *cobra.Command {
	var b clusterBench
	cmd := &cobra.Command{
		Use:    "cluster",
		Hidden: true,
		Short:  "Measure three nodes of this broker and three of Apache Kafka (make check WHAT=speed/cluster)",
		Args:   cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if b.dir, err = os.MkdirTemp(b.dir, "moldau-bench-"); err != nil {
				return err
			}
			defer func() { err = errors.Join(err, os.RemoveAll(b.dir)) }()
			b.progress = cmd.ErrOrStderr()
			return b.run(cmd.Context(), cmd.OutOrStdout())
		},
	}
	set := cmd.Flags()
	set.Float64Var(&b.scale, "scale", 1, "a factor for the length of each run that measures speed")
	set.StringVar(&b.moldau, "moldau", "bin/moldau", "the `program` of this broker")
	set.StringVar(&b.apache, "apache", "", "the `directory` that compat/apache/control has filled (default: leave Apache Kafka out)")
	set.StringVar(&b.kfake, "kfake", "", "the `program` built from compat/kfake (default: leave kfake out)")
	set.StringVar(&b.dir, "dir", "", "the `directory` for the data of the brokers (default: the system's temporary one)")
	set.StringVar(&b.report, "report", "", "replace the sections of the measured parts in this Markdown `file`")
	set.StringSliceVar(&b.parts, "parts", []string{"small", "speed", "one", "move", "failover", "freeze", "restart"}, "some of "+listClusterParts())
	set.IntVar(&b.rounds, "rounds", 20, "how often the parts failover, freeze and cut measure each outage")
	set.IntVar(&b.apacheRounds, "apache-rounds", 3, "the same for Apache Kafka, whose outages and restarts take longer")
	set.IntSliceVar(&b.busy, "busy", []int{6, 600, 10_000}, "the numbers of partitions for the part speed")
	set.IntVar(&b.partitions, "partitions", 10_000, "the number of partitions for the parts idle and restart")
	set.DurationVar(&b.idle, "idle", 10*time.Minute, "the length of the part idle")
	return cmd
}

func listClusterParts() string {
	var names []string
	for _, p := range clusterParts {
		names = append(names, p.name)
	}
	return strings.Join(names, ", ")
}

// run runs the selected sections of the benchmark. A missed performance target appears in the report, but is no error.
func (b *clusterBench) run(ctx context.Context, out io.Writer) (err error) {
	parts := slices.DeleteFunc(slices.Clone(clusterParts), func(p clusterMeasurementGroup) bool { return !slices.Contains(b.parts, p.name) })
	if len(parts) == 0 || len(parts) != len(b.parts) {
		return fmt.Errorf("--parts %v: use some of %s, each at most once", b.parts, listClusterParts())
	}
	if min(b.rounds, b.apacheRounds) < 1 {
		return errors.New("--rounds and --apache-rounds must be at least 1")
	}
	if slices.Contains(b.parts, "cut") {
		if len(parts) > 1 {
			return errors.New("--parts: name cut alone, because its network would change the figures of the other parts")
		}
		if os.Getenv(insideVariable) == "" {
			return rerunInNamespaces(ctx, out, "--dir", b.dir)
		}
		if b.freeHosts, err = createNetwork(ctx, 2*clusterSize); err != nil {
			return err
		}
	}
	defer b.killClustersExceptFirstN(0)
	if err := b.startCluster(ctx, "Moldau", newMoldauCommandBuilder(b.moldau)); err != nil {
		return err
	}
	if b.apache != "" && parts[0].withApache {
		if err := b.startCluster(ctx, nameApache, newKafkaCommandBuilder(b.apache)); err != nil {
			return err
		}
	}
	for _, part := range parts {
		err = errors.Join(err, b.runSection(ctx, part, out))
	}
	return err
}

// startCluster starts a cluster.
func (b *clusterBench) startCluster(ctx context.Context, name string, command nodeCommandBuilder) error {
	ctx, cancel := context.WithTimeout(ctx, partLimit)
	defer cancel()
	c := &cluster{name: name}
	if len(b.freeHosts) > 0 {
		c.hosts, b.freeHosts = b.freeHosts[:clusterSize], b.freeHosts[clusterSize:]
	}
	b.clusters = append(b.clusters, c)
	return c.start(ctx, b.dir, command)
}

// killClustersExceptFirstN kills all but the first n clusters.
func (b *clusterBench) killClustersExceptFirstN(n int) {
	for _, c := range b.clusters[n:] {
		c.kill()
	}
	b.clusters = b.clusters[:n]
}

// runSection runs one section of the benchmark, prints the results and writes them to the report.
func (b *clusterBench) runSection(ctx context.Context, part clusterMeasurementGroup, out io.Writer) error {
	limit := partLimit
	switch part.name {
	case "speed":
		limit *= time.Duration(max(len(b.busy), 1))
	case "idle":
		limit += b.idle
	case "failover", "freeze", "cut":
		limit += time.Duration(b.rounds+b.apacheRounds) * time.Minute
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if !part.withApache {
		b.killClustersExceptFirstN(1)
	}
	figures, err := part.measure(b, ctx)
	if err != nil {
		err = fmt.Errorf("%s: %w", part.name, err)
	}
	if len(figures) == 0 {
		return err
	}
	body := describeRun(b.scale) + "\n\n" + formatKafkaComparisonTable(figures)
	fmt.Fprint(out, setMarkdownSection("", part.title, body))
	return errors.Join(err, writeReportSection(b.report, part.title, body)) // A late failure must not cost the earlier rows.
}
