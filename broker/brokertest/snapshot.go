package brokertest

import (
	"testing"

	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
)

// Reset returns the cluster to its state after Start, so that tests can share the cluster. It
// removes the hooks, ends network partitions and restarts all nodes on empty disks. It then creates
// the initial topics and records again. Connections break, but addresses do not change. A consumer
// that stays open either reports an error or reads its partitions from their start.
func (c *Cluster) Reset() {
	c.t.Helper()
	c.failOnError(c.cluster.Reset())
}

// Snapshot is the data of a cluster at one moment. It never changes, and stays valid after its cluster
// has stopped.
type Snapshot struct{ data *testcluster.Snapshot }

// Snapshot saves the cluster's data: its topics with their records, its groups and its transactions.
// It shares the records with the cluster instead of copying them, and does not disturb clients. It
// works only with in-memory storage, which is the default, and without an object store (moldau.remote.url, moldau.tables.url).
func (c *Cluster) Snapshot() *Snapshot {
	c.t.Helper()
	snapshot, err := c.cluster.Snapshot()
	c.failOnError(err)
	return &Snapshot{snapshot}
}

// Restore is like Reset, but returns the cluster to the state in s. The snapshot must come from this
// cluster or from one of its forks (see Fork).
func (c *Cluster) Restore(s *Snapshot) {
	c.t.Helper()
	c.failOnError(c.cluster.Restore(s.data))
}

// Fork starts a new cluster with the data in s. The new cluster has the same options as the cluster
// that the snapshot was taken from, but listens on free ports. In all other ways Fork is like Start.
func Fork(t testing.TB, s *Snapshot) *Cluster {
	t.Helper()
	cluster, err := testcluster.StartFromSnapshot(s.data, testcluster.SnapshotStartConfig{Logger: newTestLogger(t), ReportDefect: t.Errorf})
	return newClusterForTest(t, cluster, err)
}
