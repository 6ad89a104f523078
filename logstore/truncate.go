package logstore

import (
	"errors"
	"log/slog"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/journal"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/internal/tiered"
	"github.com/moldau-broker/moldau/logstore/producer"
)

// Truncate removes every batch that contains the given offset or a higher one. The given offset
// becomes the log end offset, even if the last remaining batch ends earlier. Followers truncate to
// match a new leader.
func (l *Log) Truncate(to int64) error {
	l.writer.Lock()
	defer l.writer.Unlock()
	if err := l.checkWritableLocked(); err != nil {
		return err
	}
	return l.truncateToLocked(to)
}

func (l *Log) truncateToLocked(to int64) error {
	st := l.state.Load()
	if to >= st.end.Offset {
		// There are no records to remove, but the leader epochs may still need truncation:
		// this broker may have been the leader for an epoch without appending anything.
		l.mu.Lock()
		if l.mu.epochs.TruncateFromEnd(st.end.Offset) {
			l.mu.epochsDirty = true
		}
		l.mu.Unlock()
		return nil
	}
	if to < st.hw.Offset {
		l.store.logger.Warn("log truncated below its high watermark", slog.String("dir", l.Dir()),
			slog.Int64("to", to), slog.Int64("high_watermark", st.hw.Offset))
	}
	now := l.store.now()
	l.bucket.ForgetUploads()
	// If the bucket has records, the producer state at this offset is not on disk. An empty replica gets one from the bucket.
	if start := l.StartOffset(); to < st.start && start < st.start || to < st.segments[0].BaseOffset() {
		if err := (sealer{l}).beginTruncation(st.segments, nil); err != nil {
			return l.failUnlessDiskFull("truncate", err)
		}
		l.bucket.Reset(min(to, start))
		return l.resetToEmptyAt(now, min(to, start))
	}
	i := st.segmentIndexOf(to)
	// A corrupt header could move the truncation to an earlier batch, and the log would have a gap.
	if err := l.check(st).BatchAt(i, to); err != nil {
		return l.markFailed(err)
	}
	if err := l.allowWideGapBefore(st, i); err != nil {
		return l.wrapIOError("truncate", err)
	}
	truncation, err := st.segments[i].PlanTruncation(to)
	if err != nil {
		return l.wrapIOError("locate", err) // The log is unchanged, so the quorum can still repair its metadata log.
	}
	if err := (sealer{l}).beginTruncation(st.segments[i+1:], &segmentTruncation{st.segments[i], truncation}); err != nil {
		return l.failUnlessDiskFull("truncate", err)
	}
	if to < st.start {
		l.bucket.Reset(to)
	}
	if err := l.truncateLocked(now, st, i, to, truncation); err != nil {
		return l.failIf("truncation", err) // The state in memory no longer matches the files.
	}
	l.checkInvariants()
	return nil
}

// allowWideGapBefore must be called before the i-th segment is truncated. If the segment follows a gap, only its batches may
// show that they were too far away for the segment before it. Without them, the gap would look like lost records.
func (l *Log) allowWideGapBefore(st *logState, i int) error {
	if gone := l.writer.retired; i == 0 && len(gone) > 0 && st.end.Offset-gone[len(gone)-1].BaseOffset() > segment.MaxRelativeOffset {
		return l.Store().writeOffsetCheckpoints() // Only the stored start offset keeps the segment before the gap away.
	}
	if i == 0 || st.end.Offset-st.segments[i-1].BaseOffset() <= segment.MaxRelativeOffset {
		return nil
	}
	end, err := st.segments[i-1].ScanForEndOffset()
	if err != nil || end == st.segments[i].BaseOffset() {
		return err
	}
	if wide, err := st.segments[i].IsBeyondReachOf(end); err != nil || !wide {
		return err
	}
	if err := l.flushSealedSegments(); err != nil {
		return err
	}
	return l.allowGaps()
}

