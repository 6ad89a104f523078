// Package scenario is the framework for writing scenarios, the test cases that check a broker's
// compatibility with Kafka.
//
// Start reading at scenario.go, then t.go. Each scenario receives a T, which connects to the broker,
// sends requests, checks the responses and reports failures. Requests use a low-level connection
// (conn.go), not a client library. The package has its own record batch encoder and decoder
// (batches.go), because reusing the broker's code could hide a bug in that code. The other files
// contain shared helpers for topics, group members, transactional producers and configs.
//
// A function whose name begins with Require ends the scenario if the broker differs from Kafka. A function whose
// name begins with Check compares a detail: it records a difference, and the scenario continues (details.go).
//
// The broker under test may be part of a cluster. Most scenarios can ignore the other brokers, for
// three reasons:
//   - The broker under test leads the partitions of the scenario's topics (leaders.go).
//   - It coordinates all groups and transactions (cluster.go).
//   - RoundTrip waits until a metadata change has reached all brokers (barrier.go).
//
// Multi-broker scenarios send requests to other brokers with T.SetCurrentBroker and T.RunOnBroker
// (brokers.go).
//
// If the listener uses TLS or SASL, this package does the TLS handshake and the login before it gives
// a connection to a scenario (security.go).
//
// Execute runs one scenario against a TargetBroker. Package compat runs many scenarios and reports
// the results. The scenarios themselves are in compat/scenarios.
package scenario
