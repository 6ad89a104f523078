// Package integration runs the broker's binary as a separate process, for the tests in the packages below it.
// The tests connect over TCP, and they kill and restart the broker. This is a separate Go module, so that
// its Kafka clients do not become dependencies of the broker's module.
//
// Tests control the broker through the interface Broker. By default, the broker is the binary built from
// this source tree. With "-against apache", it is Apache Kafka. A test that passes there too is right about Kafka.
//
// Every process that runs in the background is a Process. MoldauBroker restarts one on the same data, and package
// cluster joins several. Every wait for a condition is a call of Poll, usually through WaitUntil or cluster.Retry.
//
//	go test -p 1 ./...                         # one package at a time, because each starts several processes
//	go test ./clients -lines 1000000
//	go test ./clients -against apache
//	go test ./cluster -run TestCluster -cluster-faults 100 -cluster-session 9s -timeout 1h
//
// A test is skipped if it needs kcat, Apache's tools or Apache's clients and they are missing.
// "make check WHAT=tools" installs the tools, and Maven downloads the clients.
//
// Tests that need no separate process use broker/brokertest. Test scenarios that work with any broker
// are in the directory "compat".
package integration
