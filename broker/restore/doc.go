// Package restore rebuilds a cluster or a topic from the backup in an object store, and verifies that backup. It implements
// `moldau restore` and `moldau remote`, and writes its reports for a person. Its API is not stable.
//
// The operator runs [Node] on every node, with the same restore point. The nodes do not talk to each other. Each restore
// begins a new generation, a number that fences the old cluster as a leader epoch fences an old leader.
//
// Example: generation 0 wrote orders-0 up to offset 129, in leader epoch 7. Its last restore point has the offsets 0-101,
// and the transaction at offset 101 is still open there.
//
//  1. Node 1 chooses generation 1, and derives the cluster id gen0001-... from the restore point (generation.go).
//  2. It checks that no old broker answers, and that no new restore point appears (alive.go).
//  3. It stores a restore marker for generation 1. If generation 0 comes back, it sees the marker and stops writing to
//     the store (begin.go).
//  4. It writes the offsets 0-101 to its disk, and appends an abort marker at offset 102 (logs.go).
//  5. It writes the metadata, in which orders-0 has no leader and the leader epoch 1,000,007 (metadata.go).
//  6. Node 2 finds the marker with the cluster id that it derives too. It joins generation 1, and writes the same records.
//  7. The nodes start and elect a leader. A consumer at offset 130 learns that epoch 7 ends at offset 102, and so
//     detects that the later records are lost (KIP-320).
//
// Begin with node.go. undo.go reverts a restore, and topic.go reads a single topic.
package restore
