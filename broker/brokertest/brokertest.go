package brokertest

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
)

// Cluster is one or more nodes that run for a test. The nodes are numbered from 1. A Cluster is safe
// for concurrent use. If one of its methods fails, the test fails.
type Cluster struct {
	t           testing.TB
	cluster     *testcluster.Cluster
	waitTimeout time.Duration
}

// Start runs a cluster until the test ends and returns when clients can connect. It fails the
// test if a node does not start.
func Start(t testing.TB, opts ...Option) *Cluster {
	t.Helper()
	o := &options{
		Nodes: 1, Settings: map[string]string{}, NodeSettings: map[int]map[string]string{}, ReportDefect: t.Errorf,
	}
	for _, opt := range opts {
		opt(o)
	}
	if err := errors.Join(append(o.errs, o.checkStoresAreReachable())...); err != nil {
		t.Fatal(err)
	}
	if o.Logger == nil {
		o.Logger = newTestLogger(t)
	}
	cluster, err := testcluster.Start(o.Config)
	return newClusterForTest(t, cluster, err)
}

// newClusterForTest wraps a started cluster in a Cluster, and registers a cleanup that stops it at
// the end of the test. It fails the test if startErr is not nil.
func newClusterForTest(t testing.TB, cluster *testcluster.Cluster, startErr error) *Cluster {
	t.Helper()
	if startErr != nil {
		t.Fatal(startErr)
	}
	t.Cleanup(func() {
		if err := cluster.VerifyFaults(); err != nil && !t.Skipped() {
			t.Errorf("%v", err)
		}
		if t.Failed() {
			t.Log(cluster.Story(testcluster.LinesInReport))
		}
		if err := cluster.Close(); err != nil {
			t.Errorf("the broker failed: %v", err)
		}
	})
	return &Cluster{t, cluster, testcluster.DefaultWaitTimeout}
}

// newTestLogger returns a logger whose last lines are printed if the test fails.
func newTestLogger(t testing.TB) *slog.Logger {
	tail := new(logTail)
	t.Cleanup(func() {
		if log := tail.String(); t.Failed() && log != "" {
			t.Log("the broker's log:\n" + log)
		}
	})
	return slog.New(slog.NewTextHandler(tail, nil))
}

// Addrs returns the HOST:PORT addresses of all nodes, sorted by node id. A restart does not change
// them.
func (c *Cluster) Addrs() []string { return c.cluster.Addrs() }

// Addr returns Addrs as one comma-separated string, the format that many clients expect.
func (c *Cluster) Addr() string { return strings.Join(c.Addrs(), ",") }

// Dial connects to a node. Clients must connect with Dial if the test runs in a testing/synctest
// bubble or uses the option MemoryNetwork. In all other tests, Dial behaves like net.Dialer.
func (c *Cluster) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return c.cluster.Dial(ctx, network, address)
}

// failOnError fails the test if there is an error.
func (c *Cluster) failOnError(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}
