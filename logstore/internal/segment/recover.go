package segment

import (
	"bytes"
	"errors"
	"time"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// InvalidEnd describes the bytes with which a recovered segment ends the log. The zero value means that there are none.
type InvalidEnd struct {
	CorruptRange // Its To is unknown. It has no bytes if only batches are missing.

	// IsTorn says that the bytes are the beginning of one batch, which is all that a killed process can leave.
	IsTorn bool
}

// Recover reads a segment that Open has returned. It compares the batches up to the mark "sealed" with
// their sums, and checks the later ones by the rules. The segment then has its corrupt ranges and its
// sums, and ends before any invalid end. synced is the end of the batches that are known to be durable.
//
// Recover changes no batch. The caller must call TruncateInvalidEnd if there is one, and then Reindex.
func (s *Segment) Recover(sealed, synced Mark, rules Rules) (end InvalidEnd, _ error) {
	f, err := s.data().Pin(true)
	if err != nil {
		return end, err
	}
	defer f.Unpin()
	size := max(s.Size(), sealed.Position)
	c := s.newScanner(f, s.origin(), size)
	defer c.close()
	if _, err := c.compare(s.marksAround(s.BaseOffset(), size, sealed)[1:]); err != nil {
		return end, err
	}
	invalid, err := c.survey(size, size, rules)
	if err != nil {
		return end, err
	}
	if invalid != nil {
		end.CorruptRange = newCorruptRange(c.at, Mark{Position: size, Offset: c.at.Offset}, describe(invalid))
		head, _ := c.r.bytesAt(end.Position, min(batch.HeaderLen, end.SizeBytes))
		b := batch.Batch(head)
		end.IsTorn = len(b) < batch.HeaderLen || (b.Magic() == batch.Magic || batch.IsOldMessage(b)) && int64(b.Size()) > end.SizeBytes
	}
	s.size.Store(c.at.Position)
	s.checks.trustedFrom.Store(0)
	s.setCorruptRanges(c.corruptRanges)
	s.mu.summed, s.mu.synced, s.mu.needsAdoption = c.at, synced, false
	return end, s.replaceSums(c.marks)
}

// TruncateInvalidEnd durably removes the bytes behind the end of the segment.
func (s *Segment) TruncateInvalidEnd() error { return s.truncateData(s.Size()) }

// TruncateAt durably removes the bytes from a position on, before the segment is recovered.
func (s *Segment) TruncateAt(position int64) error {
	s.size.Store(position)
	return s.truncateData(position)
}

// replaceSums gives the sums file these marks, unless it has them. They are written with the next seal.
func (s *Segment) replaceSums(marks []Mark) error {
	if s.dir.KeepsNoSums {
		return nil
	}
	x := &s.sums
	x.turn.Lock()
	defer x.turn.Unlock()
	var entries []byte
	x.chunkStart = 0
	for _, m := range marks {
		entries, x.chunkStart = appendMark(entries, m), m.Position
	}
	if stored, err := x.file.Read(x.stored); err == nil && len(x.tail) == 0 && x.stored == int64(len(entries)) && bytes.Equal(stored, entries) {
		return nil
	}
	x.replace(entries)
	return x.file.Delete()
}

// Reindex builds the offset index and the time index again, in memory. It passes each batch outside the corrupt ranges to visit:
// a control batch whole, and of the others only the header. The caller must then make its readers stale, and call StoreIndexes.
func (s *Segment) Reindex(visit func(batch.Batch) error) error {
	fresh, size := New(s.dir, s.BaseOffset(), "", int64(s.interval), time.Time{}), s.Size()
	w := s.newBatchHeaderReader(size)
	defer w.close()
	for pos := int64(0); pos < size; {
		if next := s.endOfCorruptRangeAt(pos); next != pos {
			pos = next
			continue
		}
		b, err := w.readHeaderAt(pos)
		if err != nil {
			return err
		}
		batchBytes := int64(b.Size())
		if fresh.maybeAddIndexEntries(b, pos); b.IsControl() {
			b, err = s.batchAt(w, pos, batchBytes)
		}
		if err == nil {
			err = visit(b)
		}
		if err != nil {
			return err
		}
		pos += batchBytes
	}
	s.offsets.replace(fresh.offsets.tail)
	s.times.replace(fresh.times.tail)
	s.sinceEntry, s.lastTime, s.knowsLastTime, s.knowsFirstTime = fresh.sinceEntry, fresh.lastTime, true, false
	s.setMaxTimestamp(fresh.mu.maxTS, fresh.mu.maxOff)
	s.setState(filesOpen)
	s.checks.lacksEntries.Store(len(s.CorruptRanges()) > 0)
	s.checks.rewrite.Store(false)
	return nil
}

// StoreIndexes writes the indexes that Reindex has built to new files, and does not sync them.
func (s *Segment) StoreIndexes() error {
	if err := s.ResumeIndexes(); err != nil {
		return err
	}
	return s.FinalizeIndexes()
}

// ResumeIndexes is StoreIndexes for a segment that stays active. As after appends, small indexes remain in memory.
func (s *Segment) ResumeIndexes() error {
	if err := errors.Join(s.offsets.file.Delete(), s.times.file.Delete()); err != nil {
		return err
	}
	s.sums.turn.Lock()
	defer s.sums.turn.Unlock()
	s.maybeFlushIndexes()
	return nil
}

// Adopt makes the sums of the next maxBytes of a segment that needs adoption, and returns the corrupt
// ranges among them. size is the size of the data to which the rules apply. Any goroutine may call it.
func (s *Segment) Adopt(maxBytes, size int64, rules Rules) ([]CorruptRange, error) {
	s.mu.Lock()
	from, version, isNeeded := s.mu.summed, s.mu.version, s.mu.needsAdoption
	s.mu.Unlock()
	if !isNeeded || from.Position > size {
		return nil, nil
	}
	f, err := s.data().Pin(false)
	if err != nil {
		return nil, err
	}
	defer f.Unpin()
	c := s.newScanner(f, from, size)
	defer c.close()
	if _, err := c.survey(from.Position+min(maxBytes, size-from.Position), size, rules); err != nil {
		return nil, err
	}
	if c.at.Position < size {
		c.endChunk()
	}
	return s.commitAdoption(c, from, version)
}

// commitAdoption takes the result of a scan that began at a mark, unless the segment has changed meanwhile.
func (s *Segment) commitAdoption(c *scanner, from Mark, version uint32) ([]CorruptRange, error) {
	x := &s.sums
	x.turn.Lock()
	defer x.turn.Unlock()
	if s.Version() != version || s.summed() != from || !s.NeedsAdoption() {
		return nil, nil
	}
	if from == s.origin() { // The file may describe batches that Apache Kafka has replaced.
		if err := x.file.Delete(); err != nil {
			return nil, err
		}
		x.replace(nil)
		x.chunkStart = 0
	}
	for _, m := range c.marks {
		if m != from || x.entryCount() == 0 {
			x.addMark(m)
		}
	}
	found := s.RecordCorruptRanges(c.corruptRanges, version)
	s.checks.add(byteRange{from.Position, c.at.Position})
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.summed, s.mu.needsAdoption = c.at, c.at.Position < s.Size()
	if s.mu.state == filesFinal { // The sums file needs no sync, because a startup makes it again.
		s.mu.synced = c.at
	}
	return found, nil
}
