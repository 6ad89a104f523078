package logstore

import (
	"cmp"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// lastMaintenanceTimes records when RunMaintenance last ran each periodic task. Only RunMaintenance uses it.
type lastMaintenanceTimes struct {
	highWatermarks, points, retention, idle, producers time.Time

	changed map[*Log]struct{} // The logs that were due since the last checkpoint of high watermarks.
}

// pendingDeletion is a removal of files or of a directory that is not due yet.
type pendingDeletion struct {
	due time.Time
	run func() error
}

// scheduleDeletion makes RunMaintenance call run. It takes no path, because another file may have that by then.
func (s *Store) scheduleDeletion(due time.Time, run func() error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.toDelete = append(s.mu.toDelete, pendingDeletion{due, run})
}

// RunMaintenance runs the periodic tasks that are due. It syncs the creation of logs, rolled segments,
// and each log whose FlushInterval has elapsed. It also writes seals and checkpoints, applies retention, deletes the
// files of removed segments and expired tails (package quarantine), closes idle files and expires idle producers. Call it about once a
// second.
//
// An error means that the data directory could not be written. The next call tries again.
func (s *Store) RunMaintenance(now time.Time) error {
	s.forgetVanishedLogs()
	logs := s.takeDueLogs()
	errs := []error{s.syncNewLogs(logs), s.retryWAL()}
	if s.upkeep.changed == nil {
		s.upkeep.changed = map[*Log]struct{}{}
	}
	for _, l := range logs {
		l.due.Store(false)
		s.upkeep.changed[l] = struct{}{}
		errs = append(errs, l.runPeriodicFlush(now))
		if l.needsCreationSync() {
			l.requestFlushCheck()
		}
		if l.needsRound() && l.Err() == nil {
			l.RequestSync()
		}
	}
	errs = append(errs, s.syncer.maintain(now))
	every := func(interval time.Duration, last *time.Time, do func() error) {
		if now.Sub(*last) < interval {
			return
		}
		if err := do(); err != nil {
			errs = append(errs, err)
			return // Try again with the next call.
		}
		*last = now
	}
	if s.upkeep.retention.IsZero() {
		s.upkeep.retention = now.Add(min(s.opt.FirstRetention, s.opt.RetentionInterval) - s.opt.RetentionInterval)
	}
	every(s.opt.RetentionInterval, &s.upkeep.retention, func() error { return s.ApplyRetention(now) })
	every(s.opt.ProducerExpiryInterval, &s.upkeep.producers, func() error {
		for _, l := range s.allLogs() {
			nowMs := s.trusted(now, l.config.Load().ProducerIDExpiry).UnixMilli()
			l.mu.Lock()
			l.mu.producers.ExpireIdleProducersBelow(nowMs, l.mu.checkedEnd)
			l.mu.checkedEnd = l.EndOffset()
			l.mu.Unlock()
		}
		return nil
	})
	every(s.opt.HighWatermarkInterval, &s.upkeep.highWatermarks, func() error {
		defer func() { s.upkeep.changed = nil }() // After an error the file may be stale, and all logs are read.
		recordSeals(slices.SortedFunc(maps.Keys(s.upkeep.changed), compareLogs)...)
		return s.updateHighWatermarks(s.upkeep.changed)
	})
	every(s.opt.PointsInterval, &s.upkeep.points, s.writeOffsetCheckpoints)
	if s.opt.Sibling == nil {
		every(s.opt.IdleAfter, &s.upkeep.idle, func() error { s.pool.CloseIdleFiles(); return nil })
	}
	s.runDueDeletions(now)
	s.adoptSegments()
	s.recordWALSyncMark()
	return errors.Join(append(errs, s.journal.Sync(), s.shelf.Expire(s.trusted(now, s.shelf.Retention())))...)
}

// ApplyRetention applies the retention limits to all logs except the metadata log. It also deletes
// the files of segments that are no longer part of a log.
func (s *Store) ApplyRetention(now time.Time) error {
	s.retentionRun.Lock()
	defer s.retentionRun.Unlock()
	var errs []error
	began := s.now()
	logs := s.allLogs()
	for _, l := range logs {
		if l.topic == metadataTopic {
			continue // The Raft layer deletes metadata segments after a snapshot.
		}
		_, err := l.ApplyRetention(now)
		if err == nil {
			_, err = l.tiering().ApplyLocalRetention(now)
		}
		errs = append(errs, ignoreClosedOrFailedLogError(err))
	}
	s.pointsFile.Lock()
	err := s.writeStartOffsetsLocked()
	s.pointsFile.Unlock()
	// A disk without a free byte gets room only by the deletion.
	if errs = append(errs, err); err != nil && !vfs.IsNoSpace(err) {
		return errors.Join(errs...)
	}
	for _, l := range logs {
		// Add the elapsed time to "now", because checking all logs may have taken long. Otherwise the
		// files would be deleted before Config.FileDeleteDelay has passed.
		errs = append(errs, ignoreClosedOrFailedLogError(l.deleteFilesOfRemovedSegments(s, now.Add(s.now().Sub(began)), err == nil)))
	}
	return errors.Join(errs...)
}

// HoldRetention makes the logs of partitions ignore retention.ms and retention.bytes while hold is true, and stops their
// compaction. It returns the previous value.
func (s *Store) HoldRetention(hold bool) (was bool) { return s.holdsRetention.Swap(hold) }

// HoldsRetention returns the last value of HoldRetention.
func (s *Store) HoldsRetention() bool { return s.holdsRetention.Load() }

// allLogs returns all logs. The metadata log comes last.
func (s *Store) allLogs() []*Log {
	logs := s.sortedLogs()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.metadata == nil {
		return slices.Clone(logs)
	}
	return append(slices.Clip(logs), s.mu.metadata)
}

// runPeriodicFlush syncs the whole log if its flush interval has elapsed. Otherwise it syncs only the
// segments before the active segment.
func (l *Log) runPeriodicFlush(now time.Time) (err error) {
	if l.Err() != nil {
		return nil // The log's failure was already reported.
	}
	if l.config.Load().FlushInterval > 0 && l.FlushedOffset() < l.EndOffset() {
		l.requestFlushCheck() // Check the flush interval again in the next call.
	}
	if err := l.resume(); err != nil {
		return err // The log is due again.
	}
	if l.isFlushIntervalExceeded(now) {
		err = l.Flush()
	} else {
		err = l.flushSealedSegments()
	}
	if err == nil {
		err = l.passCorruptRanges()
	}
	if err != nil {
		l.requestFlushCheck()
	}
	return err
}

func ignoreClosedOrFailedLogError(err error) error {
	if _, ok := errors.AsType[*ClosedError](err); ok {
		return nil
	}
	if _, ok := errors.AsType[*LogFailedError](err); ok {
		return nil // The log's failure was already reported.
	}
	return err
}

// deletionTime limits how long one maintenance begins deletions. Freeing large files keeps the disk and the file system's journal
// busy, and commits wait behind that. The rest is left to the next maintenance.
const deletionTime = 250 * time.Millisecond

// runDueDeletions deletes the files and directories whose delay has expired, as far as deletionTime allows.
func (s *Store) runDueDeletions(now time.Time) {
	s.mu.Lock()
	var due []pendingDeletion
	s.mu.toDelete = slices.DeleteFunc(s.mu.toDelete, func(d pendingDeletion) bool {
		if now.Before(d.due) {
			return false
		}
		due = append(due, d)
		return true
	})
	s.mu.Unlock()
	until := s.now().Add(deletionTime)
	for _, d := range due {
		if s.now().After(until) {
			s.scheduleDeletion(d.due, d.run)
		} else if err := d.run(); errors.Is(err, errNotYet) {
			s.scheduleDeletion(d.due, d.run)
		} else if err != nil {
			s.logger.Warn("file not removed, the next start tries again", slog.String("dir", s.dir), slog.Any("err", err))
		}
	}
}

// closeThreads is the minimum number of logs that Close closes in parallel. Closing a log mostly
// waits for syncs, and file systems can combine concurrent syncs.
const closeThreads = 8

// syncThreads returns the number of logs that are synced in parallel. A simulation needs one after the other.
func (s *Store) syncThreads() int {
	if s.opt.Sync.Manual {
		return 1
	}
	return max(s.opt.LoadThreads, closeThreads)
}

// Close flushes and closes all logs and writes the checkpoints. Finally it writes the clean
// shutdown file with the broker epoch. After any failure it omits that file, so the next startup
// checks the logs.
//
// If Load failed, Close writes neither the checkpoints nor the clean shutdown file. If Load was
// never called, Close only restores the clean shutdown file that Open removed, if there was one.
func (s *Store) Close(brokerEpoch int64) error {
	if !s.markClosed() {
		return nil
	}
	s.syncer.stop()
	err := s.closeLogs()
	switch {
	case err != nil:
	case s.isLoaded():
		err = s.markCleanShutdown(brokerEpoch)
	case s.clean && !s.loadBegun:
		err = s.writeCleanShutdown(brokerEpoch)
	}
	return errors.Join(err, s.syncer.closeWAL(), s.journal.Close(), s.lock.Close())
}

// markCleanShutdown writes the checkpoints, then the clean shutdown file.
func (s *Store) markCleanShutdown(brokerEpoch int64) error {
	if err := errors.Join(s.writeHighWatermarks(), s.writeOffsetCheckpoints(), s.forEachLogParallel("logs sealing", s.Logs(), (*Log).recordIdle)); err != nil {
		return err
	}
	s.mu.Lock()
	if len(s.mu.failed) > 0 {
		brokerEpoch = -1 // A log could not be opened, so the controller must not trust this broker's replicas.
	}
	s.mu.Unlock()
	return s.writeCleanShutdown(brokerEpoch)
}

func (s *Store) writeCleanShutdown(brokerEpoch int64) error {
	if err := cmp.Or(s.syncer.emptyWAL(), s.SetFact(cleanStop, nil), s.journal.SyncForShutdown()); err != nil {
		return err
	}
	if err := checkpoint.WriteCleanShutdownFile(s.fs, s.dir, brokerEpoch); err != nil {
		return err
	}
	return s.removeWAL() // Only now, because until then the write-ahead log proves that a power cut has lost nothing.
}

func (s *Store) isLoaded() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.loaded
}

// CloseWithoutFlush closes all files without writing anything. The next startup recovers as after a
// crash.
func (s *Store) CloseWithoutFlush() error {
	if !s.markClosed() {
		return nil
	}
	s.syncer.stop()
	for _, l := range s.allLogs() {
		l.writer.Lock()
		l.closed.Store(true)
		l.writer.Unlock()
		l.closeIdleFiles()
	}
	return errors.Join(s.syncer.closeWAL(), s.journal.Close(), s.lock.Close())
}

// markClosed marks the store as closed, and reports whether it was open.
func (s *Store) markClosed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	was := s.mu.closed
	s.mu.closed = true
	return !was
}
