package logstore

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// diskSyncState tracks which changes are durable.
type diskSyncState struct {
	flushed       atomic.Int64   // All offsets below this one are durable.
	names         dirSyncTracker // Files created, renamed or removed in the partition's directory.
	announcements dirSyncTracker // See sealer.announce.
	dirMade       atomic.Int64   // Sequence number in Store.dirs of the directory's creation, or 0.
	// activeNamed is a sequence number in names at which the active segment's file existed.
	activeNamed atomic.Int64
	isNew       atomic.Bool // The creation of the log may not be durable; see syncCreation.
	hasTopicID  atomic.Bool // That part of it is durable.

	mu struct {
		sync.Mutex // Never held during a system call.

		running bool
		done    chan struct{} // Closed when the running sync ends.
		// sealed lists the rolled segments whose index files are not synced yet. The recovery point must
		// not advance past them, so that recovery can rebuild their indexes after a crash.
		sealed []*sealedSegment
		// truncated spans the offsets that truncations have left without batches. It counts until a later batch is synced.
		truncated struct{ from, to int64 }
	}
	epochs sync.Mutex // Held while the leader epoch file is written.
}

// sealedSegment is an entry in the list of segments that are closed for appends and wait for a sync.
// The same segment can enter the list twice, because a truncation can make it active again. Each
// entry has its own pointer, so a sync can remove exactly the entries that it covered.
type sealedSegment struct{ *segment.Segment }

// dirSyncTracker tracks which changes to a directory are durable, by giving each change a
// sequence number.
type dirSyncTracker struct{ changed, synced atomic.Int64 }

// recordChange records a change to the directory and returns the change's sequence number.
func (u *dirSyncTracker) recordChange() int64 { return u.changed.Add(1) }

// syncIfNeeded runs the callback that syncs the directory, unless the change with the given
// sequence number is already durable. Any goroutine may call it.
func (u *dirSyncTracker) syncIfNeeded(number int64, do func() error) error {
	if u.synced.Load() >= number {
		return nil
	}
	return u.syncAndMarkDurable(do)
}

// syncAndMarkDurable runs the callback that syncs the directory. It then marks all changes made
// before the sync as durable.
func (u *dirSyncTracker) syncAndMarkDurable(do func() error) error {
	// Read it first, because a sync covers only the changes that were made before it began.
	upTo := u.changed.Load()
	if err := do(); err != nil {
		return err
	}
	u.markDurable(upTo)
	return nil
}

// markDurable records that the changes up to the given sequence number are durable.
func (u *dirSyncTracker) markDurable(upTo int64) {
	for {
		if was := u.synced.Load(); was >= upTo || u.synced.CompareAndSwap(was, upTo) {
			return
		}
	}
}

// FlushCommitted blocks until all records below the high watermark are durable.
func (l *Log) FlushCommitted() error { return l.flushTo(l.HighWatermark(), flushAll) }

// FlushedOffset returns the offset below which all records are durable.
func (l *Log) FlushedOffset() int64 { return l.sync.flushed.Load() }

// recoveryPoint returns an offset below which all batches are durable. A start after a crash scans
// from the segment that has this offset, and trusts the indexes of the earlier ones. Invalid bytes
// below the offset are corruption, and no torn write. After a clean shutdown it is the log end offset.
func (l *Log) recoveryPoint() int64 {
	l.sync.mu.Lock()
	defer l.sync.mu.Unlock()
	tail := l.writer.tail.Load() // Before the state, which then has each segment that begins below it.
	flushed, st := l.sync.flushed.Load(), l.state.Load()
	if l.closed.Load() {
		return flushed
	}
	base := st.activeSegment().BaseOffset() // Of the first segment whose indexes are not durable.
	if len(l.sync.mu.sealed) > 0 {
		base = min(base, l.sync.mu.sealed[0].BaseOffset())
	}
	if flushed <= base || l.topic == metadataTopic {
		return min(flushed, base)
	}
	// A follower often truncates above the high watermark, which need not rewrite the checkpoint.
	end := min(flushed, st.hw.Offset, tail)
	if truncated := l.sync.mu.truncated; flushed <= truncated.to { // A start would take a torn batch after the gap for corruption.
		end = min(end, truncated.from)
	}
	if next := st.segmentIndexOf(base) + 1; next < len(st.segments) {
		end = min(end, st.segments[next].BaseOffset())
	}
	return max(base, end-1) // The offset "end" may become the base of the next segment.
}