// truncateLocked truncates the log to the offset "to", and makes the i-th segment the active one.
func (l *Log) truncateLocked(now time.Time, st *logState, i int, to int64, truncation segment.Mark) error {
	seg := st.segments[i]
	end := logPosition{to, seg.BaseOffset(), truncation.Position}
	reopened := firstAbortedAcross(st, to)
	l.mu.Lock()
	l.mu.producers.KeepUnstable(reopened, to) // Readers lose those aborts long before the producers are loaded again.
	l.mu.Unlock()
	l.invalidateCachesAboveOffset(to)
	err := l.applyLocked(edit{kind: truncationEdit, drop: st.segments[i+1:], adjust: func(s *logState) {
		s.end = end
		s.start = min(s.start, to)
		if s.hw.Offset >= to || s.hw.Segment > end.Segment { // The high watermark can also be in a removed segment if it is in an offset gap.
			s.hw = logPosition{min(s.hw.Offset, to), end.Segment, end.Position}
		}
	}})
	if err != nil {
		return err
	}
	// A span that is being sent may get wrong bytes, which the client detects with the batch checksum.
	if err := seg.Truncate(to, truncation, now); err != nil {
		return err
	}
	tail, err := seg.ScanForEndOffset()
	if err != nil {
		return err
	}
	l.writer.tail.Store(tail)
	l.rewindFlushedOffset(to)
	if err := l.finishLocked(l.rewindCheckpoints); err != nil {
		return err
	}
	if err := l.reloadProducerState(to); err != nil {
		return err
	}
	if err := l.afterRangeIsRepairedLocked(); l.Err() != nil { // After any other error, NeedsRewrite stays true.
		return err
	}
	return l.finishLocked(l.syncDirectories) // Snapshots of the truncated batches must not reappear after a crash.
}

// firstAbortedAcross returns where the oldest transaction begins that is aborted at or above an offset, but at most that offset.
// If an index cannot be read, it returns 0.
func firstAbortedAcross(st *logState, offset int64) int64 {
	first := offset
	for _, seg := range st.segments[st.segmentIndexOf(offset):] {
		more, err := seg.ForEachAbortedTxn(offset, offset, func(a producer.AbortedTxn) { first = min(first, a.First) })
		if err != nil {
			return 0
		} else if !more {
			break
		}
	}
	return first
}

// invalidateCachesAboveOffset drops the cached batch positions and leader epochs that become invalid when
// the log is truncated to the given offset.
func (l *Log) invalidateCachesAboveOffset(offset int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.recent.evictAboveOffset(offset)
	l.mu.unstable = nil
	if l.mu.epochs.TruncateFromEnd(offset) {
		l.mu.epochsDirty = true
	}
}

// TruncateFully removes all records. The log is then empty and begins at offset start.
func (l *Log) TruncateFully(start int64) error {
	l.writer.Lock()
	defer l.writer.Unlock()
	if err := l.checkWritableLocked(); err != nil {
		return err
	}
	return l.truncateFullyLocked(start)
}

func (l *Log) truncateFullyLocked(start int64) error {
	before := l.bucket.State()
	l.bucket.Reset(start)
	l.recordStartLocked()
	// The old segments go first. With the new start in the journal, a startup after a crash finishes the work, and does
	// not take the records for lost. It could not quarantine records, and the quorum repeats its own truncations.
	var b journal.Batch
	if start > l.EndOffset() && l.onDisk.Load() && l.writer.keeper == nil && l.topic != metadataTopic {
		b.Set(l.journalKey(journal.StartOffset, 0), encodeOffset(start))
	}
	if err := l.beginReset(&b); err != nil {
		return l.abandonReset(before, err)
	}
	return l.resetToEmptyAt(l.store.now(), start)
}

// beginReset durably removes the seals, and then writes a batch.
func (l *Log) beginReset(b *journal.Batch) error {
	if err := (sealer{l}).beginTruncation(l.state.Load().segments, nil); err != nil {
		return err
	}
	return l.Store().journal.Commit(l.withTopicID(b))
}

// abandonReset handles an error before the first segment is removed. It restores the tiered state from before the reset.
func (l *Log) abandonReset(before *tiered.State, err error) error {
	l.bucket.SetState(before)
	l.recordStartLocked()
	return l.failUnlessDiskFull("truncate", err)
}

// resetToEmptyAt replaces all segments by an empty one at offset start.
func (l *Log) resetToEmptyAt(now time.Time, start int64) error {
	return l.resetToEmptyWith(now, start, nil)
}

