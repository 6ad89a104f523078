package logstore

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/segment"
)

// shouldRollSegment reports whether a new segment must begin before x is appended.
func (l *Log) shouldRollSegment(now time.Time, x batchSummary) (bool, error) {
	cfg := l.config.Load()
	active := l.state.Load().activeSegment()
	size := active.Size()
	if size > cfg.SegmentBytes-x.sizeBytes || !active.HasIndexCapacity(x.last, cfg.SegmentIndexBytes) {
		return size > 0 || x.last-active.BaseOffset() > segment.MaxRelativeOffset, nil
	}
	if size == 0 {
		return false, nil
	}
	waited, err := active.AgeForRollCheck(x.newest, now)
	// Tests can move the clock forward. If a test did so between the segment's first batch and the
	// new batch, count the skipped time as part of the segment's age.
	newest := time.UnixMilli(x.newest)
	skipped := max(0, l.store.opt.SkippedSince(newest.Add(-waited))-l.store.opt.SkippedSince(newest))
	return waited > cfg.maxSegmentAge()-l.writer.jitter-skipped, err
}

// roll closes the active segment and begins a new one at offset base. It completes the index
// files and writes a producer snapshot; the next RunMaintenance syncs them.
func (l *Log) roll(now time.Time, base int64) error {
	l.writer.touched = true
	began := l.store.now()
	st := l.state.Load()
	old := st.activeSegment()
	if base <= old.BaseOffset() { // The new segment would take the files of the old one.
		return fmt.Errorf("the active segment begins at offset %d, so no other can begin at %d", old.BaseOffset(), base)
	}
	if err := l.lowerCheckpointsLocked(); err != nil {
		return err
	}
	if err := old.FinalizeIndexes(); err != nil {
		return err
	}
	// The producers' state must outlive the old segment, or retention would let a retry in as a duplicate.
	if err := l.takeProducerSnapshot(base); err != nil {
		return err
	}
	if err := l.syncBeforeRoll(st); err != nil {
		return l.markFailed(err)
	}
	fresh := segment.New(l.dir, base, "", l.config.Load().IndexIntervalBytes, now)
	if err := fresh.CreateDataFile(l.preallocationBytes()); err != nil {
		return l.removePartlyCreatedSegment(fresh, err)
	}
	if d := old.TxnUncertainty(); d != nil {
		fresh.SetTxnUncertainty(&segment.TxnUncertainty{From: d.From, Known: segment.TxnSeal{End: base}})
	}
	l.sync.activeNamed.Store(l.sync.names.recordChange())
	l.sealSegment(old)
	l.writer.jitter = l.store.randomJitter(l.config.Load().SegmentJitter)
	if err := l.applyLocked(edit{kind: rollEdit, add: []*segment.Segment{fresh}, adjust: endIn(fresh)}); err != nil {
		return err
	}
	l.store.logger.Debug("segment rolled", slog.String("dir", l.Dir()), slog.Int64("base_offset", base),
		slog.Int64("sealed_bytes", old.Size()), slog.Int64("took_us", l.store.now().Sub(began).Microseconds()))
	l.store.metrics.countSegmentRoll()
	return nil
}

// endIn returns an edit.adjust that moves the end of the log to the end of a segment, and keeps its offset.
func endIn(seg *segment.Segment) func(*logState) {
	return func(s *logState) {
		s.end = logPosition{s.end.Offset, seg.BaseOffset(), seg.Size()}
		if s.hw.Offset == s.end.Offset {
			s.hw = s.end
		}
	}
}

// syncBeforeRoll runs before a new segment is started. It syncs in two cases in which crash recovery
// could not detect lost data, so a follower would not fetch that data again:
//
//   - In a compacted log, it syncs the active segment and the directories. Recovery would assume that
//     compaction had removed the lost records.
//   - In a log with one segment, it syncs the directories, unless maintenance has done so since the
//     segment was created. If the segment's file were lost, recovery would assume that retention had
//     deleted it.
func (l *Log) syncBeforeRoll(st *logState) error {
	if l.MayBeCompacted() {
		if err := st.activeSegment().Sync(false); err != nil {
			return err
		}
	} else if len(st.segments) > 1 || !l.sync.isNew.Load() && l.sync.names.synced.Load() >= l.sync.activeNamed.Load() {
		return nil
	}
	return l.syncDirectories()
}

// removePartlyCreatedSegment durably removes the files of a new segment whose creation failed. The files
// must not reappear after a crash, because the old segment stays active and may grow past the
// new segment's base offset.
func (l *Log) removePartlyCreatedSegment(fresh *segment.Segment, why error) error {
	l.sync.names.recordChange()
	if err := errors.Join(fresh.Files().Delete(), l.syncDirectories()); err != nil {
		return l.markFailed(errors.Join(why, err))
	}
	return why
}

// undoRoll removes a new segment after the first append to it has failed. It restores the segments of
// the state "before". The caller needs this only if the new segment begins after an offset gap,
// because the next append may have offsets below the segment's base offset. undoRoll syncs the
// removal, so that a crash cannot bring the file back.
func (l *Log) undoRoll(before *logState) error {
	drop := l.state.Load().segments[len(before.segments):]
	if err := (sealer{l}).beginTruncation(drop, nil); err != nil {
		return err
	}
	if err := l.applyLocked(edit{kind: truncationEdit, drop: drop, adjust: endIn(before.activeSegment())}); err != nil {
		return err
	}
	if err := l.snapshots.Delete(func(offset int64) bool { return offset > l.writer.tail.Load() }); err != nil {
		return err
	}
	l.rewindFlushedOffset(l.writer.tail.Load())
	return l.finishLocked(l.rewindCheckpoints, l.syncDirectories)
}

// sealSegment queues a segment that will get no more writes, so that the next flush syncs its files
// to disk.
func (l *Log) sealSegment(seg *segment.Segment) {
	l.sync.mu.Lock()
	defer l.sync.mu.Unlock()
	l.sync.mu.sealed = append(slices.Clip(l.sync.mu.sealed), &sealedSegment{seg})
}

// preallocationBytes returns how much disk space to reserve for a new segment.
func (l *Log) preallocationBytes() int64 {
	if cfg := l.config.Load(); cfg.Preallocate {
		return cfg.SegmentBytes
	}
	return 0
}

// rollPastCorruptRangesLocked begins a new segment, unless the active one is empty.
func (l *Log) rollPastCorruptRangesLocked() error {
	active, base := l.state.Load().activeSegment(), l.writer.tail.Load()
	if base <= active.BaseOffset() {
		return nil
	}
	if _, err := active.RestoreFiles(); err != nil {
		return err
	}
	return l.roll(l.store.now(), base)
}
