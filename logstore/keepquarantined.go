package logstore

import (
	"errors"
	"io/fs"

	"github.com/moldau-broker/moldau/logstore/quarantine"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// Quarantine returns the records that truncations have kept in this data directory.
func (s *Store) Quarantine() *quarantine.Shelf { return s.shelf }

// QuarantineAndTruncate is Truncate for records that may have been committed. It moves them to the store's quarantine,
// as far as they fit, so that an operator can recover them.
func (l *Log) QuarantineAndTruncate(to int64) error {
	return l.quarantineAround(to, func() error { return l.truncateToLocked(to) })
}

// QuarantineAndTruncateFully is the same for TruncateFully.
func (l *Log) QuarantineAndTruncateFully(start int64) error {
	return l.quarantineAround(0, func() error { return l.truncateFullyLocked(start) })
}

// CopyToQuarantine is for a log that is about to be replaced by one without the offsets [from, to). It copies the batches that the log can
// read there, unless none of them has a producer's record, and leaves the log as it is.
func (l *Log) CopyToQuarantine(from, to int64) error {
	l.writer.Lock()
	defer l.writer.Unlock()
	if err := l.checkOpen(); err != nil {
		return err
	}
	st := l.state.Load()
	from, to = max(from, st.start, st.segments[0].BaseOffset()), min(to, st.end.Offset)
	var sources []quarantine.Source
	for _, corrupt := range append(l.CorruptRanges(), CorruptRange{From: to, To: to}) {
		for end := min(corrupt.From, to); from < end; {
			i := st.segmentIndexOf(from)
			next := min(st.endOfSegment(i), end)
			s, hasRecords, err := l.sourceBetween(st, i, from, next)
			if err != nil {
				return err
			}
			if from = next; hasRecords {
				sources = append(sources, s)
			}
		}
		from = max(from, corrupt.To)
	}
	if len(sources) == 0 {
		return nil
	}
	keeper, err := l.quarantineSources(st, sources)
	if err == nil {
		keeper.Finish(true)
	}
	return err
}

// sourceBetween returns the batches of the i-th segment that begin in the offsets [from, to), which have no known corrupt range.
func (l *Log) sourceBetween(st *logState, i int, from, to int64) (s quarantine.Source, hasRecords bool, err error) {
	s.Segment = st.segments[i]
	if s.Base, s.Position, err = l.locateTruncation(st, i, from); err != nil {
		return s, false, err
	}
	s.Stop = s.Position
	err = s.Segment.ForEachBatchHeaderInRange(s.Position, s.Segment.Size(), func(h batch.Batch) bool {
		if h.BaseOffset() >= to {
			return false
		}
		s.Stop, s.End, s.StoredEnd, s.LastEpoch = s.Stop+int64(h.Size()), h.NextOffset(), h.NextOffset(), h.LeaderEpoch()
		hasRecords = hasRecords || !h.IsControl() && h.RecordCount() > 0
		return s.End < to // The next header may be the first of a corrupt range.
	})
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return s, false, l.wrapIOError("read", err)
	}
	return s, hasRecords, nil
}

func (l *Log) quarantineSources(st *logState, sources []quarantine.Source) (*quarantine.Keeper, error) {
	keeper, err := l.Store().shelf.Keep(quarantine.Tail{
		NodeID: l.Store().meta.NodeID, Topic: l.topic, TopicID: l.TopicID(), Partition: l.partition,
		From: max(sources[0].Base, st.start), HighWatermark: st.hw.Offset, Time: l.store.now(),
	}, sources, l.probeDisk)
	if err != nil {
		return nil, l.wrapIOError("read", err)
	}
	return keeper, nil
}

// quarantineAround runs a truncation that removes all records from an offset on.
func (l *Log) quarantineAround(from int64, truncate func() error) error {
	l.writer.Lock()
	defer l.writer.Unlock()
	if err := l.checkWritableLocked(); err != nil {
		return err
	}
	st := l.state.Load()
	sources, err := l.syncSourcesLocked(st, max(from, st.start))
	if err != nil {
		return l.markFailed(err) // The truncation needs the same reads, and a failed sync must not be forgotten.
	}
	if len(sources) == 0 {
		return truncate()
	}
	if l.writer.keeper, err = l.quarantineSources(st, sources); err != nil {
		return l.markFailed(err)
	}
	err = truncate()
	l.writer.keeper.Finish(err == nil)
	l.writer.keeper = nil
	return err
}

// syncSourcesLocked returns the parts of the segments that have the offsets from the given one on, and syncs them.
func (l *Log) syncSourcesLocked(st *logState, from int64) (sources []quarantine.Source, err error) {
	if from >= st.end.Offset {
		return nil, nil
	}
	first := st.segmentIndexOf(from)
	for i := first; i < len(st.segments); i++ {
		seg := st.segments[i]
		s := quarantine.Source{Base: seg.BaseOffset(), End: st.end.Offset, Segment: seg, Leaves: i > first}
		if i+1 < len(st.segments) {
			s.End = st.segments[i+1].BaseOffset()
			_ = l.check(st).BatchAt(i, s.End-1) // It finds a missing end. A reader of the tail notices a file that cannot be read.
		}
		if from > s.Base && seg.Size() > 0 {
			if s.Base, s.Position, err = l.locateTruncation(st, i, from); err != nil {
				return nil, err
			}
		}
		if s.NoteCorruptRanges(from); s.Position == seg.Size() && s.StoredEnd == s.End {
			continue
		}
		// Only the first segment may stay in the log. If a file is missing, the tail will say so.
		if err := seg.Sync(false); err != nil && !s.Leaves && !errors.Is(err, fs.ErrNotExist) {
			return nil, l.wrapIOError("sync", err)
		}
		s.LastEpoch = l.EpochForOffset(s.End - 1)
		sources = append(sources, s)
	}
	return sources, nil
}

// locateTruncation returns the first batch that a truncation removes from the i-th segment, or the end of that segment.
func (l *Log) locateTruncation(st *logState, i int, to int64) (base, position int64, err error) {
	seg := st.segments[i]
	if err := l.check(st).BatchAt(i, to); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, 0, err
	}
	at, ok, err := seg.FindBatchByOffset(to, seg.Size())
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return to, 0, nil
	case err != nil && !isCorruptionError(err):
		return 0, 0, l.wrapIOError("locate", err)
	case !ok: // At most corrupt bytes follow.
		return to, seg.Size(), nil
	}
	return at.Base, at.Position, nil
}
