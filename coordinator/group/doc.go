// Package group is the group coordinator. It decides who is a member of a consumer group,
// which partitions each member reads, and stores how far the group has read.
//
// A Shard serves one partition of __consumer_offsets. It is a deterministic state
// machine: Step takes the time and one input and returns effects as data. It starts no
// goroutine, reads no clock and does no I/O.
//
// A classic group's replicated state is its last GroupMetadata record (group.stored) and its
// committed offsets (offsets.go). The classic state machine (classic.go) is kept only in
// memory. During a rebalance it is ahead of the log, and a failover resets it to the last
// persisted generation. Requests from classic members are handled in join.go, rebalance.go,
// sync.go and member.go, offset commits and fetches in commit.go and fetch.go, admin requests
// in admin.go, and offset expiration in expire.go.
//
// The state of a group of the consumer protocol (KIP-848) is all in the log. A heartbeat
// (consumerbeat.go) creates a draft of the group's next state and the records for it
// (change.go, consumerrecords.go), and moves the member one step towards its target
// assignment (reconcile.go). Package assign computes that assignment. The broker looks up
// which topics match a regular expression (regex.go). Each request carries an immutable
// image of the cluster's topics (cluster.go).
//
// A running group can change from one protocol to the other (convert.go). While members
// upgrade one by one, the remaining ones use the classic protocol in a consumer group
// (classicmember.go).
//
// Share groups and streams groups are packages of their own, behind the interface Type
// (grouptype.go).
//
// Start reading at shard.go. Then read classic.go and join.go for the classic protocol, or
// consumer.go and consumerbeat.go for the consumer protocol.
//
// This package does not check authorization or whether a topic exists; the broker does both.
// Package coordinator manages the log, the timers and the waiting clients.
package group
