// Package compact decides which records log compaction keeps: the latest record of each key,
// tombstones for a limited time, and the batches that transactions and idempotent producers still
// need.
//
// A compaction round covers the log from its first segment up to some offset, in two passes. The
// first pass adds the uncompacted batches to an OffsetMap, which stores the last offset of each key.
// If the map fills up, the round covers the log only up to that point; only the first round of a log
// instead reads the keys again that did not fit. The second pass gives every batch to a RecordFilter,
// which returns the part to keep. Plan describes a possible round, and GroupSegmentsBySize decides
// which segments are merged.
//
// The package follows Kafka's rules for compaction:
//
//   - Offsets and the order of records never change.
//   - A batch keeps its offsets, producer, sequence numbers and leader epoch. Its checksum, record
//     count and base timestamp may change.
//   - A consumer that reads the whole log sees the latest value of every key.
//
// Kafka implements these rules in the classes Cleaner, CleanedTransactionMetadata and
// LogCleanerManager. See KIP-58, KIP-98, KIP-354, KIP-534, and the implemented parts of KIP-280.
//
// There are two differences from Kafka. First, this package identifies a key by its AES-CMAC with a
// secret key instead of MD5, so that nobody can create colliding keys. Second, it keeps a batch
// that has lost all its records if the batch ends at the high watermark (KAFKA-20452).
//
// Begin with plan.go, then keymap.go, filter.go and txns.go. Package logstore reads and writes the
// files and decides when rounds run.
package compact
