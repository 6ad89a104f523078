// Package quorum keeps the metadata log __cluster_metadata-0, as a voter of the metadata
// quorum or as an observer that copies the log.
//
// The package kraft below decides about leaders, votes and commits. This one
// acts. Node.Run (node.go) is a loop that passes events to kraft.State and carries out
// what it asks for: it writes the log, the file quorum-state and snapshots, sends requests
// to other nodes, and answers theirs (requests.go). All files and messages are Kafka's.
//
// # The way of a record
//
// The controller's shard appends by a Leadership (leadership.go). The loop writes the batch
// and returns; the sync runs beside the loop, and appends that come meanwhile share the next
// one. Once a majority of the voters has the batch on disk, it is committed. A Reader
// (reader.go) then passes it on. Every node has a Reader, and makes its image of the cluster
// from what it reads.
//
// # What always holds
//
//   - Epoch and vote are synced, file and directory, before a message that depends on them
//     leaves.
//   - The leader counts its own log only as far as it is synced.
//   - Committed records are never removed, unless a snapshot has them.
//
// Not here: what the records mean (coordinator/controller, protocol/metadata).
package quorum
