// Package group is the group coordinator. It decides who is a member of a consumer group and which
// partitions each member reads. It also stores the group's committed offsets.
//
// A Shard serves one partition of __consumer_offsets. It is a deterministic state machine. Its method
// Step takes the time and one input, and returns the records, replies and timers that result. It
// starts no goroutine, reads no clock and does no I/O.
//
// A classic group's replicated state is its last GroupMetadata record (group.stored) and its
// committed offsets (offsets.go). The classic state machine (classic.go) is kept only in memory.
// During a rebalance it is ahead of the log, and a failover resets it to the last persisted
// generation. Requests from classic members are handled in join.go, rebalance.go, sync.go and
// member.go. Offset commits and fetches are in commit.go and fetch.go, admin requests are in
// admin.go, and offset expiration is in expire.go and overdue.go. capacity.go limits the memory of all groups.
//
// A group that uses the consumer protocol (KIP-848) keeps its state in the log. The heartbeat handler
// (consumerbeat.go) builds the group's next state and the records that store it (change.go,
// consumerrecords.go). It also advances the member towards its target assignment (reconcile.go).
// Package assign computes that assignment. The broker looks up which topics match a regular
// expression (regex.go). Each request carries an immutable snapshot of the cluster's topics
// (cluster.go).
//
// A running group can change from one protocol to the other (convert.go). Clients can be upgraded one
// by one, because a consumer group accepts members that still use the classic protocol
// (classicmember.go).
//
// Share groups and streams groups are in separate packages, which implement the interface
// ProtocolPlugin (grouptype.go).
//
// Start reading at shard.go. Then read classic.go and join.go for the classic protocol, or
// consumer.go and consumerbeat.go for the consumer protocol.
//
// This package does not check authorization or whether a topic exists; the broker does both. Package
// coordinator manages the log, the timers and the waiting clients.
package group
