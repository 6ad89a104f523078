package logstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"syscall"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// HasFiles reports whether the log has a directory. If not, the next append must create it, which takes much longer
// than the append itself.
func (l *Log) HasFiles() bool { return l.onDisk.Load() }

// CreateFiles makes sure that a log has a durable directory, even without records, so that people, tools
// and the next start see where it is.
func (l *Log) CreateFiles() error {
	l.writer.Lock()
	defer l.writer.Unlock()
	if err := l.checkWritableLocked(); err != nil {
		return err
	}
	l.writer.touched = l.writer.touched || !l.onDisk.Load()
	if err := l.createFiles(); err != nil {
		return err
	}
	if err := l.syncCreation(); err != nil {
		return l.markFailed(err)
	}
	return nil
}

// createFiles creates the directory and files of a log before the first append. It syncs nothing,
// because a sync on a busy disk takes seconds. The next flush or maintenance does that (see syncCreation).
func (l *Log) createFiles() error {
	if l.onDisk.Load() {
		return nil
	}
	first := l.state.Load().activeSegment()
	create := first.CreateDataFile
	if l.sync.dirMade.Load() == 0 { // No earlier attempt can have left files.
		create = first.CreateDataFileInNewDir
	}
	if err := l.makeDir(); err != nil {
		return err
	}
	sealer{l}.forgetEarlierFiles()
	if err := l.createTopicIDFile(); err != nil {
		return err
	}
	if err := create(l.preallocationBytes()); err != nil {
		return err
	}
	l.sync.names.recordChange()
	// Correct the checkpoint files, because they may still contain the offsets of a deleted log with
	// the same name.
	if err := l.Store().rewriteCheckpointsIfAheadOfLog(l); err != nil {
		return err
	}
	l.sync.hasTopicID.Store(false)
	l.sync.isNew.Store(true)
	l.onDisk.Store(true)
	l.requestFlushCheck()
	return nil
}

// createTopicIDFile writes partition.metadata before any data, and does not sync it.
func (l *Log) createTopicIDFile() error {
	id := l.TopicID()
	if id == (kafkaid.ID{}) {
		return nil
	}
	if err := l.dir.WriteTemp(checkpoint.PartitionMetadata, checkpoint.EncodeTopicID(id)); err != nil {
		return err
	}
	return l.dir.CommitTemp(checkpoint.PartitionMetadata)
}

// syncCreation makes the directory, the topic id and the first segment's name of a new log durable.
// Until then the log has no flushed offset and no high watermark on disk, which is how a start
// recognizes it (see mayBeUnsynced).
func (l *Log) syncCreation() error {
	if !l.sync.isNew.Load() {
		return nil
	}
	if err := l.syncTopicID(); err != nil {
		return err
	}
	if err := l.syncDirectories(); err != nil {
		return err
	}
	l.sync.isNew.Store(false)
	return nil
}

func (l *Log) syncTopicID() error {
	if !l.sync.isNew.Load() || l.sync.hasTopicID.Load() {
		return nil
	}
	err := l.dir.SyncFile(checkpoint.PartitionMetadata)
	l.sync.hasTopicID.Store(err == nil)
	return err
}

// mayBeUnsynced reports whether the checkpoints from before a crash leave it open that the creation of
// the log was never synced.
func (p checkpointOffsets) mayBeUnsynced() bool { return p.hw == 0 && p.flushed == 0 }

// newLogsTime limits how long one maintenance begins syncs of new logs, so that thousands of them
// delay neither the checkpoints nor a stop.
const newLogsTime = 500 * time.Millisecond

// needsCreationSync reports whether the maintenance must call syncCreation. With SyncAlways, a log with records needs no such call:
// a replay can create it again, and the next checkpoint syncs it together with all others.
func (l *Log) needsCreationSync() bool {
	return l.sync.isNew.Load() && l.Err() == nil && (l.syncMode() != SyncAlways || l.Size() == 0)
}

// syncNewLogs calls syncCreation for as many logs as time allows.
func (s *Store) syncNewLogs(logs []*Log) error {
	logs = slices.DeleteFunc(slices.Clone(logs), func(l *Log) bool { return !l.needsCreationSync() })
	if len(logs) == 0 {
		return nil
	}
	until := s.now().Add(newLogsTime)
	return forEachParallel(context.Background(), s.syncThreads(), logs, func(l *Log) error {
		if s.now().After(until) {
			return nil
		}
		switch err := l.syncCreation(); {
		case err == nil, l.closed.Load():
			return nil
		case errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE):
			return err // No sync has failed, so the next maintenance may try again.
		default:
			return l.markFailed(err)
		}
	})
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
	if err := l.Store().makeLogDir(l.Dir()); err != nil {
		return err
	}
	l.sync.dirMade.Store(l.Store().dirs.recordChange())
	return nil
}

// makeLogDir creates a directory for records, unless the store's disk is unmounted. The mount point would take
// them, and hide them as soon as the disk is back. All other writes need a directory that exists, and so fail.
func (s *Store) makeLogDir(path string) error {
	if err := s.checkMounted(); err != nil {
		return err
	}
	if err := s.fs.MkdirAll(path, vfs.DirMode); err != nil {
		return err
	}
	return s.checkMounted() // The disk may have gone in between.
}

func (s *Store) checkMounted() error {
	if !s.formatted {
		return nil
	}
	_, err := s.fs.Stat(s.pathInDataDir(checkpoint.MetaProperties))
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("data directory %s: %w", s.dir, errUnmounted)
	}
	return err
}

var errUnmounted = errors.New("meta.properties is gone, so the disk may be unmounted")

// strayIfExists renames a directory of the store that has the name of l, but is not l's.
func (s *Store) strayIfExists(l *Log) error {
	from := s.pathInDataDir(l.name())
	if _, err := s.fs.Stat(from); err != nil {
		return nil
	}
	to := s.pathInDataDir(uniqueDirNameWithSuffix(l.topic, l.partition, straySuffix))
	s.logger.Warn("existing directory renamed to make room for a new partition", slog.String("from", from), slog.String("to", to))
	return s.dirAt(from).MoveDurablyTo(to) // If a power cut undid this, a replay would find the old log in the place of the new one.
}

// SetTopicID sets the topic id of a log whose directory has none.
func (l *Log) SetTopicID(id kafkaid.ID) error {
	l.writer.Lock()
	defer l.writer.Unlock()
	l.mu.Lock()
	l.mu.topicID = id
	l.mu.Unlock()
	if !l.onDisk.Load() || id == (kafkaid.ID{}) {
		return nil // The id is written when the directory is created.
	}
	return l.dir.ReplaceFile(checkpoint.PartitionMetadata, checkpoint.EncodeTopicID(id))
}
