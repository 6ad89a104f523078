package logstore

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
)

// Directory describes the directory of a partition before its log is opened.
type Directory struct {
	Topic     string
	Partition int32
}

// Directories lists the partitions in the data directory, except those whose directories were
// renamed as deleted or stray.
func (s *Store) Directories() ([]Directory, error) {
	entries, err := s.fs.ReadDir(s.dir)
	if err != nil {
		return nil, err
	}
	var list []Directory
	for _, e := range entries {
		if !e.IsDir() || ignoredDir(e.Name()) {
			continue
		}
		topic, partition, kind, reason := parseDirName(e.Name())
		if kind == 0 && reason == "" && topic != metadataTopic {
			list = append(list, Directory{topic, partition})
		}
	}
	return list, nil
}

// Inspect reads the topic's id and the newest leader epoch from a partition's directory.
// The id is zero and the epoch -1 if their files are missing or damaged.
func (s *Store) Inspect(d Directory) (topicID [16]byte, epoch int32, err error) {
	dir := s.path(dirName(d.Topic, d.Partition))
	topicID, err = checkpoint.ReadTopicID(s.fs, filepath.Join(dir, checkpoint.PartitionMetadata))
	if err != nil && !errors.Is(err, fs.ErrNotExist) && checkpointDamage(err) == nil {
		return topicID, -1, err
	}
	epochs, err := checkpoint.ReadEpochs(s.fs, filepath.Join(dir, checkpoint.LeaderEpochs))
	if err != nil && !errors.Is(err, fs.ErrNotExist) && checkpointDamage(err) == nil {
		return topicID, -1, err
	}
	epoch = -1
	if latest, ok := epochs.Latest(); ok {
		epoch = latest.Epoch
	}
	return topicID, epoch, nil
}
