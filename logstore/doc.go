// Package logstore stores partitions on disk. A Store is one data directory, and a Log is one
// partition in it. The package uses Kafka's file formats, so Kafka's tools can read its files, and it
// can read the files that Kafka wrote.
//
// # How a record is written and read
//
// Append receives a batch that protocol/batch.ValidateForAppend has checked. Append checks the
// producer's sequence number. It sets the offsets and the leader epoch in the batch header; the
// checksum does not cover these fields. It appends the batch to the newest segment with one write.
// Then it updates the sums, the indexes and the producer state in memory, and makes the new end of the log
// visible to readers. Append syncs only when it creates or rolls a segment, and then only in rare cases
// or in a compacted log (create.go, roll.go). Flush syncs, and concurrent callers share one sync.
//
// With SyncAlways, a round makes the appends to all logs of a store durable together, and raises each Log.DurableOffset
// (durable.go, rounds.go). It copies small appends to the write-ahead log, which Open replays after a crash (walreplay.go).
//
// View.Read finds the segment and the last index entry before the offset, and reads batch headers from
// there. It verifies the batches, and returns a BatchSpan, which is a byte range of the segment file. The broker sends this
// range with sendfile or from a mapping (BatchSpan.Mapped), or copies it with BatchSpan.ReadAt.
//
// # Who may do what
//
// Any goroutine may call the methods of a Log. Five rules keep the callers apart; the reasons are in
// docs/internals/adr/0023-one-owner-of-a-logs-files.md.
//
//  1. Compaction, a move and a repair are jobs. They prepare files without a lock, and only the highest
//     that has begun may replace any (job.go).
//  2. Package logfiles alone renames and removes the files of a log. A segment holds files, not paths.
//  3. A reader holds a View: the segments, the start, the end, the high watermark and the last stable
//     offset of one moment (view.go). It does not wait for an append.
//  4. After the load, only applyLocked changes the list of segments (apply.go).
//  5. Each change of these offsets, of the list, of the settings or of a segment's batches takes Log.writer.
//
// # The life of a segment's files
//
// The first append or a roll creates the data file under its final name. Compaction and a salvage create
// it with the suffix .cleaned; applyLocked gives these files their final names.
// A file is opened when it is used, and closed when it is idle. Only the active segment grows by appends.
//
// A segment leaves the list by retention, a truncation, a compaction or a salvage. After retention, its
// files keep their names until the new log start offset is durable. Then, and in the other
// cases at once, the files get names of their own that end in .deleted.
// RunMaintenance removes them after Config.FileDeleteDelay, once no View has the segment. A start
// removes what is left. A BatchSpan keeps its file open, so it can be read even then.
// A quarantine first renames the data files out of the log's directory; package quarantine then owns them.
//
// A move copies the files and switches the directory; the segments stay the same values. The deletion
// of a log renames its directory, which is removed after the delay or after the next start, and does not wait for views.
//
// # The order of locks
//
// A goroutine that holds one of these takes only those of later lines:
//
//	Store.retentionRun
//	Log.writer
//	the turn of the write-ahead log (syncer.turn)
//	the turn to sync a log (diskSyncState.mu.running)
//	snapshots.Files.syncing, Log.sync.epochs
//	Store.pointsFile, then the lock of one checkpoint file
//	the turn to change the sums of a segment
//	the turns of the journal
//	Log.sync.mu
//	the locks of an quarantine.Shelf
//	Log.mu, Store.mu, syncer.mu
//	the locks of a segment, then those of package logfiles, then those of package mmap
//
// # Crashes
//
// If a write fails, its partial bytes are removed before the next write. After kill -9 nothing is
// lost, because the kernel still has the data. After a power failure, startup truncates the log at the
// first invalid batch that was not synced. In both cases it rebuilds the indexes and the producer state
// of the segments that have no final seal. It does not read a log that has not changed since a clean
// shutdown (idle.go). If a sync fails, the log refuses writes until the broker restarts, because the
// kernel may have dropped the data. A full disk only delays writes (fulldisk.go).
//
// A power failure must never leave a gap in a log, because Apache Kafka and an adoption cannot detect a missing batch.
// These rules prevent gaps:
//
//   - A truncation removes the newest segment first, and syncs each removal before the next one.
//   - Retention removes files only after the new log start offset is durable.
//   - A new segment begins at the offset after the last batch on disk, so recovery notices if the
//     previous segment has lost its last batches. The only exception is a segment that follows a gap
//     of 2^31 offsets.
//   - Offsets in checkpoints are never too high. An operation that lowers a log start offset or a
//     recovery point writes the checkpoint before it returns. A log that has lost its end, or whose disk is full,
//     does so before its next write.
//
// The first append creates a log's files without a sync. If a power failure comes before the next flush
// or maintenance and destroys the topic id, startup renames the directory as stray (create.go).
//
// # Corruption
//
// The journal records what each segment holds (seals.go, and docs/internals/adr/0040-seals.md). Bytes that do not match that
// record are a corrupt range. Startup finds corrupt ranges, and so do reads, which verify each batch that they
// return (package verify), and the scrub. A read at a corrupt range fails until Log.Refill has written the batches of another
// replica back, or a Salvage has given them up. Nothing is derived across a corrupt range (snapshots.Replay). Corrupt indexes,
// sums, checkpoints and leader epoch files are rebuilt. If a log cannot be opened at all, only that partition is offline.
//
// # Tiered logs
//
// A tiered log has older records in a bucket. Log.StartOffset then is Kafka's log start offset, and
// Log.LocalStartOffset the first offset on disk. Outside tiered.go, comments that say "log start offset" mean the
// second. Package logstore/remote uploads and reads those records.
//
// # Invariants
//
// These rules hold after every change. With the build tag "invariants", check.go checks most of them:
//
//	log start offset <= last stable offset <= high watermark <= log end offset
//	there is at least one segment, and base offsets strictly increase
//	base offset of the first segment <= log start offset
//	only the last segment is appended to
//	flushed offset <= durable offset <= log end offset
//	leader epochs and their start offsets strictly increase
//	start offset of each leader epoch <= log end offset
//
// # Where to begin
//
// log.go defines Log and its state. append.go and read.go contain the write path and the read path.
// roll.go, truncate.go and retain.go decide how the list of segments changes. apply.go changes that list, and applyfiles.go
// the files. store.go opens a data directory.
//
// All other work is in packages below internal. None of them can name a Log: each declares what it needs of one
// (access.go), and one file here connects it.
//
//	wal        rounds.go      is the write-ahead log; walcheckpoint.go voids its entries
//	replay     walreplay.go   writes those entries to their segments after a crash
//	recovery   load.go        opens the segments after a stop or a crash, like Kafka's LogLoader
//	snapshots  snapshots.go   keeps the producer snapshots, and replays batches for what they or the indexes lack
//	verify     corruptranges.go       compares batches with their sums while the log is open
//	repair     repair.go      scrubs, refills and salvages
//	cleaner    compaction.go  compacts, like Kafka's LogCleaner
//	move       move.go        copies a log to another data directory
//	tiered     tiered.go      removes uploaded segments, like the local half of Kafka's RemoteLogManager
//
// A Rebuild replaces a whole Log, so it is in this package (rebuild.go). Package logstoretest checks the files of a log
// independently, for tests.
//
// The broker implements replication and decides how far clients may read. Package protocol/batch
// validates client batches, logstore/producer implements idempotence, and logstore/compact contains
// the rules of compaction.
package logstore
