// Package testcluster runs whole brokers in this process and lets a test control them. It is the
// implementation of package brokertest (Go) and of package testapi (HTTP and `moldau test`).
//
// A node is a simulated machine (node.go). Its ports (network.go) and its disk (storage.go) belong to the
// Cluster and outlive the broker that runs on it. A crash, a reset and the restoration of a snapshot all
// work alike: stop the broker, give the node another disk, and start a new broker (faults.go,
// snapshot.go). No state can survive a reset by accident, because nothing of the old broker is reused.
//
// Requests of clients pass through the hooks (hooks.go, exchange.go). The cluster's own requests go directly
// to a broker's handler (ask.go). They read topics, groups and transactions (records.go, inspect.go), and a
// wait repeats such a read (wait.go). clock.go skips time.
//
// Invariants:
//   - A node's connections break before its disk is replaced, so a broker never acknowledges data that
//     the new disk cannot have.
//   - Addresses, the cluster id and the certificate authority never change in a reset.
//   - A producer id is never assigned again after a reset or a restoration. Otherwise the records of a new
//     producer could be dropped as duplicates of a producer that an earlier test has left running.
//   - Config.Dir is never emptied or replaced.
package testcluster
