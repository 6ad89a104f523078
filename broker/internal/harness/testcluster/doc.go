// Package testcluster runs whole brokers in this process and lets a test control them. Two packages
// are built on it: brokertest (the Go API) and testapi (the HTTP API and `moldau test`).
//
// A node is a simulated machine (node.go). Its ports (network.go) and its disk (storage.go) belong to
// the Cluster and outlive the broker that runs on the node. A crash, a reset and a restore from a
// snapshot all work alike: stop the broker, give the node another disk, and start a new broker
// (faults.go, snapshot.go). No state can survive a reset by accident, because nothing of the old
// broker is reused.
//
// A test that cannot use these nodes runs its own with StartBroker (broker.go).
//
// Client requests pass through hooks, which a test installs to intercept them (hooks.go,
// exchange.go). The Cluster also sends requests itself, directly to a broker's handler (ask.go). It
// uses them to read topics, groups and transactions (records.go, inspect.go). The WaitFor methods
// repeat such reads until a condition holds (wait.go). clock.go advances the brokers' clock.
//
// Invariants:
//   - A node's connections break before its disk is replaced. So a broker never acknowledges data
//     that is written too late to be on the new disk.
//   - Addresses, the cluster id and the certificate authority never change in a reset.
//   - A producer id is never reused after a reset or a restore. Otherwise a producer from an earlier
//     test could still be running with the same id, and the broker could drop the new producer's
//     records as duplicates.
//   - Config.Dir is never emptied or replaced.
package testcluster
