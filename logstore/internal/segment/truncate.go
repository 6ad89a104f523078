package segment

import (
	"errors"
	"time"
)

// Truncate removes every batch whose last offset is at or above the offset "to". It also removes the
// index entries of these batches.
func (s *Segment) Truncate(to int64, now time.Time) error {
	p, ok, err := s.FindBatchByOffset(to, s.Size())
	if err != nil {
		return err
	}
	if err := s.truncateIndexes(to); err != nil {
		return err
	}
	if to <= s.BaseOffset() && s.Size() > 0 { // Damaged bytes go too. A segment with bytes but no offsets could not be rolled.
		p.Position, ok = 0, true
	}
	if ok {
		if err := s.truncateData(p.Position); err != nil {
			return err
		}
	}
	s.endHolesAt(to)
	s.sinceEntry = 0 // As in Kafka; this may delay the next index entry.
	if s.Size() == 0 {
		s.createdNs, s.knowsFirstTime = now.UnixNano(), false
	}
	return s.reloadMaxTimestamp()
}

func (s *Segment) truncateData(pos int64) error {
	f, err := s.data().Pin(false)
	if err != nil {
		return err
	}
	defer f.Unpin()
	// Lower the size first, so that no new reader goes beyond the end of the file.
	s.shorten(pos)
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
			if pos, err = w.skipDamagedRange(pos, s.BaseOffset(), err); err != nil {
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
