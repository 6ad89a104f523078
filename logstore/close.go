package logstore

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// manyLogs is the number of changed logs from which shutdown syncs the whole file system at once.
// With fewer logs, it is faster to sync each log, although that takes six fsync calls per log. The
// reason is that a file system sync also waits for the writes of other programs.
const manyLogs = 256

// closeLogs writes the indexes and producer snapshots of all logs, and syncs their files. If one
// log fails, it still syncs the others.
func (s *Store) closeLogs() error {
	open := slices.DeleteFunc(s.allLogs(), func(l *Log) bool { return l.closed.Load() })
	completed := s.forEachLogParallel("logs closing", open, (*Log).prepareClose)
	if v, ok := s.lock.(vfs.VolumeSyncer); ok && completed == nil {
		if err := s.syncWholeFileSystem(v, open); err != nil {
			s.logger.Warn("file system could not be synced, logs are synced one by one", slog.String("dir", s.dir), slog.Any("err", err))
		}
	}
	return cmp.Or(completed, s.forEachLogParallel("logs syncing", open, (*Log).syncAndCloseFiles))
}

// forEachLogParallel runs the callback for all logs in parallel. It continues after an error and
// returns the first error.
func (s *Store) forEachLogParallel(what string, logs []*Log, do func(*Log) error) error {
	var done atomic.Int64
	progress := s.newProgressLogger(what, &done, len(logs))
	var failed sync.Once
	var first error
	err := forEachParallel(context.Background(), s.syncThreads(), logs, func(l *Log) error {
		defer progress()
		if err := do(l); err != nil {
			failed.Do(func() { first = err })
		}
		return nil
	})
	return errors.Join(first, err)
}

// prepareClose prepares the log for closing: it rejects further appends, and writes the indexes
// and the producer snapshot.
func (l *Log) prepareClose() error {
	l.writer.Lock()
	defer l.writer.Unlock()
	l.closed.Store(true)
	if !l.onDisk.Load() {
		return nil
	}
	if err := l.Err(); err != nil || !l.writer.touched {
		return err
	}
	if err := l.resumeLocked(); err != nil {
		return err
	}
	st := l.state.Load()
	if err := st.activeSegment().FinalizeIndexes(); err != nil {
		return l.wrapIOError("close", err)
	}
	// Take the producer state snapshot at the end offset of the last batch on disk, because the log
	// will end there after a restart. Do not use the current log end offset, which can be higher after
	// a truncation.
	if err := l.takeProducerSnapshot(l.writer.tail.Load()); err != nil {
		return l.wrapIOError("close", err)
	}
	// Queue the active segment for a sync like a rolled segment, so that the next sync covers its
	// indexes as well as its data.
	if !st.activeSegment().IsFinal() || st.activeSegment().HasUnsyncedIndexes() || l.FlushedOffset() < st.end.Offset {
		l.sync.names.recordChange() // New index files may need a directory sync.
		l.sealSegment(st.activeSegment())
	}
	return nil
}

// syncAndCloseFiles runs after prepareClose. It syncs all data that is not durable yet, and closes
// the files.
func (l *Log) syncAndCloseFiles() error {
	l.writer.Lock()
	defer l.writer.Unlock()
	defer l.closeIdleFiles()
	if !l.onDisk.Load() {
		return nil
	}
	if err := l.Err(); err != nil {
		return err
	}
	if l.writer.touched {
		if err := l.flushSealedSegments(); err != nil {
			return err
		}
	}
	if err := l.syncAuxiliaryFiles(); err != nil {
		return l.failUnlessDiskFull("close", err)
	}
	if l.writer.touched {
		l.sync.flushed.Store(min(l.sync.flushed.Load(), l.writer.tail.Load())) // See recoveryPoint.
	}
	return nil
}

// syncWholeFileSystem makes many logs durable at shutdown by syncing the whole file system instead of
// each file. It writes the leader epoch files under temporary names, syncs, renames the files, and
// syncs again. If it fails, it marks no log as synced.
func (s *Store) syncWholeFileSystem(v vfs.VolumeSyncer, logs []*Log) error {
	logs = slices.DeleteFunc(slices.Clone(logs), func(l *Log) bool { return !l.isOnlyActiveSegmentUnsynced() || !v.ContainsDir(l.Dir()) })
	if len(logs) < manyLogs {
		return nil
	}
	for _, step := range []func(*Log) error{(*Log).writeTempEpochFile, (*Log).renameTempEpochFile} {
		if err := s.forEachLogParallel("logs syncing", logs, step); err != nil {
			return err
		}
		if err := v.SyncAll(); err != nil {
			return err
		}
	}
	for _, l := range logs {
		l.markAllFilesSynced()
	}
	return nil
}

// isOnlyActiveSegmentUnsynced reports whether the active segment has been closed for writing and is
// the only segment that still waits for a sync.
func (l *Log) isOnlyActiveSegmentUnsynced() bool {
	l.sync.mu.Lock()
	defer l.sync.mu.Unlock()
	return len(l.sync.mu.sealed) == 1 && l.sync.mu.sealed[0].Segment == l.state.Load().activeSegment()
}

func (l *Log) writeTempEpochFile() error {
	return l.runIfLeaderEpochFileStale(func(list checkpoint.LeaderEpochList) error {
		return l.dir.WriteTemp(checkpoint.LeaderEpochs, checkpoint.EncodeLeaderEpochs(list))
	})
}

func (l *Log) renameTempEpochFile() error {
	return l.runIfLeaderEpochFileStale(func(checkpoint.LeaderEpochList) error { return l.dir.CommitTemp(checkpoint.LeaderEpochs) })
}

// runIfLeaderEpochFileStale runs the callback if the leader epoch file is out of date.
func (l *Log) runIfLeaderEpochFileStale(do func(checkpoint.LeaderEpochList) error) error {
	l.sync.epochs.Lock()
	defer l.sync.epochs.Unlock()
	l.mu.Lock()
	dirty, list := l.mu.epochsDirty, l.epochsForFileLocked()
	l.mu.Unlock()
	if !dirty {
		return nil
	}
	return do(list)
}

// markAllFilesSynced records, at shutdown, that all files of the log are durable.
func (l *Log) markAllFilesSynced() {
	l.state.Load().activeSegment().BeginSync().Done(true)
	l.mu.Lock()
	l.mu.epochsDirty = false
	l.mu.Unlock()
	l.snapshots.MarkSynced()
	l.sync.mu.Lock()
	defer l.sync.mu.Unlock()
	l.sync.mu.sealed = nil
	l.sync.names.synced.Store(l.sync.names.changed.Load())
	l.sync.isNew.Store(false)
	l.sync.flushed.Store(l.EndOffset())
}
