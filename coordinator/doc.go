// Package coordinator runs coordinators: state machines whose state is stored in a log.
//
// A Shard is the state machine of one partition. Its Step method takes the current time and
// one input, and returns the effects as data (records, replies, timers). The Runtime executes
// the effects: it appends the records to the shard's Log, replays them into the shard, and
// sends each reply once all records that the shard had seen by then are committed. The state
// of a shard comes only from its log, so startup, failover and tests all use the same code.
//
// Start reading at shard.go, which defines the Shard interface. Then read runtime.go and
// serve.go, which hold the event loop that calls the shard, and load.go.
//
// This package contains neither the logic of the shards (see packages controller, group and
// txn) nor the log. It declares the Log interface, which the broker implements for a partition
// and for the metadata quorum.
package coordinator
