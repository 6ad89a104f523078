package logstore

import (
	"log/slog"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
)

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
	if err := l.store.rewriteCheckpointsIfAheadOfLog(l); err != nil {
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
	if _, err := l.fs.Stat(l.Dir()); err == nil {
		to := l.store.pathInDataDir(uniqueDirNameWithSuffix(l.topic, l.partition, straySuffix))
		l.logger.Warn("existing directory renamed to make room for a new partition", slog.String("from", l.Dir()), slog.String("to", to))
		if err := l.fs.Rename(l.Dir(), to); err != nil {
			return err
		}
	}
	if err := l.fs.MkdirAll(l.Dir(), 0o755); err != nil {
		return err
	}
	l.sync.dirMade.Store(l.store.dirs.recordChange())
	return nil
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
