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
	links  *links
	hooks  *hooks
	log    *tail
	chance *rand.Rand    // For power cuts. Only the holder of turn uses it.
	turn   chan struct{} // Holds one token. Its holder may start and stop nodes.

	mu struct {
		sync.Mutex

		running map[int]*process // By node.
		cut     bool             // Clients are cut off. A restart does not change it.
	}
}

// Start runs a cluster until the test ends and returns when clients can connect. It fails the
// test if a node does not start.
func Start(t testing.TB, opts ...Option) *Cluster {
	t.Helper()
	o, err := collect(opts)
	if err != nil {
		t.Fatal(err)
	}
	c := &Cluster{
		t: t, opts: o, links: newLinks(o.nodes), hooks: &hooks{defect: t.Errorf}, log: new(tail),
		chance: rand.New(rand.NewPCG(1, 1)), turn: make(chan struct{}, 1),
	}
	c.mu.running = map[int]*process{}
	c.turn <- struct{}{}
	if o.logger == nil {
		o.logger = slog.New(slog.NewTextHandler(c.log, nil))
	}
	for id := 1; id <= o.nodes; id++ {
		n := &node{id: id, storage: newStorage(t, o, id)}
		n.net, err = newNetwork(o, id)
		c.check(err)
		t.Cleanup(n.net.close)
		c.nodes = append(c.nodes, n)
	}
	t.Cleanup(c.end)
	c.check(c.first())
	return c
}

// inBubble reports whether the caller runs in a testing/synctest bubble, whose clock starts at
// midnight of 2000-01-01.
func inBubble() bool { return time.Now().Year() < 2020 }

// Addrs returns the addresses of all nodes in their order, each as HOST:PORT. They do not change
// after a restart.
func (c *Cluster) Addrs() []string {
	addrs := make([]string, len(c.nodes))
	for i, n := range c.nodes {
		addrs[i] = n.net.addr()
	}
	return addrs
}

// Addr returns Addrs as one string with commas, which many clients take.
func (c *Cluster) Addr() string { return strings.Join(c.Addrs(), ",") }

// Dial connects to a node. Clients in a testing/synctest bubble and with MemoryNetwork
// must use it. Otherwise it does the same as net.Dialer.
func (c *Cluster) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	to := c.nodes[0] // Its network also handles unknown addresses.
	for _, n := range c.nodes {
		if n.net.addr() == strings.Replace(address, "localhost:", "127.0.0.1:", 1) {
			to, address = n, n.net.addr()
		}
	}
	return to.net.dial(ctx, network, address)
}

// check fails the test if there is an error.
func (c *Cluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// pick returns the nodes with these numbers, or all nodes if there are no numbers.
func (c *Cluster) pick(ids []int) []*node {
	c.t.Helper()
	for _, id := range ids {
		c.check(c.opts.checkNode(id))
	}
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return len(ids) > 0 && !slices.Contains(ids, n.id) })
}

// first starts all nodes and creates the topics and records of the options.
func (c *Cluster) first() error {
	if err := c.start(c.nodes); err != nil {
		return err
	}
	if len(c.nodes) > 1 {
		if err := await(context.Background(), c.settled); err != nil {
			return err
		}
	}
	return c.fill()
}

// stopAll stops all nodes. If their data is not kept, several nodes skip the handover of their
// partitions, because the last node would wait for a controller that is gone.
func (c *Cluster) stopAll() error {
	for _, n := range c.nodes {
		n.net.sever() // So that the broker does not wait for its clients.
	}
	if len(c.nodes) > 1 && c.opts.dir == "" {
		return c.stop(c.nodes, broker.ErrAbort)
	}
	return c.stop(c.nodes, nil)
}

// end stops everything at the end of the test.
func (c *Cluster) end() {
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
