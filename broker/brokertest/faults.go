package brokertest

import (
	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// Crash simulates a power failure of the given nodes, or of all nodes if none are given. A node
// stops at once and loses everything that was not fsynced. As in Kafka this may include
// acknowledged records, unless another replica has them or log.flush.interval.messages=1 makes the
// broker fsync before it acknowledges. Restart starts the node again. Crash works only with
// in-memory storage, which is the default.
func (c *Cluster) Crash(nodes ...int) {
	c.t.Helper()
	if c.opts.disk || c.opts.dir != "" {
		c.t.Fatal("Crash: a power cut can be played with data in memory only; use Kill, or leave out Disk and Dir")
	}
	c.crash(c.selectNodes(nodes), vfs.CrashLoseAll)
}

// Kill simulates kill -9 of the given nodes, or of all nodes if none are given. A node stops at
// once, but everything that it wrote remains, because the operating system keeps running. Restart
// starts the node again.
func (c *Cluster) Kill(nodes ...int) {
	c.t.Helper()
	c.crash(c.selectNodes(nodes), vfs.CrashKeepAll)
}

// crash stops nodes and replaces each node's disk with a copy of the data that survives the
// crash. It breaks the connections first, so that a node cannot acknowledge data that is
// missing from the copy.
func (c *Cluster) crash(nodes []*node, mode vfs.CrashMode) {
	<-c.turn
	defer func() { c.turn <- struct{}{} }()
	for _, n := range nodes {
		c.isolateNode(n)
	}
	for _, n := range nodes {
		n.storage = n.storage.simulateCrash(c.chance, mode)
	}
	c.stop(nodes, broker.ErrAbort) //nolint:errcheck // The brokers may fail, because their disks are gone.
}

// Stop shuts down the given nodes, or all nodes if none are given, as SIGTERM would. Each node
// first hands its partitions over to the other nodes. Restart starts a node again.
func (c *Cluster) Stop(nodes ...int) {
	c.t.Helper()
	<-c.turn
	defer func() { c.turn <- struct{}{} }()
	c.failOnError(c.stop(c.selectNodes(nodes), nil))
}

// Restart starts the given nodes, or all nodes if none are given, with their existing data
// after Crash, Kill or Stop. Nodes that are still running are first shut down cleanly.
// Addresses do not change.
//
// Restart returns when the nodes serve clients. It does not wait for a node that may be unable
// to reach an active controller, because too many nodes are down or because of Cut.
func (c *Cluster) Restart(nodes ...int) {
	c.t.Helper()
	<-c.turn
	defer func() { c.turn <- struct{}{} }()
	picked := c.selectNodes(nodes)
	c.failOnError(c.stop(picked, nil))
	c.failOnError(c.start(picked))
}

// Cut breaks connections and refuses new ones until Heal. All nodes keep running.
//
//	mb.Cut()     // Between the clients and all nodes.
//	mb.Cut(1)    // Between node 1 and all other nodes. Clients still reach node 1.
//	mb.Cut(1, 2) // Between node 1 and node 2.
//
// With more than two arguments, Cut disconnects the first node from each of the other given
// nodes.
func (c *Cluster) Cut(nodes ...int) {
	c.t.Helper()
	if len(nodes) > 0 {
		first := c.selectNodes(nodes[:1])[0]
		for _, other := range c.selectNodes(nodes[1:]) {
			if other != first {
				c.links.disconnectNodePair(first.id, other.id)
			}
		}
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.cut = true
	for _, n := range c.nodes {
		n.net.blockConnections()
	}
}

// Heal undoes all earlier calls of Cut.
func (c *Cluster) Heal() {
	c.links.restoreAllLinks()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.cut = false
	for id := range c.mu.running {
		c.nodes[id-1].net.allowConnections()
	}
}

// Reset returns the cluster to its state after Start, so that tests can share the cluster. It
// removes the hooks, undoes Cut and restarts all nodes on empty disks. It then applies the Topic
// and Records options again. Connections break, but addresses do not change.
func (c *Cluster) Reset() {
	c.t.Helper()
	<-c.turn
	defer func() { c.turn <- struct{}{} }()
	if c.opts.dir != "" {
		c.t.Fatalf("Reset: %s is not Start's to empty; use Disk in place of Dir", c.opts.dir)
	}
	c.hooks.clear()
	c.failOnError(c.stopAll())
	c.Heal()
	for _, n := range c.nodes {
		n.storage = newNodeStorage(c.t, c.opts, n.id)
	}
	c.failOnError(c.startWithInitialData())
}
