// Package marker decides how transaction markers reach their partitions: which broker
// gets which markers next, what is retried and when, and which transactions are complete.
//
// Sender is a deterministic state machine: Step takes the time and one event and returns
// effects as data. It starts no goroutine, reads no clock and does no I/O.
//
// Begin with sender.go, then answer.go.
//
// Package txn decides which markers have to be written, and package shards manages the
// connections.
package marker
