// Package coordinator runs coordinators: state machines whose state is stored in a log.
//
// Kafka spreads groups and transactional ids over the partitions of an internal topic, and the leader of each
// partition is the coordinator for its share. This package calls such a coordinator partition a shard. The
// active controller is a shard too, with the metadata log as its only partition.
//
// A Shard is the state machine of one partition. Its Step method takes the current time and one
// input. Step does no I/O. Instead it returns Effects: records to write, replies to send and timers
// to set. The Runtime appends the records to the shard's Log and applies them to the shard. It delays
// each reply until all records written before the reply are committed. The state of a shard comes
// only from its log, so startup, failover and tests all use the same code.
//
// Start reading at shard.go, which defines the Shard interface. Then read runtime.go and serve.go,
// which hold the event loop that calls the shard. load.go rebuilds a shard from its log. memory.go
// limits the memory of all shards together.
//
// The packages controller, group and txn implement Shard. The broker implements Log, both for a topic
// partition and for the metadata quorum.
package coordinator
