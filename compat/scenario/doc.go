// Package scenario defines scenarios and has what they are written with.
//
// Begin with scenario.go, then read t.go: a scenario gets a T, which connects to the broker,
// sends requests, checks the responses and reports failures. Requests go over a plain
// connection (conn.go). Record batches are encoded and decoded here (batches.go) and not with
// the broker's code, which could have the same mistake on both sides. The other files have
// helpers that several areas use: topics, members of groups, transactional producers,
// settings.
//
// The broker under test may be one of a cluster. Scenarios need not know that: the broker leads
// the partitions of their topics (leaders.go), it coordinates all groups and transactions
// (cluster.go), and Ask waits until all brokers know a change of metadata (barrier.go).
// Scenarios about several brokers send requests to the others with Use and On (brokers.go).
//
// Play plays one scenario against a Target. Package compat plays many and reports on them; the
// scenarios are in compat/scenarios.
package scenario
