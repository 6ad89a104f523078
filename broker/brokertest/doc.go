// Package brokertest runs a real Kafka broker inside a Go test:
//
//	mb := brokertest.Start(t, brokertest.Topic("orders", 3))
//	client, err := kgo.NewClient(kgo.SeedBrokers(mb.Addrs()...))
//
// This is the whole product, not a fake for tests. By default its disk is in memory and it listens
// on a free port of 127.0.0.1. It is ready when Start returns, after a few milliseconds. When the
// test ends, all its goroutines and files are gone. It logs nothing unless the test fails; then the
// test's output has the log. Each Cluster is independent, so any number of them can run at once.
//
// Inside a testing/synctest bubble the network is in memory too, because the clock of a bubble stands
// still while a goroutine reads a socket. There the client has to connect with Dial:
//
//	kgo.Dialer(mb.Dial)
//
// With Nodes(3) the cluster has three nodes, which replicate their partitions. Users, TLS and ACLs
// turn on authentication, encryption and authorization for clients.
//
// Tests can cause failures: of the machine and the network with Crash, Kill, Restart, Cut and Heal,
// and of single requests with On. The WaitFor methods wait for clients, and Advance skips time. Reset,
// Snapshot and Fork prepare a cluster for the next test. Package testapi offers the same over HTTP.
//
// Begin with Start and the functions that return an Option. docs/brokertest.md has examples, also for
// users of franz-go's kfake.
package brokertest
