// Package compact decides which records log compaction keeps: the latest record of each key,
// tombstones for a limited time, and the batches that transactions and idempotent producers
// still need.
//
// A compaction round covers the log from its first segment up to some offset, in two passes.
// The first pass adds the uncompacted batches to a OffsetMap, which stores the last offset of each
// key. If the map fills up, the round covers the log only up to that point. The second pass
// gives every batch to a RecordFilter, which returns the part to keep. Plan describes a possible
// round, and GroupSegmentsBySize decides which segments are merged.
//
// The rules are Kafka's (Cleaner, CleanedTransactionMetadata and LogCleanerManager; KIP-58,
// KIP-98, KIP-354, KIP-534, and the implemented parts of KIP-280):
//
//	offsets and the order of records never change
//	a batch keeps its offsets, producer, sequence and leader epoch; its checksum, record
//	count and sometimes its base timestamp change
//	a consumer that reads everything sees the latest value of every key
//
// Unlike in Kafka, keys are compared by 128 bits of a keyed SHA-256 instead of MD5, so that nobody
// can create colliding keys. An emptied batch is kept if it ends at the high watermark (KAFKA-20452).
//
// Begin with plan.go, then keymap.go, filter.go and txns.go. Package logstore reads and writes
// the files and decides when rounds run.
package compact
