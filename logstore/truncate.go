package logstore

import (
	"log/slog"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/segment"
)

// Truncate removes every batch that contains an offset at or above to. The log then ends at to,
// even if the last remaining batch ends lower. Followers truncate to match a new leader.
func (l *Log) Truncate(to int64) error {
	l.writer.Lock()
	defer l.writer.Unlock()
	if err := l.usableLocked(); err != nil {
		return err
	}
	st := l.state.Load()
	if to >= st.end.Offset {
		// This broker may have been the leader for an epoch without appending anything.
		l.mu.Lock()
		if l.mu.epochs.CutEnd(st.end.Offset) {
			l.mu.epochsDirty = true
		}
		l.mu.Unlock()
		return nil
	}
	if to < st.hw.Offset {
		l.logger.Warn("log truncated below its high watermark", slog.String("dir", l.Dir()),
			slog.Int64("to", to), slog.Int64("high_watermark", st.hw.Offset))
	}
	now := l.store.now()
	if to < st.segments[0].Base() {
		return l.restart(now, to)
	}
	if err := l.truncateLocked(now, st, to); err != nil {
		return l.fail(err) // The state in memory no longer matches the files.
	}
	l.check()
	return nil
}

func (l *Log) truncateLocked(now time.Time, st *state, to int64) error {
	// Change the state before the files, so that no new reader reads what is about to be
	// removed. A running read gets an error, or bytes that fail the client's checksum.
	l.writer.touched = true
	i := st.segmentIndexOf(to)
	seg, doomed := st.segments[i], st.segments[i+1:]
	at, err := l.locate(st, to)
	if err != nil {
		return err
	}
	end := Mark{to, seg.Base(), seg.Size()}
	if at.Segment == seg.Base() {
		end.Position = at.Position
	}
	l.forgetAbove(to)
	l.publish(func(s *state) {
		s.segments = slices.Clip(s.segments[:i+1]) // An append must not overwrite what readers see.
		s.end = end
		s.start = min(s.start, to)
		s.cuts++
		if s.hw.Offset >= to || s.hw.Segment > end.Segment { // The high watermark is in a gap at the new end.
			s.hw = Mark{min(s.hw.Offset, to), end.Segment, end.Position}
		}
	})
	if err := l.cutOff(doomed); err != nil {
		return err
	}
	if err := seg.Truncate(to, now); err != nil {
		return err
	}
	if l.writer.tail, err = seg.End(); err != nil {
		return err
	}
	// If the recovery point on disk stayed above the new end, a start after a crash would not
	// check later appends.
	if err := l.lowerFlushed(to); err != nil {
		return err
	}
	if err := l.reloadProducers(now, to); err != nil {
		return err
	}
	return l.syncNames() // Removed snapshots must not come back after a crash: they describe the removed batches.
}

// forgetAbove removes what is cached about batches that end above offset.
func (l *Log) forgetAbove(offset int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.recent.removeAbove(offset)
	l.mu.located = false
	if l.mu.epochs.CutEnd(offset) {
		l.mu.epochsDirty = true
	}
}

// TruncateFully removes all records. The log is then empty and begins at offset start.
func (l *Log) TruncateFully(start int64) error {
	l.writer.Lock()
	defer l.writer.Unlock()
	if err := l.usableLocked(); err != nil {
		return err
	}
	return l.restart(l.store.now(), start)
}

// restart replaces all segments by an empty one at offset start.
func (l *Log) restart(now time.Time, start int64) error {
	doomed := slices.Concat(l.writer.retired, l.state.Load().segments)
	l.writer.retired, l.writer.touched = nil, true
	fresh := segment.New(l.pool, l.dir, start, l.config.Load().IndexIntervalBytes, now)
	at := Mark{start, start, 0}
	l.writer.tail = start
	l.mu.Lock()
	l.mu.recent.clear()
	l.mu.located = false
	if len(l.mu.epochs) > 0 {
		l.mu.epochs, l.mu.epochsDirty = nil, true
	}
	l.mu.producers.Reset(start)
	l.mu.Unlock()
	l.publish(func(s *state) {
		*s = state{segments: []*segment.Segment{fresh}, start: start, end: at, hw: at, cuts: s.cuts + 1}
	})
	if !l.onDisk.Load() {
		if start == 0 {
			return nil
		}
		if err := l.createFiles(); err != nil { // The new start must be on disk.
			return l.fail(err) // The state in memory has the new start already.
		}
		l.check()
		return nil
	}
	err := l.cutOff(doomed)
	if err == nil {
		err = fresh.Make(l.reserveBytes())
		l.sync.names.change()
	}
	if err == nil {
		err = l.removeSnapshots(func(int64) bool { return true })
	}
	if err == nil {
		err = l.lowerFlushed(start)
	}
	if err == nil {
		err = l.syncNames()
	}
	if err != nil {
		return l.fail(err)
	}
	l.check()
	return nil
}

// AdvanceStart raises the log start offset, for DeleteRecords and for followers. Records below
// it can no longer be read; the next retention check removes segments that are wholly below it.
// An offset below the current start changes nothing. An offset above the high watermark is an
// *OffsetError.
func (l *Log) AdvanceStart(offset int64) error {
	st := l.state.Load()
	if offset > st.hw.Offset {
		return &OffsetError{offset, st.start, st.hw.Offset}
	}
	if offset <= st.start {
		return nil
	}
	l.advanceStart(offset)
	return l.Err()
}

// advanceStart is AdvanceStart without its checks.
func (l *Log) advanceStart(offset int64) {
	l.mu.Lock()
	if l.mu.epochs.CutStart(offset) {
		l.mu.epochsDirty = true
	}
	l.mu.producers.AdvanceStart(offset)
	l.mu.Unlock()
	l.publish(func(s *state) { s.start = max(s.start, offset) })
	l.wantMaintain()
}

// cutOff removes segments from the end of the log, the last one first. Each removal is durable
// before the next one, so that a crash leaves no gap.
func (l *Log) cutOff(doomed []*segment.Segment) error {
	for i := len(doomed) - 1; i >= 0; i-- {
		if err := l.retire(l.store.now(), doomed[i:i+1]); err != nil {
			return err
		}
		if err := l.syncNames(); err != nil {
			return err
		}
	}
	return nil
}

// retire renames the files of removed segments, and deletes their producer snapshots. The
// renamed files are deleted Config.FileDeleteDelay after now, because readers may still use
// them.
func (l *Log) retire(now time.Time, doomed []*segment.Segment) error {
	if len(doomed) == 0 || !l.onDisk.Load() {
		return nil
	}
	due := now.Add(l.config.Load().FileDeleteDelay)
	gone := make([]int64, 0, len(doomed))
	for _, s := range doomed {
		l.store.metrics.removed(s.Size())
		paths, err := s.MarkDeleted()
		l.store.deleteLater(due, paths...)
		if err != nil {
			return l.ioError("remove a segment", err)
		}
		gone = append(gone, s.Base())
	}
	l.sync.names.change()
	return l.removeSnapshots(func(offset int64) bool {
		_, is := slices.BinarySearch(gone, offset)
		return is
	})
}
