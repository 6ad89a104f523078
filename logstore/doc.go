// Package logstore stores partitions on disk. A Store is one data directory, and a Log is one
// partition in it. The package uses Kafka's file formats, so Kafka's tools can read its files, and it
// can read the files that Kafka wrote.
//
// # How a record is written and read
//
// Append receives a batch that protocol/batch.ValidateForAppend has checked. Append checks the
// producer's sequence number. It sets the offsets and the leader epoch in the batch header; the
// checksum does not cover these fields. It appends the batch to the newest segment with one write.
// Then it updates the indexes and the producer state in memory, and makes the new end of the log
// visible to readers. Append syncs nothing. Flush syncs, and concurrent callers share one sync.
//
// Read finds the segment and the last index entry before the offset, and reads batch headers from
// there. It returns a BatchSpan, which is a byte range of the segment file. The broker sends this
// range from a read-only memory mapping or with sendfile. Go code must not read the mapped memory,
// because the process would crash if the file were truncated. Use BatchSpan.CopyTo to get the bytes.
//
// # Log state and positions
//
// Readers see an immutable snapshot of a Log. The snapshot holds the segments, the log start offset,
// and three positions: the log end, the high watermark and the last stable offset. A logPosition is
// an offset and its position on disk. A reader uses one snapshot for a whole read, so appends and
// reads never wait for each other.
//
// # Concurrency
//
// Any goroutine may call the methods of a Log. Each change takes the writer's lock of the log.
//
// # Crashes
//
// If a write fails, its partial bytes are removed before the next write. After kill -9 nothing is
// lost, because the kernel still has the data. After a power failure, startup scans all segments from
// the recovery point on, truncates the log at the first invalid batch, and rebuilds the indexes and
// the producer state. Everything below the recovery point was synced. A clean shutdown saves the
// state of all logs in one file, the manifest (manifest.go), so the next startup need not read the
// logs. If a sync fails, the log refuses writes until the broker restarts, because the kernel may
// have dropped the data.
//
// A power failure must never leave a gap in a log, because checksums cannot detect a missing batch.
// These rules prevent gaps:
//
//   - A truncation removes the newest segment first, and syncs each removal before the next one.
//   - Retention removes files only after the new log start offset is durable.
//   - A new segment begins at the offset after the last batch on disk, so recovery notices if the
//     previous segment has lost its last batches. The only exception is a segment that follows a gap
//     of 2^31 offsets.
//   - Offsets in checkpoints are never too high. An operation that lowers a log start offset or a
//     recovery point writes the checkpoint before it returns.
//
// The first append creates a log's files without a sync. If a power failure comes before the next flush
// or maintenance and destroys the topic id, startup sets the directory aside (create.go).
//
// # Damaged files
//
// Damaged indexes, checkpoints and leader epoch files are rebuilt. Damaged or missing batches make a
// hole. The scan at startup finds holes, and so do reads, which check older bytes before they first
// return them. A read at a hole fails until the log's owner decides: a Patch if another replica
// can supply the records, SkipDamage if none can. holes.go has the details, and scrub.go checks what nobody reads. If a log cannot be opened
// at all, only that partition is offline.
//
// # Tiered logs
//
// A tiered log has older records in a bucket. In this package, "log start offset" means the first offset on
// disk, except in tiered.go, which keeps the real one. Package logstore/remote uploads and reads those records.
//
// # Invariants
//
// These rules hold after every change. With the build tag "invariants", check.go checks most of them:
//
//	log start offset <= last stable offset <= high watermark <= log end offset
//	there is at least one segment, and base offsets strictly increase
//	base offset of the first segment <= log start offset
//	only the last segment is written to
//	flushed offset <= log end offset
//	leader epochs and their start offsets strictly increase
//	start offset of each leader epoch <= log end offset
//
// # Where to begin
//
// log.go defines Log and its state. append.go and read.go contain the write path and the read path.
// load.go opens a log, and store.go opens a data directory. verify.go checks the files of a log
// independently, for tests.
//
// The broker implements replication and decides how far clients may read. Package protocol/batch
// validates client batches, logstore/producer implements idempotence, and logstore/compact contains
// the rules of compaction.
package logstore
