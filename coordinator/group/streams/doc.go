// Package streams coordinates the groups of Kafka Streams applications with group.protocol=streams
// (KIP-1071). It is a group.ProtocolPlugin: a deterministic state machine inside a shard of the group
// coordinator.
//
// The heartbeat handler (heartbeat.go) changes a working copy of the group, and builds log records
// for these changes (update.go, records.go):
//
//  1. The handler finds or creates the member. The first member sets the group's topology.
//  2. Package topology compares the topology with the existing topics. The reply lists missing
//     internal topics, and the broker creates them.
//  3. If members, topics or settings have changed, the group gets a new epoch, and package sticky
//     computes a new target assignment. The initial rebalance delay and the assignment interval can
//     postpone this computation.
//  4. The member moves one step towards its target assignment (reconcile.go).
//
// The handler then discards the working copy. The persistent state changes only when Replay applies
// the records.
//
// These invariants hold, and property_test.go checks them:
//
//   - A task is active on at most one member. A member owns a task until it confirms the revocation.
//   - No member gets a task while another member of its process owns that task in any role. As in
//     Kafka, a static member that returns with another process id is an exception: it keeps its
//     tasks, and the next target assignment resolves any conflict.
//   - A member with an old epoch can commit offsets only for tasks that it has owned since that
//     epoch.
//
// Like Kafka 4.4, the package assigns no warm-up tasks, rejects topology updates, and rejects regular
// expressions for source topics. The broker checks authorization and topic names.
package streams
