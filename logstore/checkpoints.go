package logstore

import (
	"cmp"
	"slices"
	"sync"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
)

// offsetCheckpointFile is a checkpoint file of the data directory, with one offset for each log.
//
// After a failed write, the file may hold the old or the new offsets. The store then assumes that it
// holds the higher offset of each log, because an offset that is too high can cause data loss after a
// crash. The store also rewrites the file at the next checkpoint, even if no offset has changed.
type offsetCheckpointFile struct {
	name       string
	mayBeStale bool // The last write failed.

	// mu lets mayExceed read the following fields while the file is written. It is never held during a
	// system call.
	mu      sync.Mutex
	most    offsetList // The highest offsets that the file on disk may contain.
	writing offsetList // The offsets that are being written.
}

// offsetList has the entries of a checkpoint, sorted by topic and partition. No partition is in it twice.
type offsetList []checkpoint.PartitionOffset

func keyOfEntry(e checkpoint.PartitionOffset) partitionKey { return partitionKey{e.Topic, e.Partition} }

func (o offsetList) find(key partitionKey) (index int, ok bool) {
	return slices.BinarySearchFunc(o, key, func(e checkpoint.PartitionOffset, key partitionKey) int { return keyOfEntry(e).compare(key) })
}

// offsetOf returns 0 if the list does not have the partition.
func (o offsetList) offsetOf(key partitionKey) int64 {
	if i, ok := o.find(key); ok {
		return o[i].Offset
	}
	return 0
}

// mergeByHighest returns the partitions of both lists, each with its higher offset.
func mergeByHighest(a, b offsetList) offsetList {
	all := slices.Concat(a, b)
	slices.SortFunc(all, func(x, y checkpoint.PartitionOffset) int {
		return cmp.Or(keyOfEntry(x).compare(keyOfEntry(y)), cmp.Compare(y.Offset, x.Offset))
	})
	return slices.CompactFunc(all, func(x, y checkpoint.PartitionOffset) bool { return keyOfEntry(x) == keyOfEntry(y) })
}

// checkpointScratch is the memory for one write of a checkpoint. It is reused, because with many logs an idle broker
// would otherwise make megabytes of garbage every few seconds.
type checkpointScratch struct {
	offsets offsetList
	text    []byte
}

// write durably replaces the checkpoint file with the offsets from collectCheckpointOffsets. It does
// nothing if the file already contains them. The caller holds s.pointsFile.
func (f *offsetCheckpointFile) write(s *Store, tell func(*Log) (int64, bool), found func(checkpointOffsets) int64) error {
	return f.writeCollected(s, func(empty offsetList) offsetList { return s.collectCheckpointOffsets(empty, tell, found) })
}

func (f *offsetCheckpointFile) writeCollected(s *Store, collect func(empty offsetList) offsetList) error {
	// Collect under the lock. Otherwise mayExceed could miss the offset of a log that was just deleted.
	scratch := &s.pointsFile.scratch
	f.mu.Lock()
	values := slices.Grow(collect(scratch.offsets[:0]), 1) // For the checksum.
	scratch.offsets = values
	f.writing = values
	f.mu.Unlock()
	var err error
	if f.mayBeStale || !slices.Equal(values, f.most) {
		write := checkpoint.WriteOffsets
		if f.needsChecksum() {
			write = checkpoint.WriteCheckedOffsets
		}
		err = write(s.fs, s.pathInDataDir(f.name), values, &scratch.text)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.writing, f.mayBeStale = nil, err != nil
	if err != nil {
		// The rename may have happened, and an offset that is too high would skip recovery.
		f.most = mergeByHighest(f.most, values)
		return err
	}
	f.most = append(f.most[:0], values...)
	return nil
}

// needsChecksum reports whether a flipped bit in the file could delete records, or make a stale log win an election.
func (f *offsetCheckpointFile) needsChecksum() bool {
	return f.name == checkpoint.LogStarts || f.name == checkpoint.HighWatermarks
}

// mayExceed reports whether the file may have a higher offset for a log, now or after the running write.
func (f *offsetCheckpointFile) mayExceed(key partitionKey, offset int64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return max(f.most.offsetOf(key), f.writing.offsetOf(key)) > offset
}

// mayHave reports whether the file may have an entry for a log.
func (f *offsetCheckpointFile) mayHave(key partitionKey) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	_, ok := f.most.find(key)
	return ok
}

// sortedCheckpointEntries returns the entries of a checkpoint, sorted by topic and partition.
func sortedCheckpointEntries(values map[partitionKey]int64) offsetList {
	list := make(offsetList, 0, len(values))
	for key, v := range values {
		list = append(list, checkpoint.PartitionOffset{Topic: key.topic, Partition: key.partition, Offset: v})
	}
	slices.SortFunc(list, func(a, b checkpoint.PartitionOffset) int { return keyOfEntry(a).compare(keyOfEntry(b)) })
	return list
}

