package bench

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/internal/retry"
)

// ensurePartitionsPopulated creates many partitions on the Moldau cluster, writes one record to each, and
// returns the cluster. Later calls reuse the partitions.
func (b *clusterBench) ensurePartitionsPopulated(ctx context.Context) (*cluster, error) {
	c := b.clusters[0]
	if !b.filled {
		topics, err := createTopicsFixture(ctx, c.asTargetBroker(0), b.partitions)
		if err != nil {
			return nil, err
		}
		if err := topics.produceToEachPartition(ctx, c.asTargetBroker(0)); err != nil {
			return nil, err
		}
		b.filled = true
	}
	return c, c.awaitReplicasInSync(ctx, 0)
}

// measureNodeRestart measures a controlled restart of one node.
func (b *clusterBench) measureNodeRestart(ctx context.Context) ([]kafkaComparisonRow, error) {
	c, err := b.ensurePartitionsPopulated(ctx)
	if err != nil {
		return nil, err
	}
	began := time.Now()
	if err := c.nodes[0].stop(); err != nil {
		return nil, err
	}
	stopped := time.Since(began)
	if err := c.startNodeAndAwaitISR(ctx, 0); err != nil {
		return nil, err
	}
	took := time.Since(began)
	resident, err := c.measureMaxNodeMemory()
	return []kafkaComparisonRow{
		{fmt.Sprintf("%d partitions: from SIGTERM until all replicas are in sync", b.partitions), "%.2f s", []float64{took.Seconds()}, []performanceGoal{{text: "≤ 5 s", limit: 5}}},
		{"of that, until the process has ended", "%.2f s", []float64{stopped.Seconds()}, nil},
		resident,
	}, err
}

// measureIdleResourceUsage measures the cluster while no client uses it.
func (b *clusterBench) measureIdleResourceUsage(ctx context.Context) ([]kafkaComparisonRow, error) {
	c, err := b.ensurePartitionsPopulated(ctx)
	if err != nil {
		return nil, err
	}
	before, err := c.countISRChanges(ctx)
	if err != nil {
		return nil, err
	}
	cpu, err := c.measureCPUTime(func() error { return contextCauseOr(ctx, retry.Sleep(ctx, b.idle)) })
	if err != nil {
		return nil, err
	}
	// The ISR change counter includes only changes that leaders propose. If the controller removed a
	// replica from the ISR, the counter shows that only after the leader adds the replica back. So
	// wait until all replicas are in sync before reading the counter.
	if err := c.awaitReplicasInSync(ctx, 0); err != nil {
		return nil, err
	}
	after, err := c.countISRChanges(ctx)
	if err != nil {
		return nil, err
	}
	resident, err := c.measureMaxNodeMemory()
	return []kafkaComparisonRow{
		{fmt.Sprintf("%d partitions: ISR changes in %s", b.partitions, b.idle), "%.0f", []float64{after - before}, []performanceGoal{{text: "none"}}},
		{"CPU of all nodes", "%.1f %% of a core", []float64{100 * cpu.Seconds() / b.idle.Seconds()}, nil},
		resident,
	}, err
}

// measureMaxNodeMemory reads the resident memory of each node and returns the largest value as a
// report row.
func (c *cluster) measureMaxNodeMemory() (kafkaComparisonRow, error) {
	var most int64
	for _, p := range c.nodes {
		m, err := readProcessMemory(p.pid())
		if err != nil {
			return kafkaComparisonRow{}, err
		}
		most = max(most, m.anonBytes+m.fileBytes)
	}
	return kafkaComparisonRow{"resident memory of the largest node afterwards", "%.0f MiB", []float64{float64(most) / (1 << 20)}, []performanceGoal{{text: "≤ 200 MiB", limit: 200}}}, nil
}

// countISRChanges returns how many changes of in-sync replicas the leaders have proposed.
func (c *cluster) countISRChanges(ctx context.Context) (sum float64, err error) {
	for _, addr := range c.admins {
		n, err := scrapePrometheusMetric(ctx, addr, "moldau_replica_isr_proposals_total")
		if err != nil {
			return 0, err
		}
		sum += n
	}
	return sum, nil
}

// scrapePrometheusMetric reads the value of a Prometheus metric from a node. The metric must have no labels.
func scrapePrometheusMetric(ctx context.Context, addr, name string) (float64, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/metrics", http.NoBody)
	if err != nil {
		return 0, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, err
	}
	defer func() { _ = resp.Body.Close() }()
	lines := bufio.NewScanner(resp.Body)
	for lines.Scan() {
		if value, ok := strings.CutPrefix(lines.Text(), name+" "); ok {
			return strconv.ParseFloat(value, 64)
		}
	}
	return 0, errors.Join(fmt.Errorf("%s has no metric %s", req.URL, name), lines.Err())
}
