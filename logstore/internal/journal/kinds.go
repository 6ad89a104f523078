package journal

// Kind says what an entry means. The numbers are stored in the file, so they must never be reused.
type Kind uint8

// The kinds from 1 to 31 are facts about a data directory or a replica. Key.Offset is 0 unless a comment says otherwise.
const (
	// TopicID ties the entries of a log to its topic. The value is the 16 bytes of the id. Owner: logstore.Store.
	TopicID Kind = 1
	// Tiered is the tiered.State of a log that has records in the bucket. Owner: logstore.Log.
	Tiered Kind = 2
	// LastStart is the logstore.Start of the last broker that has used the directory. Owner: logstore.Store.
	LastStart Kind = 3
	// FlushedTopics lists the topics with flush.messages=1. Only earlier releases write and read it.
	FlushedTopics Kind = 4
	// MayBeShort exists after a power failure that may have taken committed records, until the replicas of the directory
	// have recovered. Owner: package logdir.
	MayBeShort Kind = 5
	// AwaitsLogs is empty; see logstore.AwaitsLogs. Owner: package replica.
	AwaitsLogs Kind = 6
	// ScrubProgress is the directory's repair.Schedule. Owner: package replica.
	ScrubProgress Kind = 7
	// CleanStop is empty, and exists from a clean shutdown to the next startup. Owner: logstore.Store.
	CleanStop Kind = 8
	// ClockJumps lists the jumps of the wall clock, as JSON with a version of its own. Owner: package clock.
	ClockJumps Kind = 9
	// WALSyncMark is a wal.SyncMark. It exists only while the directory has a write-ahead log. Owner: logstore.Store.
	WALSyncMark Kind = 10
)

// The kinds from 32 to 63 describe the files of a log. They are dropped if Apache Kafka has used the directory.
const (
	firstFileKind Kind = 32
	lastFileKind  Kind = 63
)

// Package logstore owns these kinds; see its file seals.go. An offset takes 8 bytes.
const (
	// Seal is the segment.Seal of the segment whose base offset is Key.Offset.
	Seal Kind = 32
	// NewSeal is the segment.Seal of a segment that is about to replace others. Key.Offset is its base offset.
	NewSeal Kind = 33
	// Replaced says that the segments from the base offset Key.Offset up to the offset in the value are about to be replaced.
	Replaced Kind = 34
	// Epochs is the content of the log's leader epoch file. It has each epoch before the log has a batch of it.
	Epochs Kind = 35
	// GapEnd is the end offset of the last append that had a gap, or followed one.
	GapEnd Kind = 36
	// Compacted is the offset up to which this replica's cleaner has compacted the log.
	Compacted Kind = 37
	// LostEnd is empty. It exists from before a corrupt end is truncated until the log goes on.
	LostEnd Kind = 38
	// Idle describes a log that has not changed since a clean shutdown; see logstore/idle.go.
	Idle Kind = 39
	// LocalStart is the first offset that a tiered log has on its disk.
	LocalStart Kind = 40
	// Unverified is empty; see logstore.Store.MarkUnverified.
	Unverified Kind = 41
	// OpenTxns lists the transactions that were open at an offset; see logstore/opentxns.go.
	OpenTxns Kind = 48
	// LostProducers is the offset below which a tiered log has forgotten its producers; see logstore/lostproducers.go.
	LostProducers Kind = 49
)

// StartOffset is the offset below which a log's records were deleted on purpose, in 8 bytes. Owner: logstore.Log.
const StartOffset Kind = 63

// The kinds from 64 on are facts about the cleaner and about repairs.
const (
	// Horizon is compact.Horizon: Values and Deletions as two int64. Owner: logstore/horizon.go.
	Horizon Kind = 64
)

// DescribesFiles reports whether entries of this kind become invalid if another program changes the log's files.
func (k Kind) DescribesFiles() bool { return firstFileKind <= k && k <= lastFileKind }
