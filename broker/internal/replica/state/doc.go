// Package state makes the replication decisions for one partition on one broker: the replica's
// role, the in-sync replicas, the high watermark, which requests can be answered, and what a
// follower truncates and fetches.
//
// ReplicaStateMachine.Step takes the current time and an event, and returns the required actions as an
// Effects value. A State has no goroutines, locks, clock or I/O, so tests can replay from a
// random seed every decision that could lose data. The caller carries out the effects in the
// order of the fields of Effects, and reports their results as events before it passes any
// other event.
//
// Begin with event.go (inputs and outputs), then leader.go (the high watermark), isr.go
// (the in-sync replicas) and follower.go (fetching and truncation).
//
// Out of scope for this package are the log (package logstore), locking and waiting (package
// replica), requests between brokers, and leader elections (the controller).
package state
