// Package streams coordinates the groups of Kafka Streams applications with group.protocol=streams
// (KIP-1071). It is a group.ProtocolPlugin: a pure state machine inside a shard of the group coordinator.
//
// A heartbeat (heartbeat.go) builds a draft of the group's next state, and the records for it
// (update.go, records.go):
//
//  1. It finds or creates the member. The first member sets the group's topology.
//  2. Package topology compares the topology with the existing topics. The reply lists missing
//     internal topics, and the broker creates them.
//  3. If members, topics or settings have changed, the group gets a new epoch, and package sticky
//     computes a new target assignment. The initial delay and the assignment interval postpone that.
//  4. The member moves one step towards its target (reconcile.go).
//
// The draft is then dropped. Only Replay changes the persistent state.
//
// These invariants hold, and property_test.go checks them:
//
//   - A task is active on at most one member. A member owns a task until it confirms the revocation.
//   - No member gets a task while another member of its process owns that task in any role.
//     As in Kafka, a static member that returns with another process id is an exception: it keeps
//     its tasks, and the next target assignment resolves any conflict.
//   - A member with an old epoch can commit offsets only for tasks that it has owned since that epoch.
//
// Like Kafka 4.4, the package assigns no warm-up tasks, and rejects changes of a group's topology
// and patterns for source topics. The broker checks authorization and topic names.
package streams
