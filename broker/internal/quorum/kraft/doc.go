// Package kraft is the consensus state machine for one node of the metadata quorum. It
// implements KRaft, Kafka's variant of Raft (KIP-595, KIP-853, KIP-996), so that Moldau and
// Apache Kafka nodes can vote in the same quorum.
//
// The same State serves voters and observers. Voters elect a leader among
// themselves. Observers, such as brokers without the controller role, find the
// leader and copy its log.
//
// # How to run a State
//
// A single goroutine uses the State. It calls New once and then Step for each Event: a request
// from another node, a response, an append or a timer tick. Each call returns Effects. The
// caller performs them in the order of the fields of Effects, and finishes before it calls
// Step again. Only two effects are asynchronous: sending requests (each response is reported
// with an RequestCompleted event) and syncing the log (completion is reported with a LogSynced event). If
// any effect fails, the node must stop, because the State assumes that it succeeded.
//
// StateMachine.NextDeadline returns the time at which the caller must call Step with a Tick, unless another
// event occurs first.
//
// # What a State knows
//
// A State does not access the clock, the disk or the network. It tracks only the offsets and
// epochs of the log (see LogSummary); the caller reads and writes the records. Summarize extracts the
// information that the State needs from record batches.
//
// # Differences from Apache Kafka
//
//   - A leader counts its own log only up to what is synced. Apache's leader counts
//     what is written, so a power cut can remove committed records of a cluster with
//     one controller.
//   - A node that restarts never continues a candidacy. Apache's does. Here a candidate
//     may not have synced the end of its log, and would win with votes for records that
//     a power cut has removed.
//   - A leader that resigned because too few voters fetched waits twice before it stands
//     for election again. If the others heard of it, but could not reach it, it would be
//     elected again and again.
//   - The first election of an empty quorum has a shorter timeout.
//   - A leader that learns of a newer epoch answers waiting fetches at once. Apache's lets them
//     time out unless it knows the new leader.
//   - A follower does not wait for the fetch timeout if the leader's port refuses connections.
//   - A voter that starts with an empty log votes only after it has caught up, unless the
//     candidate's log is empty too. Apache relies on the operator not to format a wiped disk too early.
//
// Begin reading in state.go. Messages on the wire are in wire.go.
package kraft
