// Package scenario is the framework for writing scenarios, the test cases that check a
// broker's compatibility with Kafka.
//
// Start reading at scenario.go, then t.go. Each scenario receives a T, which connects to the
// broker, sends requests, checks the responses and reports failures. Requests use a plain
// connection (conn.go). The package has its own record batch encoder and decoder (batches.go),
// because reusing the broker's code could hide a bug in that code. The other files contain
// shared helpers for topics, group members, transactional producers and settings.
//
// The broker under test may be part of a cluster. Scenarios can ignore this, because that
// broker leads the partitions of their topics (leaders.go) and coordinates all groups and
// transactions (cluster.go), and because RoundTrip waits until a metadata change has reached all
// brokers (barrier.go). Multi-broker scenarios send requests to other brokers with T.SetCurrentBroker and
// T.RunOnBroker (brokers.go).
//
// If the listener has TLS or SASL, each connection is secured before a scenario gets it (security.go).
//
// Execute runs one scenario against a TargetBroker. Package compat runs many scenarios and reports the
// results. The scenarios themselves are in compat/scenarios.
package scenario
