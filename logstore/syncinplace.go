package logstore

import (
	"errors"
	"fmt"
	"slices"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// To sync a log in place means to make its batches durable in their segments, with the names that lead to them. Unlike Flush, that
// leaves out the indexes, the producer snapshots and the leader epoch file, because a startup can derive them. So the recovery point stays.

// inPlaceSync is a log at the beginning of a sync in place.
type inPlaceSync struct {
	log      *Log
	st       *logState
	segments []*segment.Segment // Those with unsynced batches.
	points   []segment.SyncPoint
	names    int64 // The sequence number of the last change in the log's directory.
	isNew    bool
}

func (l *Log) beginInPlaceSync() inPlaceSync {
	p := inPlaceSync{log: l, st: l.state.Load(), isNew: l.sync.isNew.Load(), names: l.sync.names.changed.Load()}
	add := func(seg *segment.Segment) {
		if seg.HasUnsyncedBatches() && !slices.Contains(p.segments, seg) {
			p.segments, p.points = append(p.segments, seg), append(p.points, seg.BeginSync())
		}
	}
	l.sync.mu.Lock()
	rolled := slices.Clone(l.sync.mu.sealed)
	l.sync.mu.Unlock()
	for _, s := range rolled {
		add(s.Segment)
	}
	add(p.st.activeSegment())
	return p
}

// syncFiles syncs the log file by file. The caller has the log's turn to sync, because the kernel reports a failed write to only one sync.
func (p inPlaceSync) syncFiles() error {
	l := p.log
	if err := l.syncTopicID(); err != nil { // First, because a start treats records without a topic id as stray.
		return err
	}
	for _, seg := range p.segments {
		if err := seg.Sync(false); err != nil && !errors.Is(err, logfiles.ErrRemoved) {
			return err
		}
	}
	if err := l.syncCreation(); err != nil {
		return err
	}
	if err := l.syncDirectories(); err != nil {
		return err
	}
	// Only the steps from here on fail on a full disk. syncAllInPlace counts that as a success, so the batches must be synced by now.
	if waiting := l.postponed.Load(); waiting != nil {
		return fmt.Errorf("%w: %w", errFlushNeedsSpace, waiting.err)
	}
	return l.syncAnnouncements()
}

// finish records that the sync has succeeded.
func (p inPlaceSync) finish() {
	for _, point := range p.points {
		point.Done(false)
	}
	p.log.advanceDurableOffset(p.st)
	p.log.requestFlushCheck() // For the next seal.
}

// syncInPlace syncs the log in place. The errors are those of Flush. If the log had unsynced batches, it then calls onSynced, which may be
// nil, before another sync of the log can begin.
func (l *Log) syncInPlace(onSynced func()) error {
	defer l.excludeSyncs()()
	p := l.beginInPlaceSync()
	if err := l.Err(); err != nil || len(p.segments) == 0 && l.DurableOffset() >= p.st.end.Offset {
		return err
	}
	began := l.store.now()
	if err := p.syncFiles(); err != nil {
		return l.handleSyncError(err)
	}
	p.finish()
	l.store.metrics.observeSync(l.store.now().Sub(began))
	if onSynced != nil && len(p.segments) > 0 {
		onSynced()
	}
	return nil
}

// syncDirectly is the work of a direct sync.
func (c *syncer) syncDirectly(l *Log) error {
	if l.syncMode() != SyncAlways {
		return l.Flush() // With flush.messages, Apache Kafka's recovery point advances, too.
	}
	return l.syncInPlace(func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		// While checkpoints fail, nothing releases the write-ahead log, so marks would make it grow without end.
		if c.mu.hasWAL && c.mu.walErr == nil && !slices.Contains(c.mu.marks, l) {
			c.mu.marks = append(c.mu.marks, l)
			c.confirmLaterLocked(confirmDelay)
		}
	})
}

// syncAllInPlace syncs many logs in place, and skips those that are closed. It goes on after an error, and returns the first one.
//
// A journal that cannot be synced is no error. It only keeps the newest batches from becoming durable, and nobody has acknowledged those.
func (c *syncer) syncAllInPlace(logs []*Log) error {
	s := c.store
	if v, ok := s.lock.(vfs.VolumeSyncer); ok && len(logs) >= manyLogs {
		var err error
		if logs, err = c.syncVolume(v, logs); err != nil {
			return err
		}
	}
	return s.forEachLogParallel("logs syncing", logs, func(l *Log) error {
		if c.isStopped() {
			return &ClosedError{s.dir}
		}
		if l.closed.Load() {
			return nil
		}
		if err := l.syncInPlace(nil); !l.closed.Load() && !errors.Is(err, errFlushNeedsSpace) {
			return err
		}
		return nil
	})
}

// syncVolume syncs logs in place with one sync of the file system. It returns those that it has left out, because they are on another
// file system or cannot be synced now.
func (c *syncer) syncVolume(v vfs.VolumeSyncer, logs []*Log) (left []*Log, _ error) {
	s := c.store
	var syncs []inPlaceSync
	for _, l := range logs {
		if p := l.beginInPlaceSync(); l.checkOpen() == nil && l.postponed.Load() == nil && l.Store() == s && v.ContainsDir(l.Dir()) {
			syncs = append(syncs, p)
		} else {
			left = append(left, l)
		}
	}
	if s.journal.Sync() != nil { // It has the announcements.
		return logs, nil //nolint:nilerr // The caller syncs the logs one by one.
	}
	err := s.dirs.syncAndMarkDurable(v.SyncAll)
	for _, p := range syncs {
		if err != nil { // The kernel does not say which file has lost its writes.
			_ = p.log.markFailed(err)
			continue
		}
		if p.log.sync.names.markDurable(p.names); p.isNew {
			p.log.sync.isNew.Store(false)
		}
		p.finish()
	}
	return left, err
}