// collectCheckpointOffsets fills the empty list "all" with each partition's offset. For an open log,
// the callback "tell" returns the offset, or false to omit the log. A log that failed to open keeps
// its old offset, which the callback "found" selects from the checkpoints read at startup.
func (s *Store) collectCheckpointOffsets(all offsetList, tell func(*Log) (int64, bool), found func(checkpointOffsets) int64) offsetList {
	failed := make(map[partitionKey]int64)
	s.mu.Lock()
	for key, f := range s.mu.failed {
		if v := found(f.points); v > 0 {
			failed[key] = v
		}
	}
	s.mu.Unlock()
	for _, l := range s.sortedLogs() {
		if v, ok := tell(l); ok && l.onDisk.Load() {
			all = append(all, checkpoint.PartitionOffset{Topic: l.topic, Partition: l.partition, Offset: v})
			delete(failed, l.key())
		}
	}
	if len(failed) > 0 {
		return mergeByHighest(all, sortedCheckpointEntries(failed))
	}
	return all
}

// writeOffsetCheckpoints writes the recovery points and the log start offsets.
func (s *Store) writeOffsetCheckpoints() error {
	s.pointsFile.Lock()
	defer s.pointsFile.Unlock()
	if err := s.writeStartOffsetsLocked(); err != nil {
		return err
	}
	return s.writeRecoveryPointsLocked()
}

// writeStartOffsetsLocked writes the checkpoint of log start offsets. Unlike Kafka, it also writes a
// start offset that equals the base offset of the log's first segment. Deleted segments may reappear
// after a power failure, and the stored start offset then keeps their records hidden.
func (s *Store) writeStartOffsetsLocked() error {
	if err := s.journal.Sync(); err != nil { // Or a crash would make deleted records look like uploaded ones.
		return err
	}
	return s.pointsFile.starts.write(s, (*Log).startForCheckpoint, func(p checkpointOffsets) int64 { return p.start })
}

func (s *Store) writeRecoveryPointsLocked() error {
	return s.pointsFile.recovery.write(s, func(l *Log) (int64, bool) { return l.recoveryPoint(), true },
		func(p checkpointOffsets) int64 { return p.flushed })
}

// rewriteCheckpointsIfAheadOfLog makes sure that the checkpoint files are not ahead of the log. If the
// stored recovery point, log start offset or compacted offset may be higher than the log's current value, or the stored high
// watermark higher than its end, it rewrites that file immediately.
func (s *Store) rewriteCheckpointsIfAheadOfLog(l *Log) error {
	key := partitionKey{l.topic, l.partition}
	if !s.pointsFile.starts.mayExceed(key, l.LocalStartOffset()) && !s.highWatermarks.mayExceed(key, l.EndOffset()) &&
		!s.pointsFile.recovery.mayExceed(key, l.recoveryPoint()) && !s.cleaned.mayExceed(key, l.cleaning.Compacted()) {
		return nil // Do not take the lock, which maintenance holds during its syncs.
	}
	s.pointsFile.Lock()
	defer s.pointsFile.Unlock()
	if s.pointsFile.starts.most.offsetOf(key) > l.LocalStartOffset() {
		if err := s.writeStartOffsetsLocked(); err != nil {
			return err
		}
	}
	if s.highWatermarks.most.offsetOf(key) > l.EndOffset() { // The next start would think that records are missing.
		if err := s.writeHighWatermarksLocked(); err != nil {
			return err
		}
	}
	if s.cleaned.most.offsetOf(key) > l.cleaning.Compacted() {
		if err := s.writeCleanerCheckpointLocked(); err != nil {
			return err
		}
	}
	if s.pointsFile.recovery.most.offsetOf(key) > l.recoveryPoint() {
		return s.writeRecoveryPointsLocked()
	}
	return nil
}

// lowerCheckpointsLocked must be called before a log gets a batch or a segment. If the start found the log shorter than its
// checkpoints say, the next start would take the new batches for synced and committed. The start does not lower the
// checkpoints itself, because they are the proof that records are missing.
func (l *Log) lowerCheckpointsLocked() error {
	if !l.writer.behind {
		return nil
	}
	err := l.Store().rewriteCheckpointsIfAheadOfLog(l)
	l.writer.behind = err != nil
	return err
}

// ForgetEarlierLog removes the offsets of a deleted log with the name of l from the checkpoints. Until then,
// a start after a crash would think that the empty log l has lost records. l may be in another store.
func (s *Store) ForgetEarlierLog(l *Log) error { return s.rewriteCheckpointsIfAheadOfLog(l) }

// writeCleanerCheckpoint writes the log cleaner's checkpoint. With an offset that is too high, compaction
// would remove tombstones below it, and leave their values.
func (s *Store) writeCleanerCheckpoint() error {
	s.pointsFile.Lock()
	defer s.pointsFile.Unlock()
	return s.writeCleanerCheckpointLocked()
}

func (s *Store) writeCleanerCheckpointLocked() error {
	return s.cleaned.write(s, func(l *Log) (int64, bool) { return l.cleaning.Compacted(), l.everCompacted.Load() },
		func(p checkpointOffsets) int64 { return p.cleaned })
}
