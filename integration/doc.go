// Package integration tests the broker binary as a separate process. The tests connect over TCP, and
// they kill and restart the broker. The package is a separate Go module, so that its Kafka clients do
// not become dependencies of the broker's module.
//
// Begin with lines_test.go. There, each producer client writes lines of text into a topic while the
// broker is killed with SIGKILL. Each consumer client must then read all lines.
//
// Tests control the broker through the interface Broker (broker.go). By default, the broker is the
// binary built from this source tree (moldau.go). With "-against apache", it is Apache Kafka
// (apache.go). Each test must also pass against Apache Kafka, which shows that the test is right.
//
// The directory "java" has small programs that use Apache's Java clients (java.go). They test
// transactions (javatxn_test.go), Kafka Streams with exactly-once processing (streams_test.go) and
// consumer groups with a pattern subscription (javagroup_test.go). These tests also kill the broker.
//
// cluster_test.go runs three nodes and kills, pauses and stops them while clients write and read.
// faults_test.go adds network partitions and full disks (package testbed). It chooses the faults
// randomly from a seed, and checks the results with package history. Run it with "make check WHAT=faults".
// Its operator (faults_operator_test.go) replaces disks, moves replicas and adds nodes.
// procedures_test.go reads the commands for such work from the docs, and plays them. Both end with the
// check in cluster_liveness_test.go.
//
//	go test ./...                       # Moldau, 20,000 lines
//	go test ./... -lines 1000000        # the long run
//	go test ./... -against apache       # Apache Kafka
//	go test -run TestCluster . -cluster-faults 100 -cluster-session 9s -timeout 1h
//
// A test is skipped if it needs kcat, Apache's tools or Apache's clients and they are missing.
// .ci/run installs the tools, and Maven downloads the clients.
//
// Tests that need no separate process use broker/brokertest. Test scenarios that work with any broker
// are in the directory "compat".
package integration
