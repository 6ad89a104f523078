package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/retry"
)

// growthSettings turn on all that reads the whole state of a cluster. The nodes log in to the controllers, because they must be
// super users there, while the clients must not: their requests would skip the ACLs.
const growthSettings = `moldau.remote.url=file://%s
moldau.backup.enable=true
moldau.backup.interval.ms=%d
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
allow.everyone.if.no.acl.found=true
super.users=User:node
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT
sasl.mechanism.controller.protocol=PLAIN
listener.name.controller.sasl.enabled.mechanisms=PLAIN
listener.name.controller.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
  username="node" password="bench" user_node="bench";
`

// growthFactors are the sizes of a measurement, as multiples of growthKind.first.
var growthFactors = []int{1, 10, 100}

// growthBench lets one kind of thing grow in a cluster, and measures what it costs at each size.
type growthBench struct {
	kafkaComparisonOptions
	kinds []string
}

func newGrowthBenchCommand() *cobra.Command {
	var b growthBench
	cmd := b.newCommand("growth", "three nodes with 1, 10 and 100 times the topics, groups and other things", b.run)
	var all []string
	for _, k := range growthKinds {
		all = append(all, k.name)
	}
	cmd.Flags().StringSliceVar(&b.kinds, "kinds", all, "what grows")
	return cmd
}

func (b *growthBench) run(ctx context.Context, out io.Writer) error {
	for _, name := range b.kinds {
		i := slices.IndexFunc(growthKinds, func(k growthKind) bool { return k.name == name })
		if i < 0 {
			return fmt.Errorf("--kinds %s: see --help for the kinds", name)
		}
		costs, err := b.measureKind(ctx, growthKinds[i])
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if err := b.writeSection(out, growthKinds[i].title, formatGrowthTable(costs)); err != nil {
			return err
		}
	}
	return nil
}

// growthCost is what a cluster costs at one size. The CPU times are those of all nodes together.
type growthCost struct {
	size          int
	addCPU        time.Duration // For each thing that was added since the size before.
	pause         time.Duration // The longest wait of another producer, while things were added and afterwards.
	idleCores     float64
	recordCPU     time.Duration
	metrics, page time.Duration
	anonBytes     int64 // Of the first node.
}

func formatGrowthTable(costs []growthCost) string {
	var b strings.Builder
	row := func(name, format string, value func(growthCost) float64) {
		b.WriteString("| " + name + " |")
		for _, c := range costs {
			fmt.Fprintf(&b, " "+format+" |", value(c))
		}
		b.WriteString("\n")
	}
	row("", "%.0f", func(c growthCost) float64 { return float64(c.size) })
	b.WriteString("|---|" + strings.Repeat("--:|", len(costs)) + "\n")
	row("CPU to add one", "%.0f µs", func(c growthCost) float64 { return c.addCPU.Seconds() * 1e6 })
	row("longest wait of another producer", "%.0f ms", func(c growthCost) float64 { return c.pause.Seconds() * 1e3 })
	row("CPU beside only that producer", "%.1f %%", func(c growthCost) float64 { return c.idleCores * 100 })
	row("CPU for one record in another topic", "%.0f µs", func(c growthCost) float64 { return c.recordCPU.Seconds() * 1e6 })
	row("time of `/metrics`", "%.0f ms", func(c growthCost) float64 { return c.metrics.Seconds() * 1e3 })
	row("time of the console's page", "%.0f ms", func(c growthCost) float64 { return c.page.Seconds() * 1e3 })
	row("anonymous memory of a node", "%.0f MiB", func(c growthCost) float64 { return float64(c.anonBytes) / (1 << 20) })
	return b.String()
}

// backupInterval is also the length of the idle measurement, so that it contains one round of the backup.
func (b *growthBench) backupInterval() time.Duration {
	return time.Duration(b.scale * float64(10*time.Second))
}