// passCorruptRanges makes the stored recovery point pass the known corrupt ranges. Otherwise the start
// after a power cut would take such a corrupt range for a torn write, and truncate all records after it.
func (l *Log) passCorruptRanges() error {
	if !l.dir.HasSeenCorruption() {
		return nil
	}
	s, last := l.Store(), int64(-1)
	for _, seg := range l.state.Load().segments {
		if ranges := seg.CorruptRanges(); len(ranges) > 0 {
			last = ranges[len(ranges)-1].From
		}
	}
	defer recordSeals(l) // So that the next startup finds the corrupt ranges again.
	if s.pointsFile.recovery.mayExceed(l.key(), last) {
		return nil
	}
	if err := l.Flush(); err != nil || l.recoveryPoint() <= last {
		return err
	}
	return s.writeOffsetCheckpoints()
}

// Flush syncs everything that was appended before the call. Concurrent calls share one sync.
//
// If a sync fails, Flush returns a *LogFailedError, and the log refuses writes until the broker
// restarts. If the disk is too full for the files that must be durable with the records, the error is a *StorageError,
// and the caller may try again.
func (l *Log) Flush() error { return l.flushTo(l.EndOffset(), flushAll) }

// flushSealedSegments syncs the data and the indexes of all rolled (no longer active) segments.
func (l *Log) flushSealedSegments() error {
	if !l.hasUnsyncedSealedSegments() {
		return nil
	}
	return l.flushTo(l.state.Load().activeSegment().BaseOffset(), flushSealed)
}

// hasUnsyncedSealedSegments reports whether any rolled (no longer active) segment still needs an
// fsync.
func (l *Log) hasUnsyncedSealedSegments() bool {
	l.sync.mu.Lock()
	defer l.sync.mu.Unlock()
	return len(l.sync.mu.sealed) > 0
}

// flushKind says what flushTo syncs.
type flushKind int8

const (
	flushAll    flushKind = iota // With the active segment.
	flushSealed                  // Only the rolled segments, with their indexes.
)

// flushTo blocks until all records below the target offset are durable.
func (l *Log) flushTo(target int64, kind flushKind) error {
	active := kind != flushSealed
	for l.sync.flushed.Load() < target || !active && l.hasUnsyncedSealedSegments() {
		if err := l.Err(); err != nil {
			return err
		}
		l.sync.mu.Lock()
		if l.sync.mu.running {
			done := l.sync.mu.done
			l.sync.mu.Unlock()
			<-done
			continue
		}
		if active && l.sync.flushed.Load() >= target {
			l.sync.mu.Unlock() // Another sync has ended meanwhile.
			break
		}
		l.sync.mu.running, l.sync.mu.done = true, make(chan struct{})
		l.sync.mu.Unlock()

		end, err := l.syncAppendedRecords(active)

		l.sync.mu.Lock()
		l.sync.mu.running = false
		close(l.sync.mu.done)
		l.sync.mu.Unlock()
		if err != nil {
			return l.handleSyncError(err)
		}
		if end < target {
			return nil // A truncation removed the records that were to be synced.
		}
	}
	return nil
}

// handleSyncError turns an error during a sync of the log into the error that Flush describes.
func (l *Log) handleSyncError(err error) error {
	if errors.Is(err, fs.ErrNotExist) && l.closed.Load() {
		return &ClosedError{l.Dir()} // Another goroutine deleted the log.
	}
	if errors.Is(err, errFlushNeedsSpace) {
		return l.wrapIOError("flush", err) // No sync has failed.
	}
	// Do not retry. The kernel may have dropped the data, and would report success for the next sync.
	return l.markFailed(err)
}

