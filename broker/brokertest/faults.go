package brokertest

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/testcluster"
)

// Crash simulates a power failure of the given nodes, or of all nodes if none are given. A node
// stops at once and loses everything that was not fsynced. As in Kafka this may include
// acknowledged records, unless another replica has them or log.flush.interval.messages=1 makes the
// broker fsync before it acknowledges. Restart starts the node again. Crash works only with
// in-memory storage, which is the default.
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

// Restart starts the given nodes, or all nodes if none are given, with their existing data
// after Crash, Kill or Stop. Nodes that are still running are first shut down cleanly.
// Addresses do not change.
//
// Restart returns when the nodes serve clients. It does not wait for a node that may be unable
// to reach an active controller, because too many nodes are down or because of Cut.
func (c *Cluster) Restart(nodes ...int) {
	c.t.Helper()
	c.failOnError(c.cluster.Restart(nodes...))
}

// Pause makes the given nodes, or all nodes if none are given, unresponsive until Resume. Clients keep
// their connections but get no responses, and the other nodes cannot reach a paused node.
func (c *Cluster) Pause(nodes ...int) {
	c.t.Helper()
	c.failOnError(c.cluster.Pause(nodes...))
}

// Resume ends Pause. The nodes answer the requests that have waited.
func (c *Cluster) Resume(nodes ...int) {
	c.t.Helper()
	c.failOnError(c.cluster.Resume(nodes...))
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
	c.failOnError(c.cluster.PartitionNetwork(nodes...))
}

// Heal undoes all earlier calls of Cut.
func (c *Cluster) Heal() { c.cluster.HealNetwork() }

// Advance lets time pass at once, as if no client did anything in that time. Members of groups,
// transactions and offsets expire, and retention and compaction run. The clocks of clients and the
// timeouts between nodes are not affected; a testing/synctest bubble moves those too.
func (c *Cluster) Advance(d time.Duration) {
	c.t.Helper()
	c.failOnError(c.cluster.AdvanceClock(c.t.Context(), d))
}

// SetMaxVersions replaces the option MaxVersions until the next Reset. Connections break, so that clients
// ask for the versions again.
func (c *Cluster) SetMaxVersions(lookup func(key int16) (highest int16, ok bool)) {
	c.cluster.SetMaxVersions(lookup)
}

type (
	// Rule selects the requests that a hook intercepts. Its methods Times, Skip, Client, Topic, Node and If
	// return a copy with an additional condition. Its other methods add the hook; see On.
	Rule = testcluster.Rule
	// Hook intercepts the requests that match a Rule. Count returns their number, and Remove ends the hook.
	Hook = testcluster.Hook
	// Request is a request of a client, before the broker processes it.
	Request = testcluster.Request
	// Handler answers requests in place of the broker; see Rule.Handle.
	Handler = testcluster.Handler
)

// On starts the definition of a hook for requests of the given APIs, or of all APIs if none
// are given. Complete the definition with Fail, Delay, Throttle, Drop, LoseAnswer, CloseAfter, Observe
// or Handle. Hooks run in the order in which they were defined, and each one either answers
// the request or passes it on. Hooks do not see the requests that nodes send to each other.
//
//	mb.On(kmsg.Produce).Times(2).Fail(kerr.NotLeaderForPartition.Code)
func (c *Cluster) On(keys ...kmsg.Key) Rule { return c.cluster.On(keys...) }
