// Package kraft is the consensus state machine for one node of the metadata quorum. It implements
// KRaft, Kafka's variant of Raft (KIP-595, KIP-853, KIP-996), so that Moldau and Apache Kafka nodes
// can vote in the same quorum.
//
// Voters and observers use the same StateMachine type. Voters elect a leader among themselves.
// Observers, such as brokers without the controller role, find the leader and copy its log.
//
// If you know Raft from etcd, note two differences. KRaft calls a term an epoch, and the commit index the high
// watermark. Also, replication is pull-based: instead of the leader sending AppendEntries, followers send
// Fetch requests, and a fetch serves as both the acknowledgement and the heartbeat.
//
// # How to run a StateMachine
//
// A single goroutine uses the StateMachine. It calls New once and then Step for each Event: a request
// from another node, a response, an append or a timer tick. Each call returns Effects. The caller
// performs them in the order of the fields of Effects, and finishes before it calls Step again. Only
// two effects are asynchronous: sending requests and syncing the log. The caller reports their
// completion with the events OutboundRequestCompleted and LogSynced. If any effect fails, the node must stop,
// because the StateMachine assumes that the effect succeeded.
//
// StateMachine.NextDeadline returns the time at which the caller must call Step with a Tick, unless
// another event occurs first.
//
// # What a StateMachine knows
//
// A StateMachine does not access the clock, the disk or the network. It tracks only the offsets and
// epochs of the log (see LogSummary); the caller reads and writes the records. SummarizeBatches
// extracts from record batches the information that the StateMachine needs.
//
// # Differences from Apache Kafka
//
//   - A leader counts its own records toward a commit only after they are synced. Kafka's leader
//     counts them once they are written, so a power failure can remove committed records in a cluster
//     with one controller.
//   - A candidate that restarts does not resume its election, whereas Kafka's candidate does. In
//     Moldau, a power failure can remove the unsynced end of a candidate's log. The candidate could
//     then win with votes that were granted for records it no longer has.
//   - A leader that resigned because too few voters fetched waits for two election timeouts before it
//     starts an election. Otherwise, a node that can send requests but cannot accept connections
//     would be elected again and again.
//   - The first election of a new quorum has a shorter timeout, and needs the pre-votes of all voters.
//   - A leader that learns of a newer epoch answers waiting fetches at once. Kafka's leader lets them
//     time out unless it knows the new leader.
//   - If the leader's port refuses connections, a follower starts an election without waiting for the
//     fetch timeout.
//   - The followers' fetch timeouts differ a little (Config.ElectionStagger).
//   - A follower repeats its last fetch while it waits for a sync (keepalive.go). In Kafka, a slow disk
//     causes an election.
//   - A voter that starts with an empty log votes only after it has caught up, unless the candidate's
//     log is empty too. Kafka has no such check. It relies on the operator not to format a wiped disk
//     too early.
//   - A voter that has lost synced records votes as if it still had them (lost.go).
//   - A leader refuses to remove a voter if the other voters that answer are no majority.
//   - A removed voter stands for election until it knows that its removal is committed.
//   - A controller that is removed while it runs does not join again by itself until it restarts.
//
// Start reading at state.go. wire.go encodes and decodes the messages.
package kraft
