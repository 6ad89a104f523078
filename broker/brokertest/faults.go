package brokertest

import "time"

// Crash simulates a power failure of the given nodes, or of all nodes if none are given. A node stops
// at once, and Restart starts it again. Crash works only with in-memory storage, which is the default.
//
// By default no record is lost. With moldau.log.sync=false, a node loses everything that was not fsynced, as
// Apache Kafka does. Acknowledged records are then lost if no other replica has them.
func (c *Cluster) Crash(nodes ...int) {
	c.t.Helper()
	c.failOnError(c.cluster.Crash(nodes...))
}

// Kill simulates kill -9 of the given nodes, or of all nodes if none are given. A node stops at
// once, but everything that it wrote remains, because the operating system keeps running. Restart
// starts the node again.
func (c *Cluster) Kill(nodes ...int) {
	c.t.Helper()
	c.failOnError(c.cluster.Kill(nodes...))
}

// Stop shuts down the given nodes, or all nodes if none are given, as SIGTERM would. Each node
// first hands its partitions over to the other nodes. Restart starts a node again.
func (c *Cluster) Stop(nodes ...int) {
	c.t.Helper()
	c.failOnError(c.cluster.Stop(nodes...))
}

// Restart starts the given nodes again, or all nodes if none are given. Use it after Crash, Kill or
// Stop. Nodes that are still running are first shut down cleanly. The nodes keep their data and their
// addresses.
//
// Restart returns when the nodes serve clients. However, it does not wait for a node that might not
// reach an active controller. That happens if too many nodes are down, or if Isolate has disconnected
// nodes.
func (c *Cluster) Restart(nodes ...int) {
	c.t.Helper()
	c.failOnError(c.cluster.Restart(nodes...))
}

// Pause makes the given nodes, or all nodes if none are given, unresponsive until Resume. Clients keep
// their connections but get no responses, and the other nodes cannot reach a paused node. Its HTTP
// listeners, such as that of the schema registry, still respond; use Isolate to disconnect those, too.
func (c *Cluster) Pause(nodes ...int) {
	c.t.Helper()
	c.failOnError(c.cluster.Pause(nodes...))
}

// Resume undoes Pause for the given nodes. They then answer the requests that arrived during the
// pause.
func (c *Cluster) Resume(nodes ...int) {
	c.t.Helper()
	c.failOnError(c.cluster.Resume(nodes...))
}

// Isolate simulates a network partition: it breaks connections and refuses new ones until Heal is called.
// All nodes keep running. The arguments select the connections:
//
//	mb.Isolate()     // Between the clients and all nodes.
//	mb.Isolate(1)    // Between node 1 and all other nodes. Clients still reach node 1.
//	mb.Isolate(1, 2) // Between node 1 and node 2.
//
// With more than two arguments, Isolate disconnects the first node from each of the other given nodes.
func (c *Cluster) Isolate(nodes ...int) {
	c.t.Helper()
	c.failOnError(c.cluster.PartitionNetwork(nodes...))
}

// Heal ends all network partitions that Isolate has created.
func (c *Cluster) Heal() { c.cluster.HealNetwork() }

// Advance moves the cluster's clock forward by d, as if all clients had been idle for that time.
// Group members and transactions expire if they are due, and so do committed offsets if
// offsets.retention.minutes is set. Retention and compaction run, but not for segments in tiered storage.
//
// Advance does not affect the clocks of clients or the timeouts between nodes. To move those too, run
// the test in a testing/synctest bubble.
func (c *Cluster) Advance(d time.Duration) {
	c.t.Helper()
	c.failOnError(c.cluster.AdvanceClock(c.t.Context(), d))
}

// AdvanceKeepingGroups is like Advance, but no time passes for groups, so they keep their members and offsets.
func (c *Cluster) AdvanceKeepingGroups(d time.Duration) {
	c.t.Helper()
	c.failOnError(c.cluster.AdvanceClockKeepingGroups(c.t.Context(), d))
}

// SetMaxVersions changes the highest API versions that the brokers support. It overrides the option
// MaxVersions until the next Reset. It closes the client connections, so that clients ask for the
// versions again.
func (c *Cluster) SetMaxVersions(lookup func(key int16) (highest int16, ok bool)) {
	c.cluster.SetMaxVersions(lookup)
}
