// Package quorum maintains the metadata log __cluster_metadata-0, either as a voter of the metadata
// quorum or as an observer that copies the log.
//
// The subpackage kraft makes the decisions about leaders, votes and commits, and this package does
// the I/O. Node.Run (node.go) is an event loop that passes events to kraft.StateMachine and performs
// the returned effects. It writes the log, the quorum-state file and snapshots. It also sends
// requests to other nodes and responds to their requests (requests.go). All files and messages use
// Kafka's formats.
//
// # How a record is written and committed
//
// The controller appends records through a LeaderHandle (leadership.go). The append returns as soon
// as the event loop has written the batch. The log is synced in the background, and the next sync
// covers all batches that were appended during the current one. A batch is committed once a majority
// of the voters has it on disk. Every node reads the committed batches with a CommittedLogReader
// (reader.go) and builds its metadata image from them.
//
// # Invariants
//
//   - A node syncs its epoch and vote to disk (the file and its directory) before it sends a message
//     that depends on them.
//   - The leader counts its own copy of a record toward a commit only after it has synced the record.
//   - A committed record is removed only if a snapshot covers it, or if the log is corrupt. In that case the
//     node first stores how far its log went, and keeps a copy of the files.
//
// # Corruption
//
// scan.go finds corruption at the start, and scrub.go while the node runs. corruption.go and restore.go repair it.
//
// This package does not interpret the records; see coordinator/controller and protocol/metadata.
package quorum