// syncAppendedRecords syncs the appended records and returns the offset up to which they are now durable.
// Only one call runs at a time.
func (l *Log) syncAppendedRecords(active bool) (end int64, err error) {
	if p := l.postponed.Load(); p != nil {
		return 0, fmt.Errorf("%w: %w", errFlushNeedsSpace, p.err)
	}
	began := l.store.now()
	l.mu.Lock()
	covered := l.mu.unflushed
	l.mu.Unlock()
	st := l.state.Load()
	last := len(st.segments) - 1
	// Take the end before the sync. Records that arrive during it may not be covered.
	end = st.end.Offset
	l.sync.mu.Lock()
	waiting := l.sync.mu.sealed
	l.sync.mu.Unlock()
	// The list of segments that wait for a sync normally holds only rolled segments. It can also hold
	// the active segment: at shutdown, or if a truncation made a rolled segment active again.
	amongSealed := slices.ContainsFunc(waiting, func(s *sealedSegment) bool { return s.Segment == st.segments[last] })
	if !active && !amongSealed {
		end = st.segments[last].BaseOffset()
	}
	if err := l.syncTopicID(); err != nil { // First, because a start treats records without a topic id as stray.
		return 0, err
	}
	points := make([]segment.SyncPoint, len(waiting))
	activePoint := st.segments[last].BeginSync()
	for i, s := range waiting {
		points[i] = s.BeginSync()
		if err := s.Sync(true); err != nil && !errors.Is(err, logfiles.ErrRemoved) && (!errors.Is(err, fs.ErrNotExist) || !l.isReplacedBySnapshot(s.Segment)) {
			return 0, err
		}
	}
	if active && !amongSealed {
		if err := st.segments[last].Sync(false); err != nil && !errors.Is(err, logfiles.ErrRemoved) {
			return 0, err
		}
	}
	// Recovery trusts all files below the recovery point, so these must be durable before it advances.
	if err := l.syncAuxiliaryFiles(); err != nil {
		return 0, err
	}
	for _, p := range points {
		p.Done(true)
	}
	if active {
		activePoint.Done(false)
	}
	l.requestFlushCheck() // For the next seal.
	l.advanceFlushedOffset(st, end, covered, active || amongSealed, waiting)
	l.store.metrics.observeSync(l.store.now().Sub(began))
	return end, nil
}

var errFlushNeedsSpace = errors.New("a file that must be durable with the records cannot be written")

// syncAuxiliaryFiles syncs the producer snapshots, the leader epoch file, the announcements in the journal, the topic id and the directory
// entries.
func (l *Log) syncAuxiliaryFiles() error {
	if err := l.snapshots.Sync(); err != nil {
		return err
	}
	if err := l.writeEpochs(); vfs.IsNoSpace(err) {
		return fmt.Errorf("%w: %w", errFlushNeedsSpace, err)
	} else if err != nil {
		return err
	}
	if err := l.syncAnnouncements(); err != nil {
		return err
	}
	if err := l.syncCreation(); err != nil {
		return err
	}
	return l.syncDirectories()
}

// syncAnnouncements syncs the journal if it has an announcement of the log that is not durable.
func (l *Log) syncAnnouncements() error {
	// A failed sync of the journal loses nothing, because the next one writes a new file.
	if err := l.sync.announcements.syncIfNeeded(l.sync.announcements.changed.Load(), l.Store().journal.SyncQuickly); err != nil {
		return fmt.Errorf("%w: %w", errFlushNeedsSpace, err)
	}
	return nil
}

