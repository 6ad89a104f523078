// Package replica manages this broker's partition replicas. It appends produced batches,
// serves fetches, tracks which records are committed, and lets callers wait for the commit.
//
// A Manager follows the metadata image: it creates, opens, leads and deletes the partitions
// that are assigned to this broker, and looks them up by name. A Partition consists of a log
// (package logstore), a state machine that makes the replication decisions (package state),
// and the waiting callers. Start reading at partition.go, then step.go (which carries out
// the decisions), append.go and apply.go. Package reads serves fetches.
//
// Locking: the mutex Partition.owner serializes changes to a partition's log and replication
// state. It is held during writes to the log, but never during a sync or while a caller waits.
// Readers do not take it: they use the log's offsets and the published state.LeaderAndISR, which
// includes the replica's state.Condition. A partition's
// list of watches and each FetchWaiter have their own locks, which may be taken while
// Partition.owner is held.
//
// The jobs that take long are packages above this one, and package maintenance joins them: scrub, salvage,
// rebuild and move. They call down into jobs.go and placement.go.
//
// Other packages handle request formats and authorization (api), fetch sessions (fetchsession),
// tiered storage (tiering) and leader elections (coordinator/controller).
package replica
