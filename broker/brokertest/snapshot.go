package brokertest

import (
	"testing"

	"github.com/moldau-broker/moldau/broker/internal/testcluster"
)

// Reset returns the cluster to its state after Start, so that tests can share the cluster. It
// removes the hooks, ends network partitions and restarts all nodes on empty disks. It then creates
// the initial topics and records again. Connections break, but addresses do not change.
func (c *Cluster) Reset() {
	c.t.Helper()
	c.failOnError(c.cluster.Reset())
}

// Snapshot is the data of a cluster at one moment. It never changes, and stays valid after its cluster
// has stopped.
type Snapshot = testcluster.Snapshot

// Snapshot saves the topics, groups and transactions. It copies no records and does not disturb clients.
// It works only with in-memory storage, which is the default.
func (c *Cluster) Snapshot() *Snapshot {
	c.t.Helper()
	snapshot, err := c.cluster.Snapshot()
	c.failOnError(err)
	return snapshot
}

// Restore is like Reset, but returns to a snapshot of this cluster or of one of its forks.
func (c *Cluster) Restore(s *Snapshot) {
	c.t.Helper()
	c.failOnError(c.cluster.Restore(s))
}

// Fork is like Start, but the cluster has the data of a snapshot and the options of the snapshot's cluster.
// It listens on free ports.
func Fork(t testing.TB, s *Snapshot) *Cluster {
	t.Helper()
	cluster, err := testcluster.StartFromSnapshot(s, testcluster.SnapshotStartConfig{Logger: newTestLogger(t), ReportDefect: t.Errorf})
	return newClusterForTest(t, cluster, err)
}
