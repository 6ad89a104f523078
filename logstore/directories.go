package logstore

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
)

// PartitionDir describes the directory of a partition before its log is opened.
type PartitionDir struct {
	Topic     string
	Partition int32
}

// ListPartitionDirs lists the partitions in the data directory. It skips the metadata log, and
// directories with the suffix -delete, -stray or -future.
func (s *Store) ListPartitionDirs() ([]PartitionDir, error) {
	entries, err := s.fs.ReadDir(s.dir)
	if err != nil {
		return nil, err
	}
	var list []PartitionDir
	for _, e := range entries {
		if !e.IsDir() || isIgnoredDir(e.Name()) {
			continue
		}
		topic, partition, kind, reason := parseDirName(e.Name())
		if kind == 0 && reason == "" && topic != metadataTopic {
			list = append(list, PartitionDir{topic, partition})
		}
	}
	return list, nil
}

// InspectPartitionDir reads the topic id and the newest leader epoch from a partition's directory.
// The id is zero if partition.metadata is missing or damaged. The epoch is -1 if the leader epoch
// file is missing or damaged.
func (s *Store) InspectPartitionDir(d PartitionDir) (topicID [16]byte, epoch int32, err error) {
	dir := s.pathInDataDir(partitionDirName(d.Topic, d.Partition))
	topicID, err = checkpoint.ReadTopicID(s.fs, filepath.Join(dir, checkpoint.PartitionMetadata))
	if err != nil && !errors.Is(err, fs.ErrNotExist) && errIfCheckpointCorrupt(err) == nil {
		return topicID, -1, err
	}
	epochs, err := checkpoint.ReadLeaderEpochs(s.fs, filepath.Join(dir, checkpoint.LeaderEpochs))
	if err != nil && !errors.Is(err, fs.ErrNotExist) && errIfCheckpointCorrupt(err) == nil {
		return topicID, -1, err
	}
	epoch = -1
	if latest, ok := epochs.Latest(); ok {
		epoch = latest.Epoch
	}
	return topicID, epoch, nil
}