// syncDirectories syncs the partition's directory if files in it were created, renamed or removed
// since the last sync. It also syncs the data directory if the creation of the partition's directory
// is not durable yet.
func (l *Log) syncDirectories() error {
	err := l.sync.names.syncIfNeeded(l.sync.names.changed.Load(), l.dir.Sync)
	if err != nil {
		return err
	}
	return l.Store().dirs.syncIfNeeded(l.sync.dirMade.Load(), func() error { return l.store.fs.SyncDir(l.Store().dir) })
}

// advanceFlushedOffset records the result of a sync: the log is durable up to the offset end. st is
// the log's state from before the sync. The parameter "all" is true if the sync included the active segment.
func (l *Log) advanceFlushedOffset(st *logState, end, covered int64, all bool, synced []*sealedSegment) {
	l.sync.mu.Lock()
	defer l.sync.mu.Unlock()
	// After a truncation, the same offsets may hold newer records that this sync has not covered.
	if l.staleOr(st, nil) != nil {
		return
	}
	l.sync.flushed.Store(max(l.sync.flushed.Load(), end))
	l.sync.mu.sealed = slices.DeleteFunc(l.sync.mu.sealed, func(s *sealedSegment) bool { return slices.Contains(synced, s) })
	if !all {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.unflushed = max(l.mu.unflushed-covered, 0)
	l.mu.dirtySince = time.Time{}
	if l.mu.unflushed > 0 {
		l.mu.dirtySince = l.store.now()
	}
}

// rewindFlushedOffset lowers the flushed and the durable offset after a truncation. The caller must then run rewindCheckpoints.
func (l *Log) rewindFlushedOffset(offset int64) {
	l.sync.mu.Lock()
	truncated, from := &l.sync.mu.truncated, l.writer.tail.Load()
	if truncated.from < truncated.to && l.sync.flushed.Load() <= truncated.to {
		from = min(from, truncated.from)
	}
	truncated.from, truncated.to = from, l.EndOffset()
	l.sync.flushed.Store(min(l.sync.flushed.Load(), offset))
	l.durable.end.Store(min(l.durable.end.Load(), offset))
	l.sync.mu.Unlock()
	l.cleaning.Rewind(offset)
	l.mu.Lock()
	l.mu.unflushed, l.mu.dirtySince = 0, time.Time{}
	l.mu.Unlock()
}

// rewindCheckpoints lowers the checkpoints on disk that are ahead of a truncated log. It must succeed before the next
// append, because crash recovery does not check the records below the recovery point.
func (l *Log) rewindCheckpoints() error {
	l.recordStartLocked()
	sealer{l}.record()
	return cmp.Or(l.Store().journal.Sync(), l.Store().rewriteCheckpointsIfAheadOfLog(l))
}

// isFlushIntervalExceeded reports whether the oldest record that is not synced is older than
// Config.FlushInterval.
func (l *Log) isFlushIntervalExceeded(now time.Time) bool {
	interval := l.config.Load().FlushInterval
	if interval <= 0 {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.mu.dirtySince.IsZero() && now.Sub(l.mu.dirtySince) >= interval
}

// NeedsFlushByMessageCount reports whether at least Config.FlushMessages records are not durable.
func (l *Log) NeedsFlushByMessageCount() bool {
	notDurable := l.EndOffset() - l.DurableOffset()
	l.mu.Lock()
	defer l.mu.Unlock()
	return min(l.mu.unflushed, notDurable) >= l.config.Load().FlushMessages
}

// excludeSyncs waits for a running sync, and keeps others from starting until the result is called.
func (l *Log) excludeSyncs() (allow func()) {
	l.sync.mu.Lock()
	defer l.sync.mu.Unlock()
	for l.sync.mu.running {
		done := l.sync.mu.done
		l.sync.mu.Unlock()
		<-done
		l.sync.mu.Lock()
	}
	l.sync.mu.running, l.sync.mu.done = true, make(chan struct{})
	return func() {
		l.sync.mu.Lock()
		defer l.sync.mu.Unlock()
		l.sync.mu.running = false
		close(l.sync.mu.done)
	}
}
