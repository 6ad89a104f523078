package logstore

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/logerr"
	"github.com/moldau-broker/moldau/logstore/internal/recovery"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Future is the directory of an unfinished move to this store, by Apache Kafka or by a Move. It may lack
// records.
type Future struct {
	PartitionDir

	Path    string
	TopicID kafkaid.ID // Zero if unknown.
	points  checkpointOffsets
}

func (s *Store) addFuture(key partitionKey, path string) error {
	id, err := checkpoint.ReadTopicID(s.fs, filepath.Join(path, checkpoint.PartitionMetadata))
	s.futures = append(s.futures, Future{PartitionDir{key.topic, key.partition}, path, id, s.points[key]})
	return logerr.IfUnreadable(err) // Without its id, it would pass for a later topic with this name.
}

// Futures returns the unfinished moves that Load has found.
func (s *Store) Futures() []Future { return s.futures }

// DeleteFuture renames the directory at once, and deletes it with the next RunMaintenance.
func (s *Store) DeleteFuture(f Future) error {
	to := s.pathInDataDir(uniqueDirNameWithSuffix(f.Topic, f.Partition, deleteSuffix))
	err := s.dirAt(f.Path).MoveDurablyTo(to)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	s.scheduleDeletion(s.now(), s.dirAt(to).Purge)
	if err == nil && !s.Has(f.Topic, f.Partition) {
		err = s.forgetLog(partitionKey{f.Topic, f.Partition})
	}
	return err
}

// PromoteFuture makes a future directory the partition's log, because no other log is left. It checks all
// batches, as after a crash.
func (s *Store) PromoteFuture(f Future, cfg Config) error {
	l := s.newLog(f.Topic, f.Partition, cfg)
	l.mu.topicID = f.TopicID
	l.everCompacted.Store(cfg.Compact)
	// Recover first, because a start after a crash trusts a log up to its recovery point.
	live := l.Dir()
	l.dir = segment.NewDir(s.pool, f.Path)
	l.initEmpty(s.now())
	dir, err := recovery.List(s.fs, f.Path)
	if err == nil {
		err = loadLog(l, dir, false, checkpointOffsets{start: f.points.start})
	}
	if err == nil {
		err = l.loadTieredState()
	}
	if err != nil {
		return err
	}
	if err := s.adopt(l); err != nil {
		return err
	}
	return l.dir.MoveDurablyTo(live)
}
