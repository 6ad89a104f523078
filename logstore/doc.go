// Package logstore stores partitions on disk. A Store is one data directory, a Log is one
// partition in it. The file formats are Kafka's, so Kafka's tools can read the files, and this
// package can read Kafka's.
//
// # How a record is written and read
//
// Append receives a batch that was checked by protocol/batch.ValidateForAppend. It checks the producer's
// sequence, sets the offsets and the leader epoch in the header, which the checksum does not
// cover, and appends the bytes to the newest segment with one write. Then it updates the
// indexes and the producer state in memory and publishes the new end of the log. It syncs
// nothing; Flush does that, once for all concurrent callers.
//
// Read finds the segment and the last index entry before the offset, and reads batch headers
// from there. It returns a Span, a range of the segment file, which the broker sends from a
// read-only mapping or with sendfile. Go code must not read mapped memory, because a truncated
// file would crash the process. Use BatchSpan.CopyTo to get the bytes.
//
// # Log state and positions
//
// A Log publishes an immutable state: its segments, its start, and three marks (end, high
// watermark and last stable offset). A LogPosition is an offset and its position on disk. A reader
// uses one state throughout, so appends and reads never wait for each other.
//
// # Concurrency
//
// A log has a single writer: only the code that manages the partition may call Append,
// AppendAsFollower, Truncate, TruncateFully, AssignEpoch, SetHighWatermark and AdvanceStartOffset, and
// never concurrently. Any goroutine may call the other methods.
//
// # Crashes
//
// If a write fails, its partial bytes are removed before the next write. After kill -9 nothing
// is lost, because the kernel still has the data. After a power failure, startup scans all
// segments from the recovery point on, truncates the log at the first invalid batch, and
// rebuilds the indexes and the producer state. Everything below the recovery point was synced.
// After a clean shutdown nothing is scanned, and the manifest (manifest.go) avoids reading the
// logs at all. If a sync fails, the log refuses writes until the broker restarts, because the
// kernel may have dropped the data.
//
// A power failure must never leave a gap in a log, because checksums cannot detect a missing
// batch. These rules prevent gaps:
//
//   - A truncation removes segments from the end, each durably before the next.
//   - Retention removes files only after the new log start is durable.
//   - A segment's base offset is the end of the batches before it, so a missing batch at the end
//     of a segment is noticed. The only exception is a segment behind a gap of 2^31 offsets.
//   - Numbers in checkpoints are never too high: whatever lowers a log start or a recovery point
//     writes the checkpoint before it returns.
//
// # Damaged files
//
// Files may have been damaged while the broker was stopped. Damaged indexes, checkpoints and
// leader epoch files are rebuilt. Damaged batches are skipped and logged, and all other
// batches can be read. If a log cannot be opened at all, only that partition is offline.
//
// # Invariants
//
// Builds with the tag invariants check these after every change; see check.go:
//
//	start <= stable <= high watermark <= end
//	there is at least one segment; base offsets strictly increase; the first is <= start
//	only the last segment is written to
//	flushed <= end
//	leader epochs and their start offsets strictly increase, and are at most end
//
// # Where to begin
//
// log.go defines Log and its state. append.go and read.go contain the write path and the read
// path. load.go opens a log, and store.go opens a data directory. verify.go checks the files
// of a log independently, for tests.
//
// The broker implements replication and decides how far clients may read. Package
// protocol/batch validates client batches, logstore/producer implements idempotence, and
// logstore/compact contains the rules of compaction.
package logstore
