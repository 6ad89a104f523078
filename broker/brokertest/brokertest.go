package brokertest

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker"
)

// Cluster is one or more nodes that run for a test. The nodes have the numbers 1, 2 and so on.
// It is safe for concurrent use. A method that fails also fails the test.
type Cluster struct {
	t      testing.TB
	opts   *options
	nodes  []*node
	links  *interNodeNetwork
	hooks  *hookRegistry
	log    *logTail
	chance *rand.Rand    // Randomness for simulated power cuts. Guarded by turn.
	turn   chan struct{} // A lock that must be held to start or stop nodes.

	mu struct {
		sync.Mutex

		running map[int]*runningBroker // By node.
		cut     bool                   // Clients are cut off; stays set across restarts.
	}
}

// Start runs a cluster until the test ends and returns when clients can connect. It fails the
// test if a node does not start.
func Start(t testing.TB, opts ...Option) *Cluster {
	t.Helper()
	o, err := applyOptions(opts)
	if err != nil {
		t.Fatal(err)
	}
	c := &Cluster{
		t: t, opts: o, links: newInterNodeNetwork(o.nodes), hooks: &hookRegistry{defect: t.Errorf}, log: new(logTail),
		chance: rand.New(rand.NewPCG(1, 1)), turn: make(chan struct{}, 1),
	}
	c.mu.running = map[int]*runningBroker{}
	c.turn <- struct{}{}
	if o.logger == nil {
		o.logger = slog.New(slog.NewTextHandler(c.log, nil))
	}
	for id := 1; id <= o.nodes; id++ {
		n := &node{id: id, storage: newNodeStorage(t, o, id)}
		n.net, err = newClientNetwork(o, id)
		c.failOnError(err)
		t.Cleanup(n.net.close)
		c.nodes = append(c.nodes, n)
	}
	t.Cleanup(c.cleanup)
	c.failOnError(c.startWithInitialData())
	return c
}

// inSynctestBubble reports whether the caller runs in a testing/synctest bubble, whose clock starts at
// midnight of 2000-01-01.
func inSynctestBubble() bool { return time.Now().Year() < 2020 }

// Addrs returns the HOST:PORT addresses of all nodes, sorted by node id. A restart does not change
// them.
func (c *Cluster) Addrs() []string {
	addrs := make([]string, len(c.nodes))
	for i, n := range c.nodes {
		addrs[i] = n.net.addr()
	}
	return addrs
}

// Addr returns Addrs as one comma-separated string, the format that many clients expect.
func (c *Cluster) Addr() string { return strings.Join(c.Addrs(), ",") }

// Dial connects to a node. Clients must use Dial inside a testing/synctest bubble or with
// MemoryNetwork. Otherwise it behaves like net.Dialer.
func (c *Cluster) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	to := c.nodes[0] // Unknown addresses use the first node's network.
	for _, n := range c.nodes {
		if n.net.addr() == strings.Replace(address, "localhost:", "127.0.0.1:", 1) {
			to, address = n, n.net.addr()
		}
	}
	return to.net.dial(ctx, network, address)
}

// failOnError fails the test if there is an error.
func (c *Cluster) failOnError(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// selectNodes returns the nodes with the given ids, or all nodes if ids is empty.
func (c *Cluster) selectNodes(ids []int) []*node {
	c.t.Helper()
	for _, id := range ids {
		c.failOnError(c.opts.checkNodeID(id))
	}
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return len(ids) > 0 && !slices.Contains(ids, n.id) })
}

// startWithInitialData starts all nodes and creates the topics and records specified by the options.
func (c *Cluster) startWithInitialData() error {
	if err := c.start(c.nodes); err != nil {
		return err
	}
	if len(c.nodes) > 1 {
		if err := retryUntilSuccess(context.Background(), c.checkLeadersAndISRsStable); err != nil {
			return err
		}
	}
	return c.createInitialData()
}

// stopAll stops all nodes. A multi-node cluster whose data is not kept skips controlled
// shutdown, because the last node would wait for a controller that has already stopped.
func (c *Cluster) stopAll() error {
	for _, n := range c.nodes {
		n.net.blockConnections() // So that the broker does not wait for its clients.
	}
	if len(c.nodes) > 1 && c.opts.dir == "" {
		return c.stop(c.nodes, broker.ErrAbort)
	}
	return c.stop(c.nodes, nil)
}

// cleanup stops everything at the end of the test.
func (c *Cluster) cleanup() {
	<-c.turn
	if err := c.stopAll(); err != nil {
		c.t.Errorf("the broker failed: %v", err)
	}
	if c.t.Failed() {
		if log := c.log.String(); log != "" {
			c.t.Log("the broker's log:\n" + log)
		}
	}
}
