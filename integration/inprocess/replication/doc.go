// Package replication tests replicated partitions in a cluster: leader election, replica placement,
// and which data survives a leader change. Each test runs complete nodes in a testing/synctest
// bubble, with Kafka's default timeouts. Start reading in cluster_test.go.
package replication
