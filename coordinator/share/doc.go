// Package share is the share coordinator (KIP-932). For each share group and partition, it stores
// which records are done and how often the others were delivered.
//
// A Shard serves one partition of __share_group_state. It is a deterministic state machine. Its
// clients are brokers: the group coordinator initializes and deletes a state, and the partition's
// leader reads and writes it. Two epochs fence outdated writers. A new leader raises the leader
// epoch when it reads, and the group coordinator raises the state epoch when it resets the offsets.
//
// The log is not compacted. A state is its newest snapshot record and the update records after it
// (records.go). The shard asks the broker to delete the log before the oldest snapshot that is still
// needed, and repeats the snapshots of idle states so that they do not prevent this (cleanup.go).
//
// These invariants hold, and a property test checks them:
//
//	the batches of a state are sorted, do not overlap, and do not begin before its start offset
//	only Initialize lowers a start offset or a delivery count, so a repeated write does no harm
//	replaying the log from any offset of a PruneLogRequest gives the same states as replaying all of it
//
// Start reading at shard.go. Acquisition locks are not stored; only the partition's leader knows them.
package share
