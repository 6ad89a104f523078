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
)

// fillPartitions creates many partitions with one record each on the Moldau cluster, unless
// that was already done, and returns the cluster.
func (b *clusterBench) fillPartitions(ctx context.Context) (*cluster, error) {
	c := b.clusters[0]
	if !b.filled {
		topics, err := makePartitions(ctx, c.target(0), b.partitions)
		if err != nil {
			return nil, err
		}
		if err := topics.produce(ctx, c.target(0)); err != nil {
			return nil, err
		}
		b.filled = true
	}
	return c, c.awaitInSync(ctx, 0)
}

// restartNode measures a controlled restart of one node.
func (b *clusterBench) restartNode(ctx context.Context) ([]clusterRow, error) {
	c, err := b.fillPartitions(ctx)
	if err != nil {
		return nil, err
	}
	began := time.Now()
	if err := c.nodes[0].stop(); err != nil {
		return nil, err
	}
	stopped := time.Since(began)
	if err := c.rejoin(ctx, 0); err != nil {
		return nil, err
	}
	took := time.Since(began)
	resident, err := c.residentMemory()
	return []clusterRow{
		{fmt.Sprintf("%d partitions: from SIGTERM until all replicas are in sync", b.partitions), "%.2f s", []float64{took.Seconds()}, []goal{{text: "≤ 5 s", limit: 5}}},
		{"of that, until the process has ended", "%.2f s", []float64{stopped.Seconds()}, nil},
		resident,
	}, err
}

// idlePartitions measures the cluster while no client uses it.
func (b *clusterBench) idlePartitions(ctx context.Context) ([]clusterRow, error) {
	c, err := b.fillPartitions(ctx)
	if err != nil {
		return nil, err
	}
	before, err := c.isrChanges(ctx)
	if err != nil {
		return nil, err
	}
	cpu, err := c.cpuDuring(func() error { return pause(ctx, b.idle) })
	if err != nil {
		return nil, err
	}
	// Wait until all replicas are in sync: if the controller removed a replica from the ISR,
	// adding it back is counted as an ISR change.
	if err := c.awaitInSync(ctx, 0); err != nil {
		return nil, err
	}
	after, err := c.isrChanges(ctx)
	if err != nil {
		return nil, err
	}
	resident, err := c.residentMemory()
	return []clusterRow{
		{fmt.Sprintf("%d partitions: ISR changes in %s", b.partitions, b.idle), "%.0f", []float64{after - before}, []goal{{text: "none"}}},
		{"CPU of all nodes", "%.1f %% of a core", []float64{100 * cpu.Seconds() / b.idle.Seconds()}, nil},
		resident,
	}, err
}

// residentMemory returns the report row with the largest resident memory of any node.
func (c *cluster) residentMemory() (clusterRow, error) {
	var most int64
	for _, p := range c.nodes {
		m, err := readMemory(p.pid())
		if err != nil {
			return clusterRow{}, err
		}
		most = max(most, m.anonBytes+m.fileBytes)
	}
	return clusterRow{"resident memory of the largest node afterwards", "%.0f MiB", []float64{float64(most) / (1 << 20)}, []goal{{text: "≤ 200 MiB", limit: 200}}}, nil
}

// isrChanges returns how many changes of in-sync replicas the leaders have proposed.
func (c *cluster) isrChanges(ctx context.Context) (sum float64, err error) {
	for _, addr := range c.admins {
		n, err := readMetric(ctx, addr, "moldau_replica_isr_proposals_total")
		if err != nil {
			return 0, err
		}
		sum += n
	}
	return sum, nil
}

// readMetric returns a metric without labels.
func readMetric(ctx context.Context, addr, name string) (float64, error) {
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