func (b *growthBench) measureKind(ctx context.Context, kind growthKind) (costs []growthCost, err error) {
	ctx, cancel := context.WithTimeout(ctx, partLimit)
	defer cancel()
	dir, err := os.MkdirTemp(b.dir, "cluster")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	store, err := filepath.Abs(filepath.Join(dir, "backup"))
	if err == nil {
		err = os.Mkdir(store, 0o755)
	}
	if err != nil {
		return nil, err
	}
	c := &cluster{name: "Moldau", settings: fmt.Sprintf(growthSettings, store, b.backupInterval().Milliseconds())}
	defer c.kill()
	if err := c.start(ctx, dir, newMoldauCommandBuilder(b.moldau)); err != nil {
		return nil, err
	}
	g, err := newGrowingCluster(ctx, c)
	if err != nil {
		return nil, err
	}
	defer g.close()
	// The first thing also creates the topic of its coordinator, which is no part of the growth.
	if err := kind.add(g, ctx, 0, 1); err != nil {
		return nil, err
	}
	have := 1
	for _, factor := range growthFactors {
		cost, err := b.measureStep(ctx, g, kind, have, kind.first*factor)
		if err != nil {
			return nil, fmt.Errorf("at %d: %w", cost.size, err)
		}
		costs, have = append(costs, cost), cost.size
	}
	return costs, nil
}

func (b *growthBench) measureStep(ctx context.Context, g *growingCluster, kind growthKind, have, size int) (cost growthCost, err error) {
	cost.size = size
	cost.pause, err = g.measureLongestWait(ctx, func() error {
		cpu, err := g.measureCPUTime(func() error {
			// Work that the nodes do after their answer, such as the backup, belongs to the growth.
			return errors.Join(kind.add(g, ctx, have, size), g.awaitReplicasInSync(ctx, 0), retry.Sleep(ctx, b.backupInterval()))
		})
		if err != nil {
			return err
		}
		cost.addCPU = cpu / time.Duration(size-have)
		cpu, err = g.measureCPUTime(func() error { return retry.Sleep(ctx, b.backupInterval()) })
		if err != nil {
			return err
		}
		cost.idleCores = cpu.Seconds() / b.backupInterval().Seconds()
		memory, err := readProcessMemory(g.nodes[0].pid())
		if err != nil {
			return err
		}
		cost.anonBytes = memory.anonBytes
		if cost.metrics, err = timePage(ctx, "http://"+g.admins[0]+"/metrics"); err != nil {
			return err
		}
		cost.page, err = timePage(ctx, "http://"+g.admins[0]+kind.page)
		return err
	})
	if err != nil {
		return cost, err
	}
	const records = 2000
	cpu, err := g.measureCPUTime(func() (err error) {
		for i := 0; i < records && err == nil; i++ {
			err = g.writeOtherRecord(ctx)
		}
		return err
	})
	cost.recordCPU = cpu / records
	return cost, err
}

func (g *growingCluster) writeOtherRecord(ctx context.Context) error {
	return g.other.ProduceSync(ctx, kgo.StringRecord("other")).FirstErr()
}

// measureLongestWait writes ten records a second to another topic while work runs.
func (g *growingCluster) measureLongestWait(ctx context.Context, work func() error) (time.Duration, error) {
	working, end := context.WithCancel(ctx)
	defer end()
	r, err := runWorkers(ctx, 0, 2, func(ctx context.Context, worker int, sum *workerResult) error {
		if worker == 0 {
			defer end()
			return work()
		}
		for retry.Sleep(working, 100*time.Millisecond) == nil {
			began := time.Now()
			if err := g.writeOtherRecord(ctx); err != nil {
				return err
			}
			sum.latency.Add(time.Since(began))
		}
		return nil
	})
	return r.Latency.Max, err
}

func timePage(ctx context.Context, url string) (time.Duration, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, http.NoBody)
	if err != nil {
		return 0, err
	}
	began := time.Now()
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return 0, fmt.Errorf("GET %s: %s", url, resp.Status)
	}
	_, err = io.Copy(io.Discard, resp.Body)
	return time.Since(began), err
}
