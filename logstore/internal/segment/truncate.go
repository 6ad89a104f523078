package segment

import (
	"cmp"
	"errors"
	"time"
)

// PlanTruncation returns the mark at which the segment ends without the batches whose last offset is at or above "to". The caller
// has verified the chunk with that offset. If that is a corrupt range, its rest stays one, and no refill can match it any more.
func (s *Segment) PlanTruncation(to int64) (Mark, error) {
	end, size := s.summed(), s.Size()
	switch {
	case to <= s.BaseOffset(): // Corrupt bytes go, too. A segment with bytes but no offsets could not be rolled.
		return s.origin(), nil
	case to >= end.Offset && s.NeedsAdoption():
		p, ok, err := s.FindBatchByOffset(to, size)
		if ok {
			size = p.Position
		}
		return Mark{Position: size, Offset: to}, err
	case to >= end.Offset:
		return end, nil
	}
	_, at := s.searchMarks(to)
	isInCorruptRange := false
	for _, h := range s.CorruptRanges() {
		if h.To <= to && at.isBefore(h.end()) {
			at = h.end()
		}
		isInCorruptRange = isInCorruptRange || h.From < to && to < h.To
	}
	f, err := s.data().Pin(false)
	if err != nil {
		return Mark{}, err
	}
	defer f.Unpin()
	c := s.newScanner(f, at, size)
	defer c.close()
	c.r.ahead = at.Position + 2*ChunkBytes
	for at.Offset < to {
		_, next, why, err := c.readBatch(at, size)
		switch {
		case err != nil || why != nil && !isInCorruptRange:
			return Mark{}, cmp.Or(err, why)
		case why == nil && next.Offset <= to && (!isInCorruptRange || next.Offset < to):
			at = next
		case isInCorruptRange:
			return at.SkipTo(at.Position, to), nil
		default:
			return at, nil
		}
	}
	return at, nil
}

// Truncate removes the batches behind a mark from PlanTruncation, and the index entries from the offset "to" on.
func (s *Segment) Truncate(to int64, cut Mark, now time.Time) error {
	if err := s.truncateIndexes(to); err != nil {
		return err
	}
	size := s.Size()
	if err := s.shorten(cut); err != nil {
		return err
	}
	if cut.Position < size {
		if err := s.truncateData(cut.Position); err != nil {
			return err
		}
	}
	s.sinceEntry = 0 // As in Kafka; this may delay the next index entry.
	if s.Size() == 0 {
		s.createdNs, s.knowsFirstTime = now.UnixNano(), false
	}
	return s.reloadMaxTimestamp()
}

// shorten lowers the size, the sums and the corrupt ranges before the data file is truncated, so that no new reader goes beyond its end.
func (s *Segment) shorten(cut Mark) error {
	x := &s.sums
	x.turn.Lock()
	defer x.turn.Unlock()
	hasSum := !s.NeedsAdoption() || cut.Position < s.summed().Position || cut.Position == 0
	s.checks.Lock()
	var ranges []CorruptRange
	for _, h := range s.CorruptRanges() {
		if cut.isBefore(h.end()) && h.start().isBefore(cut) {
			ranges = append(ranges, newCorruptRange(h.start(), cut, h.Reason))
		} else if h.start().isBefore(cut) {
			ranges = append(ranges, h)
		}
	}
	s.setCorruptRanges(ranges)
	if cut.Position < s.Size() {
		s.checks.truncations.Add(1)
	}
	s.checks.trustedFrom.Store(min(cut.Position, s.checks.trustedFrom.Load()))
	s.mu.Lock()
	s.size.Store(cut.Position)
	s.mu.version, s.mu.state = s.mu.version+1, filesOpen
	if hasSum {
		s.mu.summed, s.mu.needsAdoption = cut, false
	}
	if cut.isBefore(s.mu.synced) {
		s.mu.synced = cut
	}
	s.mu.Unlock()
	s.checks.Unlock()
	if !hasSum {
		return nil
	}
	keep, last := s.searchMarks(cut.Offset)
	for keep >= 0 && cut.isBefore(last) {
		keep, last = s.searchMarks(last.Offset - 1)
	}
	if err := x.truncate(keep + 1); err != nil {
		return err
	}
	if x.chunkStart = last.Position; len(ranges) > 0 && ranges[len(ranges)-1].end() == cut && last != cut {
		x.addMark(cut)
	}
	return nil
}

func (s *Segment) truncateData(pos int64) error {
	f, err := s.data().Pin(false)
	if err != nil {
		return err
	}
	defer f.Unpin()
	if err := f.Truncate(pos); err != nil {
		return err
	}
	// Without it, a power failure could bring the removed batches back behind newer ones.
	return f.Sync()
}

func (s *Segment) truncateIndexes(to int64) error {
	rel := to - s.BaseOffset()
	i, _, err := s.offsets.search(func(e []byte) bool { return int64(parseOffsetIndexEntry(e).rel) >= rel })
	if err != nil {
		return err
	}
	j, _, err := s.times.search(func(e []byte) bool { return int64(parseTimeIndexEntry(e).rel) >= rel })
	if err != nil {
		return err
	}
	s.dirty.Store(true)
	if d := s.uncertainty.Load(); d != nil && to < d.Known.End {
		s.uncertainty.Store(&TxnUncertainty{d.From, TxnSeal{End: s.BaseOffset()}, d.IsUnverified})
	}
	return errors.Join(s.offsets.truncate(i), s.times.truncate(j), s.txns.truncate(to))
}

// reloadMaxTimestamp recomputes the segment's newest timestamp after a truncation, from the last
// time index entry and the batches after that entry.
func (s *Segment) reloadMaxTimestamp() error {
	ts, offset, err := s.lastTimeIndexEntry()
	if err != nil {
		return err
	}
	s.lastTime, s.knowsLastTime = ts, true
	start, err := s.lookupPositionByOffset(offset)
	if err != nil {
		return err
	}
	limit := s.Size()
	w := s.newBatchHeaderReader(limit)
	defer w.close()
	for pos := start; pos < limit; {
		h, err := w.readHeaderAt(pos)
		if err != nil {
			if pos, err = w.skipCorruptBytes(pos, s.BaseOffset(), err); err != nil {
				return err
			}
			continue
		}
		if maxRecordTimestamp(h) > ts {
			ts, offset = maxRecordTimestamp(h), h.LastOffset()
		}
		pos += int64(h.Size())
	}
	s.setMaxTimestamp(ts, offset)
	return nil
}

// ModTime returns the time of the last write to the data file.
func (s *Segment) ModTime() (time.Time, error) {
	info, err := s.data().Stat()
	if err != nil {
		return time.Time{}, err
	}
	return info.ModTime(), nil
}

// SetModTime gives a copy of records the time at which the original was written. It ignores an error, because a later time
// only delays retention.
func (s *Segment) SetModTime(t time.Time) { _ = s.data().SetModTime(t) }
