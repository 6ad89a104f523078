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

// manyLogs is the number of changed logs from which a stop syncs the whole file system. One
// log needs six syncs. For a few logs that is better than waiting for the writes of other
// programs.
const manyLogs = 256

// closeLogs completes the files of all logs and syncs them. A log that fails does not keep
// the others from being synced.
func (s *Store) closeLogs() error {
	open := slices.DeleteFunc(s.allLogs(), func(l *Log) bool { return l.closed.Load() })
	completed := s.eachLog("logs closing", open, (*Log).complete)
	if v, ok := s.lock.(vfs.Volume); ok && completed == nil {
		if err := s.syncTogether(v, open); err != nil {
			s.logger.Warn("file system could not be synced, logs are synced one by one", slog.String("dir", s.dir), slog.Any("err", err))
		}
	}
	return cmp.Or(completed, s.eachLog("logs syncing", open, (*Log).syncCompleted))
}

// eachLog calls do for all logs in parallel, also after an error. It returns the first error.
func (s *Store) eachLog(what string, logs []*Log, do func(*Log) error) error {
	var done atomic.Int64
	progress := s.progress(what, &done, len(logs))
	var failed sync.Once
	var first error
	err := forEachParallel(context.Background(), max(s.opt.LoadThreads, closeThreads), logs, func(l *Log) error {
		defer progress()
		if err := do(l); err != nil {
			failed.Do(func() { first = err })
		}
		return nil
	})
	return errors.Join(first, err)
}

// complete ends all appends, and writes the indexes and the producer snapshot.
func (l *Log) complete() error {
	l.writer.Lock()
	defer l.writer.Unlock()
	l.closed.Store(true)
	if !l.onDisk.Load() {
		return nil
	}
	if err := l.Err(); err != nil || !l.writer.touched {
		return err
	}
	st := l.state.Load()
	if err := st.active().Seal(); err != nil {
		return l.ioError("close", err)
	}
	// The next start only knows the end of the batches, not the end of the log.
	if err := l.takeSnapshot(l.writer.tail); err != nil {
		return l.ioError("close", err)
	}
	// Seal the active segment, so that one pass syncs its data and its indexes.
	if st.active().Dirty() || l.Flushed() < st.end.Offset {
		l.sync.names.change() // Its index files may be new.
		l.seal(st.active())
	}
	return nil
}

// syncCompleted syncs what is not durable yet after complete, and closes the files.
func (l *Log) syncCompleted() error {
	l.writer.Lock()
	defer l.writer.Unlock()
	defer l.release()
	if !l.onDisk.Load() {
		return nil
	}
	if err := l.Err(); err != nil {
		return err
	}
	if l.writer.touched {
		if err := l.flushSealed(); err != nil {
			return err
		}
	}
	if err := l.syncRest(); err != nil {
		return l.fail(err)
	}
	if l.writer.touched {
		l.sync.flushed.Store(min(l.sync.flushed.Load(), l.writer.tail)) // See recoveryPoint.
	}
	return nil
}

// syncTogether makes many completed logs durable with two syncs of their file system. The
// leader epoch files are replaced between the two, when their new content is durable. After an
// error, no log counts as synced.
func (s *Store) syncTogether(v vfs.Volume, logs []*Log) error {
	logs = slices.DeleteFunc(slices.Clone(logs), func(l *Log) bool { return !l.onlyActiveSealed() || !v.Holds(l.Dir()) })
	if len(logs) < manyLogs {
		return nil
	}
	for _, step := range []func(*Log) error{(*Log).stageEpochs, (*Log).installEpochs} {
		if err := s.eachLog("logs syncing", logs, step); err != nil {
			return err
		}
		if err := v.SyncAll(); err != nil {
			return err
		}
	}
	for _, l := range logs {
		l.markSynced()
	}
	return nil
}

// onlyActiveSealed reports whether the active segment, and no other, waits for a sync.
func (l *Log) onlyActiveSealed() bool {
	l.sync.mu.Lock()
	defer l.sync.mu.Unlock()
	return len(l.sync.mu.sealed) == 1 && l.sync.mu.sealed[0].Segment == l.state.Load().active()
}

func (l *Log) stageEpochs() error {
	return l.ifEpochsDirty(func(path string, list checkpoint.Epochs) error {
		return vfs.Stage(l.fs, path, checkpoint.EncodeEpochs(list))
	})
}

func (l *Log) installEpochs() error {
	return l.ifEpochsDirty(func(path string, _ checkpoint.Epochs) error { return vfs.Install(l.fs, path) })
}

// ifEpochsDirty calls do if the leader epoch file is out of date.
func (l *Log) ifEpochsDirty(do func(path string, list checkpoint.Epochs) error) error {
	l.sync.epochs.Lock()
	defer l.sync.epochs.Unlock()
	l.mu.Lock()
	dirty, list := l.mu.epochsDirty, slices.Clone(l.mu.epochs)
	l.mu.Unlock()
	if !dirty {
		return nil
	}
	return do(l.filePath(checkpoint.LeaderEpochs), list)
}

// markSynced records that all files of a completed log are durable.
func (l *Log) markSynced() {
	l.mu.Lock()
	l.mu.epochsDirty = false
	l.mu.Unlock()
	l.sync.mu.Lock()
	defer l.sync.mu.Unlock()
	l.sync.mu.sealed, l.sync.mu.snapshots = nil, nil
	l.sync.names.synced.Store(l.sync.names.changed.Load())
	l.sync.flushed.Store(l.End().Offset)
}
