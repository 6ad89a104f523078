package logstore

import (
	"cmp"
	"maps"
	"slices"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
)

// offsetsFile is one of the directory's checkpoints, with one number for each log. After a
// failed write the file may have the old or the new content. Then the higher numbers count,
// because a number that is too high does harm, and the next write always happens.
type offsetsFile struct {
	name     string
	most     map[partitionKey]int64 // The highest numbers that the file may have.
	doubtful bool                   // The last write failed.
}

// write durably replaces the file, unless it has these values already.
func (f *offsetsFile) write(s *Store, values map[partitionKey]int64) error {
	if !f.doubtful && maps.Equal(values, f.most) {
		return nil
	}
	f.doubtful = true
	if err := checkpoint.WriteOffsets(s.fs, s.path(f.name), offsetList(values)); err != nil {
		for key, v := range values {
			f.most[key] = max(f.most[key], v)
		}
		return err
	}
	f.most, f.doubtful = values, false
	return nil
}

// offsetList returns the entries of a checkpoint in order.
func offsetList(values map[partitionKey]int64) []checkpoint.Offset {
	list := make([]checkpoint.Offset, 0, len(values))
	for key, v := range values {
		list = append(list, checkpoint.Offset{Topic: key.topic, Partition: key.partition, Offset: v})
	}
	slices.SortFunc(list, func(a, b checkpoint.Offset) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return list
}

// offsets collects a number from each log for which tell returns true. For logs that Load could
// not open, found returns the number from the old checkpoint.
func (s *Store) offsets(tell func(*Log) (int64, bool), found func(checkpointOffsets) int64) map[partitionKey]int64 {
	all := make(map[partitionKey]int64)
	s.mu.Lock()
	for key, f := range s.mu.failed {
		if v := found(f.points); v > 0 {
			all[key] = v
		}
	}
	s.mu.Unlock()
	for _, l := range s.Logs() {
		if v, ok := tell(l); ok && l.onDisk.Load() {
			all[partitionKey{l.topic, l.partition}] = v
		}
	}
	return all
}

func (s *Store) writeHighWatermarks() error {
	return s.highWatermarks.write(s, s.offsets(func(l *Log) (int64, bool) { return l.HighWatermark().Offset, true },
		func(p checkpointOffsets) int64 { return p.hw }))
}

// writePoints writes the recovery points and the log start offsets.
func (s *Store) writePoints() error {
	s.pointsFile.Lock()
	defer s.pointsFile.Unlock()
	if err := s.writeStartsLocked(); err != nil {
		return err
	}
	return s.writeRecoveryPointsLocked()
}

// writeStartsLocked writes the log start offsets. Kafka omits those that equal the base offset
// of the first segment. They are needed here until the removal of older segments is durable.
func (s *Store) writeStartsLocked() error {
	return s.pointsFile.starts.write(s, s.offsets(func(l *Log) (int64, bool) { return l.Start(), l.Start() > 0 },
		func(p checkpointOffsets) int64 { return p.start }))
}

func (s *Store) writeRecoveryPointsLocked() error {
	return s.pointsFile.recovery.write(s, s.offsets(func(l *Log) (int64, bool) { return l.recoveryPoint(), true },
		func(p checkpointOffsets) int64 { return p.flushed }))
}

// lowerPoints writes the recovery points and log start offsets at once if those on disk may be
// higher than the current ones of l.
func (s *Store) lowerPoints(l *Log) error {
	key := partitionKey{l.topic, l.partition}
	s.pointsFile.Lock()
	defer s.pointsFile.Unlock()
	if s.pointsFile.starts.most[key] > l.Start() {
		if err := s.writeStartsLocked(); err != nil {
			return err
		}
	}
	if s.pointsFile.recovery.most[key] > l.recoveryPoint() {
		return s.writeRecoveryPointsLocked()
	}
	return nil
}

// writeCleaned writes the cleaner's checkpoint. If a number in it is too high, compaction only
// skips some records.
func (s *Store) writeCleaned() error {
	return s.cleaned.write(s, s.offsets(func(l *Log) (int64, bool) { return l.cleaned.Load(), l.cleaned.Load() > 0 },
		func(p checkpointOffsets) int64 { return p.cleaned }))
}
