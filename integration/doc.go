// Package integration tests the built binary as a process: over TCP, with kills and restarts. It is a
// module of its own, because its clients must not be dependencies of the broker's module.
//
// Begin with lines_test.go: every client writes the lines of a text into a topic while the broker is
// killed with SIGKILL, and every client must read all of them. The broker of a test is a Broker
// (broker.go): the binary built from this tree (moldau.go) or, with -against apache, Apache Kafka
// (apache.go). Each test must also pass against Apache Kafka, which shows that the test is right.
//
// The folder java has small programs with Apache's Java clients (java.go). They test transactions
// (javatxn_test.go), Kafka Streams with exactly-once processing (streams_test.go) and consumer groups
// with a pattern (javagroup_test.go), each while the broker is killed.
//
// cluster_test.go runs three nodes and kills, pauses and stops them while clients write and
// read. faults_test.go adds network partitions and full disks (package testbed), chooses the
// faults randomly from a seed, and checks the results with package history. Run it with "make
// faults".
//
//	go test ./...                       # our binary, 20,000 lines
//	go test ./... -lines 1000000        # the long run
//	go test ./... -against apache       # Apache Kafka
//	go test -run TestCluster . -cluster-faults 100 -cluster-session 9s -timeout 1h
//
// Tests that need kcat, Apache's tools or its clients skip if these are missing. .ci/run installs the
// tools, and Maven fetches the clients.
//
// Tests that fit into one process use broker/brokertest, and scenarios for any broker are in compat.
package integration
