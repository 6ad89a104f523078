// Package quorum keeps the metadata log __cluster_metadata-0, as a voter of the metadata
// quorum or as an observer that copies the log.
//
// The subpackage kraft makes the decisions about leaders, votes and commits, and this package
// does the I/O. Node.Run (node.go) is an event loop that passes events to kraft.StateMachine and
// performs the returned effects: it writes the log, the quorum-state file and snapshots, sends
// requests to other nodes, and responds to their requests (requests.go). All files and
// messages use Kafka's formats.
//
// # How a record is written and committed
//
// The controller appends records through a Leadership (leadership.go). The event loop writes
// the batch and returns. The log is synced in the background, and all batches appended during
// one sync share the next sync. A batch is committed once a majority of the voters has it on
// disk. Every node reads the committed batches with a CommittedLogReader (reader.go) and builds its
// metadata image from them.
//
// # Invariants
//
//   - Epoch and vote are synced, file and directory, before a message that depends on them
//     leaves.
//   - The leader counts its own log only as far as it is synced.
//   - Committed records are never removed, unless a snapshot has them.
//
// This package does not interpret the records; see coordinator/controller and
// protocol/metadata.
package quorum
