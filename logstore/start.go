package logstore

import (
	"slices"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/journal"
)

// A log has two start offsets. LocalStartOffset is the first offset on this disk, and the other files of this package
// call it the start. StartOffset is Kafka's log start offset. They differ only in a tiered log, whose bucket has the
// records between the two. Each change of the log start offset is written to the journal at once.

// StartOffset returns Kafka's log start offset: the first offset of the partition, on this disk or in the bucket.
// Without tiered storage it is LocalStartOffset.
func (l *Log) StartOffset() int64 {
	start, _ := l.StartOffsets()
	return start
}

// StartOffsets returns StartOffset and LocalStartOffset. They differ only if the bucket has the records between them.
func (l *Log) StartOffsets() (start, local int64) {
	local = l.LocalStartOffset() // First, because a deletion raises it last.
	if t := l.bucket.State(); t != nil {
		return min(t.Start, local), local
	}
	return local, local
}

// SyncStartOffsets makes the log start offsets of all logs survive a power failure. They survive a kill without it, and
// RunMaintenance syncs them, too. Concurrent calls share one sync.
func (s *Store) SyncStartOffsets() error { return s.journal.Sync() }

// recordStartLocked writes the log start offset and the tiered state to the journal, if they have changed. It does not
// sync. The caller holds l.writer.
func (l *Log) recordStartLocked() {
	if l.topic == metadataTopic { // It begins at its oldest snapshot.
		return
	}
	if current, _ := l.Store().Log(l.topic, l.partition); current != l && l.closed.Load() { // The log is deleted.
		return
	}
	var b journal.Batch
	update := func(kind journal.Kind, value []byte) { sealer{l}.update(&b, kind, 0, value) }
	start, local := l.StartOffsets()
	t := l.bucket.State()
	if t == nil || !t.IsGuess {
		update(journal.StartOffset, encodeOffset(start))
	}
	if t == nil || t.IsGuess || local == 0 && t.Start == 0 && len(t.Epochs) == 0 { // A startup assumes the same.
		update(journal.Tiered, nil)
	} else {
		update(journal.Tiered, t.Encode())
	}
	l.Store().journal.Apply(l.withTopicID(&b))
	l.noteRecordedStart(start, b.IsEmpty())
}

// recordedStart returns the offset below which the records of a log were deleted on purpose, or 0.
func (s *Store) recordedStart(key partitionKey) int64 {
	value, _ := s.journal.Get(journal.Key{Log: key.journalID(), Kind: journal.StartOffset})
	return decodeOffset(value)
}

// Apache Kafka's log-start-offset-checkpoint and leader-epoch-checkpoint describe the whole of a tiered log, and Kafka
// deletes the remote segments that they do not cover. Ours describe only the disk. A tiered log passes between the two
// products only while its uploads are paused, so such a log writes both files as Kafka does. See also tieredkafka.go.
func (c *Config) keepsKafkaFiles() bool { return c.Tiered && c.CopyDisabled }

// startForCheckpoint returns the entry of log-start-offset-checkpoint.
func (l *Log) startForCheckpoint() (start int64, needed bool) {
	if start = l.ReleasedEnd(); l.config.Load().keepsKafkaFiles() {
		start = l.StartOffset()
	}
	return start, start > 0
}

// epochsForFileLocked returns the content of leader-epoch-checkpoint. The caller holds l.mu.
func (l *Log) epochsForFileLocked() checkpoint.LeaderEpochList {
	t := l.bucket.State()
	if t == nil || !l.config.Load().keepsKafkaFiles() {
		return slices.Clone(l.mu.epochs)
	}
	// Not cut at the log start offset, because Tiered.epochsReachIntoBucket must recognize the first entry.
	return slices.Clone(t.JoinEpochs(0, l.mu.epochs, l.LocalStartOffset()))
}

// allEpochsLocked returns the leader epochs from the log start offset on. The caller holds l.mu.
func (l *Log) allEpochsLocked() checkpoint.LeaderEpochList {
	if t := l.bucket.State(); t != nil {
		return t.JoinEpochs(t.Start, l.mu.epochs, l.LocalStartOffset())
	}
	return l.mu.epochs
}

// Epochs returns the leader epochs from the log start offset on, as far as the replica knows them.
func (l *Log) Epochs() []EpochEntry {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]EpochEntry(nil), l.allEpochsLocked()...)
}

// EpochEntry is a leader epoch and the offset of its first record.
type EpochEntry = checkpoint.EpochEntry
