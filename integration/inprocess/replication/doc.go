// Package replication tests what a cluster promises about replicated partitions: their leaders,
// where replicas are, and what survives a change of the leader. Each test runs whole nodes in a
// testing/synctest bubble, with Kafka's default timeouts. Begin with cluster_test.go.
package replication
