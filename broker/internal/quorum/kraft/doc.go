// Package kraft decides for one node of the metadata quorum. It implements KRaft,
// Kafka's variant of Raft (KIP-595, KIP-853, KIP-996), so that nodes of Moldau and
// of Apache Kafka can vote in one quorum.
//
// The same State serves voters and observers. Voters elect a leader among
// themselves. Observers, such as brokers without the controller role, find the
// leader and copy its log.
//
// # How to run a State
//
// One goroutine owns the State. It calls New once and then Step for each Event: a
// request of another node, the response to a request, an append, the passing of
// time. Each call returns Effects. The owner carries them out in the order of the
// fields of Effects, and finishes before it calls Step again. Two things are allowed
// to take longer: sending requests (the response comes back as Answered), and the
// sync of the log (its end comes back as Synced). If any effect fails, the node must
// stop: the State assumes that it happened.
//
// Due tells when the owner has to call Step with Tick, if nothing else happens
// before.
//
// # What a State knows
//
// A State reads no clock, no disk and no network. It knows the log as offsets and
// epochs only (Log). The owner reads and writes the records. Summarize turns
// batches into what the State needs of them.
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
//   - A follower does not wait for the fetch timeout if the leader's port refuses connections.
//   - A voter that starts with an empty log votes only after it has caught up, unless the
//     candidate's log is empty too. Apache relies on the operator not to format a wiped disk too early.
//
// Begin reading in state.go. Messages on the wire are in wire.go.
package kraft
