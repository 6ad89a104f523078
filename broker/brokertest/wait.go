package brokertest

import (
	"time"

	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
)

// Within returns a handle to the same cluster that uses the given timeout in Leader, Controller,
// Settle and the WaitFor methods. The default timeout is two minutes. If a method times out, it fails
// the test and reports the last state that it saw.
func (c *Cluster) Within(timeout time.Duration) *Cluster { return &Cluster{c.t, c.cluster, timeout} }

// WaitForTopic waits until each partition of a topic has a working leader that all nodes know.
func (c *Cluster) WaitForTopic(topic string) TopicState {
	c.t.Helper()
	state, err := c.cluster.WaitForTopic(c.t.Context(), c.waitTimeout, topic)
	c.failOnError(err)
	return newTopicState(state)
}

// WaitForRecords waits until a topic has at least count records. It then returns all records of the
// topic, as the method Records does.
func (c *Cluster) WaitForRecords(topic string, count int) []Record {
	c.t.Helper()
	records, err := c.cluster.WaitForRecords(c.t.Context(), c.waitTimeout, testcluster.RecordQuery{Topic: topic}, count)
	c.failOnError(err)
	return importRecords(records)
}

// WaitForStableGroup waits until a group is stable and has the given number of members. With 0 members it
// waits until the group is empty, and with -1 it accepts any stable group.
func (c *Cluster) WaitForStableGroup(group string, members int) GroupState {
	c.t.Helper()
	state, err := c.cluster.WaitForStableGroup(c.t.Context(), c.waitTimeout, group, members)
	c.failOnError(err)
	return newGroupState(state)
}

// WaitForGroupAtEnd waits until a group has consumed a whole topic: a read_committed consumer would
// find no more records after the group's committed offsets.
func (c *Cluster) WaitForGroupAtEnd(group, topic string) GroupState {
	c.t.Helper()
	state, err := c.cluster.WaitForGroupCaughtUp(c.t.Context(), c.waitTimeout, group, topic)
	c.failOnError(err)
	return newGroupState(state)
}

// WaitForGroupOffset waits until a group has committed the given offset or a higher one.
func (c *Cluster) WaitForGroupOffset(group, topic string, partition int32, offset int64) GroupState {
	c.t.Helper()
	state, err := c.cluster.WaitForGroupOffset(c.t.Context(), c.waitTimeout, group, testcluster.GroupOffset{Topic: topic, Partition: partition, Offset: offset})
	c.failOnError(err)
	return newGroupState(state)
}

// WaitForTransactionEnd waits until the newest transaction of a transactional id has ended, and reports
// whether it was committed.
func (c *Cluster) WaitForTransactionEnd(transactionalID string) (committed bool) {
	c.t.Helper()
	txn, err := c.cluster.WaitForTransactionEnd(c.t.Context(), c.waitTimeout, transactionalID)
	c.failOnError(err)
	return txn.State == "CompleteCommit"
}

// WaitForRequests waits until at least count requests have matched a hook.
func (c *Cluster) WaitForRequests(h *Hook, count int) {
	c.t.Helper()
	c.failOnError(testcluster.WaitForRequestCount(c.t.Context(), c.waitTimeout, h.Count, count))
}

// Leader returns the id of the node that leads a partition. If the leader is down or cannot reach a
// majority of the nodes, Leader waits until a new leader is elected.
func (c *Cluster) Leader(topic string, partition int32) int {
	c.t.Helper()
	id, err := c.cluster.WaitForLeader(c.t.Context(), c.waitTimeout, topic, partition)
	if err != nil {
		c.t.Fatalf("topic %s partition %d: %v", topic, partition, err)
	}
	return id
}

// Controller returns the node id of the active controller. If an election is running, it waits for
// the result.
func (c *Cluster) Controller() int {
	c.t.Helper()
	id, err := c.cluster.WaitForController(c.t.Context(), c.waitTimeout)
	c.failOnError(err)
	return id
}

// Settle waits until the cluster has reacted to all failures and restarts so far. A node counts as
// live if it is running and can reach a majority of the nodes. After Settle returns:
//   - Every live node lists exactly the live nodes as brokers.
//   - All live nodes agree on the partition leaders.
//   - If a partition has a leader, its ISR consists of its replicas on live nodes.
//   - A partition whose replicas are all live has a leader, unless it needs an unclean election.
//
// Settle fails the test if the cluster is not stable within the timeout (two minutes by default), for
// example because two live nodes cannot reach each other.
func (c *Cluster) Settle() {
	c.t.Helper()
	c.failOnError(c.cluster.WaitUntilStable(c.t.Context(), c.waitTimeout))
}
