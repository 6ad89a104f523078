package logstore

import (
	"log/slog"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
)

// CreateFiles gives a log without records its directory, so that people and tools see where it is.
func (l *Log) CreateFiles() error {
	l.writer.Lock()
	defer l.writer.Unlock()
	if err := l.checkWritableLocked(); err != nil || l.onDisk.Load() {
		return err
	}
	l.writer.touched = true
	return l.createFiles()
}

// createFiles creates the directory and files of a log before the first append. The topic id is
// written before any data.
func (l *Log) createFiles() error {
	if l.onDisk.Load() {
		return nil
	}
	if err := l.makeDir(); err != nil {
		return err
	}
	if err := l.writeTopicID(); err != nil {
		return err
	}
	if err := l.state.Load().activeSegment().CreateDataFile(l.preallocationBytes()); err != nil {
		return err
	}
	l.sync.names.recordChange()
	// Correct the checkpoint files, because they may still contain the offsets of a deleted log with
	// the same name.
	if err := l.Store().rewriteCheckpointsIfAheadOfLog(l); err != nil {
		return err
	}
	l.onDisk.Store(true)
	return nil
}

// makeDir creates the directory of a log. If the directory already exists, it belongs to an
// old log that was not loaded, for example because its deletion failed. makeDir renames the
// old directory, so that its segments do not become part of this log.
func (l *Log) makeDir() error {
	if l.sync.dirMade.Load() > 0 {
		return nil // An earlier attempt created it.
	}
	if err := l.Store().strayIfExists(l); err != nil {
		return err
	}
	if err := l.fs.MkdirAll(l.Dir(), 0o755); err != nil {
		return err
	}
	l.sync.dirMade.Store(l.Store().dirs.recordChange())
	return nil
}

// strayIfExists renames a directory of the store that has the name of l, but is not l's.
func (s *Store) strayIfExists(l *Log) error {
	from := s.pathInDataDir(l.name())
	if _, err := s.fs.Stat(from); err != nil {
		return nil
	}
	to := s.pathInDataDir(uniqueDirNameWithSuffix(l.topic, l.partition, straySuffix))
	s.logger.Warn("existing directory renamed to make room for a new partition", slog.String("from", from), slog.String("to", to))
	return s.fs.Rename(from, to)
}

// SetTopicID sets the topic id of a log whose directory has none.
func (l *Log) SetTopicID(id [16]byte) error {
	l.writer.Lock()
	defer l.writer.Unlock()
	l.mu.Lock()
	l.mu.topicID = id
	l.mu.Unlock()
	if !l.onDisk.Load() {
		return nil // The id is written when the directory is created.
	}
	return l.writeTopicID()
}

func (l *Log) writeTopicID() error {
	id := l.TopicID()
	if id == ([16]byte{}) {
		return nil
	}
	return checkpoint.WriteTopicID(l.fs, l.filePath(checkpoint.PartitionMetadata), id)
}