// resetToEmptyWith is resetToEmptyAt for a log on disk that gets a producer snapshot, unless that is nil.
func (l *Log) resetToEmptyWith(now time.Time, start int64, snapshot []byte) error {
	if err := (sealer{l}).beginTruncation(l.state.Load().segments, nil); err != nil { // It does nothing a second time.
		return l.failUnlessDiskFull("truncate", err)
	}
	defer l.excludeSyncs()() // The new segment is published before it has a file.
	l.postponed.Store(nil)   // Only those of an earlier reset in the same append, whose segment is dropped now.
	fresh := segment.New(l.dir, start, "", l.config.Load().IndexIntervalBytes, now)
	at := logPosition{start, start, 0}
	l.writer.tail.Store(start)
	l.loadedEnd.Store(start)
	l.forgetLostProducers()
	l.mu.Lock()
	l.mu.recent.clear()
	l.mu.unstable = nil
	if len(l.mu.epochs) > 0 {
		l.mu.epochs, l.mu.epochsDirty = nil, true
	}
	l.mu.producers.Reset(start)
	l.mu.Unlock()
	err := l.applyLocked(edit{kind: resetEdit, drop: l.state.Load().segments, add: []*segment.Segment{fresh}, adjust: func(s *logState) {
		s.start, s.end, s.hw = start, at, at
	}})
	if err != nil {
		return l.markFailed(err)
	}
	l.advanceDurableOffset(l.state.Load()) // An empty log has no record to lose.
	if !l.onDisk.Load() {
		l.rewindFlushedOffset(start)
		if start == 0 {
			return nil
		}
		return l.finishLocked(l.createFiles, l.rewindCheckpoints) // The new log start offset must be stored on disk.
	}
	l.rewindFlushedOffset(start)
	err = l.finishLocked(
		func() error { return l.writeEpochs() }, // Old epochs would tell the next start that the first segment is lost.
		func() error { return l.snapshots.Delete(func(int64) bool { return true }) },
		func() error { // Before the segment's file, or a crash could leave a log that knows no producers, and accepts their batches twice.
			if snapshot == nil {
				return nil
			}
			return l.snapshots.AddDurably(start, snapshot)
		},
		func() error {
			defer l.sync.names.recordChange()
			return fresh.CreateDataFile(l.preallocationBytes())
		},
		l.rewindCheckpoints,
		l.syncDirectories,
	)
	if err != nil {
		return err
	}
	l.checkInvariants()
	return nil
}

// AdvanceStartOffset raises the log start offset, for example for a DeleteRecords request. Records
// below the new start can no longer be read, and the next retention check removes the segments that
// contain only such records. The new start survives a kill; see also Store.SyncStartOffsets.
//
// If offset is below the current start, nothing changes. If offset is above the high watermark, the
// error is an *OffsetOutOfRangeError.
func (l *Log) AdvanceStartOffset(offset int64) error {
	l.writer.Lock()
	defer l.writer.Unlock()
	st := l.state.Load()
	if offset > st.hw.Offset {
		return &OffsetOutOfRangeError{offset, st.start, st.hw.Offset}
	}
	l.bucket.RaiseStart(offset)
	if offset <= st.start {
		l.recordStartLocked()
		return nil
	}
	l.advanceStartOffset(offset)
	return l.Err()
}

// advanceStartOffset raises the log start offset and updates the leader epochs and the producer
// state. It does not validate the offset.
func (l *Log) advanceStartOffset(offset int64) {
	l.mu.Lock()
	if l.mu.epochs.TruncateFromStart(offset) {
		l.mu.epochsDirty = true
	}
	l.mu.producers.AdvanceLogStartOffset(offset)
	l.mu.Unlock()
	l.publishLocked(func(s *logState) { s.start = max(s.start, offset) })
	l.recordStartLocked()
	l.requestFlushCheck()
}

// StartOfBatch returns the base offset of the batch that contains offset, or offset itself if there is no such
// batch. A leader whose log has diverged can name an offset in the middle of a local batch. Truncation removes
// the whole batch, so the follower must fetch again from the batch's base offset.
func (l *Log) StartOfBatch(offset int64) (int64, error) {
	start := l.LocalStartOffset()
	if offset <= start || offset >= l.EndOffset() {
		return offset, nil
	}
	for b, err := range l.Batches(offset, offset+1) { // It checks the base offset of a batch that begins elsewhere.
		if err == nil {
			return max(min(b.BaseOffset(), offset), start), nil
		}
		if _, isIO := errors.AsType[*StorageError](err); isIO { // A corrupt range stays, and its repair brings the first offsets.
			return 0, err
		}
	}
	return offset, nil
}
