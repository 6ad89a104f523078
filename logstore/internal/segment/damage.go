package segment

import (
	"errors"
	"io"
	"math"
	"slices"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// Hole is a part of a segment that holds no valid batches.
type Hole struct {
	// Position and SizeBytes locate the damaged bytes in the data file. SizeBytes is 0 if the end of
	// the file is missing.
	Position, SizeBytes int64
	From, To            int64 // The offsets that may be lost: [From, To). Empty if the bytes only do not belong there.
	Reason              string
	Skipped             bool // No other copy exists, so readers pass the hole.
	Unreadable          bool // The disk has refused the bytes, so they may come back.
}

// Holes returns the holes that scans have found, in ascending order. The caller must not change them.
func (s *Segment) Holes() []Hole {
	if h := s.holes.Load(); h != nil {
		return *h
	}
	return nil
}

func (s *Segment) setHoles(holes []Hole) {
	if len(holes) > 0 {
		s.dir.seenHoles.Store(true)
	}
	if len(holes) > 0 || s.holes.Load() != nil {
		s.holes.Store(&holes)
	}
}

// AddHole records a hole at the end of a segment that is no longer written to. It returns false if the
// segment has that hole already.
func (s *Segment) AddHole(h Hole) bool {
	s.checks.Lock()
	defer s.checks.Unlock()
	if slices.ContainsFunc(s.Holes(), func(known Hole) bool { return known.To >= h.To }) {
		return false
	}
	s.setHoles(append(slices.Clone(s.Holes()), h))
	return true
}

// ReplaceHole forgets a hole whose bytes have come back. The holes in left, which may be none, lie within it and ascend.
func (s *Segment) ReplaceHole(h Hole, left []Hole) {
	s.checks.Lock()
	defer s.checks.Unlock()
	if i := slices.Index(s.Holes(), h); i >= 0 {
		s.setHoles(slices.Replace(slices.Clone(s.Holes()), i, i+1, left...))
	}
}

// SkipHole marks a hole as skipped, and durably writes the given batches over its first bytes. They must
// have ascending offsets within the hole. They must also fit into it, unless the hole ends the file.
func (s *Segment) SkipHole(h Hole, batches []batch.Batch) error {
	s.checks.Lock()
	defer s.checks.Unlock()
	holes := slices.Clone(s.Holes())
	i := slices.Index(holes, h)
	if i < 0 {
		return nil
	}
	if written := slices.Concat(batches...); len(written) > 0 {
		f, err := s.data().Pin(false)
		if err != nil {
			return err
		}
		defer f.Unpin()
		if err := s.blankHeaders(f, h.Position+int64(len(written)), h.Position+h.SizeBytes); err != nil {
			return err
		}
		if _, err := f.WriteAt(written, h.Position); err != nil {
			return errors.Join(err, f.Truncate(s.Size()))
		}
		if err := f.Sync(); err != nil {
			return err
		}
		n := int64(len(written))
		h.Position, h.SizeBytes, h.From = h.Position+n, max(h.SizeBytes-n, 0), batches[len(batches)-1].NextOffset()
		if h.Position > s.Size() {
			s.size.Store(h.Position)
		}
	}
	h.Skipped = true
	holes[i] = h
	s.setHoles(holes)
	return nil
}

// blankHeaders erases the offset and the length of what a scan may take for a batch in a range of a hole. If that had a lower
// offset than a batch which is written before it, the scan would blame that one, again and again.
func (s *Segment) blankHeaders(f vfs.File, pos, end int64) error {
	const offsetAndLengthBytes = 12
	r := newReadAheadReader(f, pos, end)
	defer r.close()
	for found := pos < end; found; {
		next, ok, err := s.findNextValidBatch(r, pos, end, 0)
		if err == nil {
			_, err = f.WriteAt(make([]byte, min(end-pos, offsetAndLengthBytes)), pos)
		}
		if err != nil {
			return err
		}
		pos, found = next, ok
	}
	return nil
}

// ReadHole returns the first bytes of a hole, at most n. It returns fewer if the file is shorter.
func (s *Segment) ReadHole(h Hole, n int64) ([]byte, error) {
	if h.SizeBytes == 0 {
		return nil, nil
	}
	f, err := s.data().Pin(false)
	if err != nil {
		return nil, err
	}
	defer f.Unpin()
	b := make([]byte, min(n, h.SizeBytes))
	read, err := f.ReadAt(b, h.Position)
	return b[:read], ignoreEOF(err)
}

// CanRead reports whether the system returns the bytes of a hole, whatever they are.
func (s *Segment) CanRead(h Hole) bool {
	f, err := s.data().Pin(false)
	if err != nil {
		return false
	}
	defer f.Unpin()
	_, err = io.Copy(io.Discard, io.NewSectionReader(f, h.Position, h.SizeBytes))
	return err == nil
}

// endOfHoleAt returns the end of the known hole that contains pos. If there is none, it returns pos. An index entry
// may point into a hole, at a header that looks valid.
func (s *Segment) endOfHoleAt(pos int64) int64 {
	for _, h := range s.Holes() {
		if end := h.Position + h.SizeBytes; h.Position <= pos && pos < end {
			return end
		}
	}
	return pos
}

// HasHoleIn reports whether a read of the file range [from, to) would now meet a hole.
func (s *Segment) HasHoleIn(from, to int64) bool {
	return s.endOfHoleAt(from) != from || s.NextHolePosition(from, to) < to
}

// NextHolePosition returns the file position of the first hole after pos. It returns limit if no hole
// begins before limit.
func (s *Segment) NextHolePosition(pos, limit int64) int64 {
	for _, h := range s.Holes() {
		if h.Position > pos {
			return min(h.Position, limit)
		}
	}
	return limit
}

// searchWindowBytes is how much of a damaged file is read at once.
const searchWindowBytes = 64 << 10

// findNextValidBatch returns the position of the first valid batch after the damaged batch at pos.
// The parameter "size" is the file position where the search ends, and "from" is the lowest
// acceptable base offset.
func (s *Segment) findNextValidBatch(r *readAheadReader, pos, size, from int64) (at int64, ok bool, err error) {
	if h, err := r.bytesAt(pos, min(batch.HeaderLen, size-pos)); err == nil && s.mayBeginBatch(h, s.BaseOffset(), size-pos) {
		after := pos + int64(batch.Batch(h).Size()) // Correct if the length field is not damaged.
		if b, why, err := s.readValidBatch(r, after, size); why == nil && err == nil && b.BaseOffset() >= from {
			return after, true, nil
		}
	}
	for pos++; pos+batch.MinStoredLen <= size; pos++ {
		window, err := r.bytesAt(pos, min(searchWindowBytes, size-pos))
		if err != nil {
			return 0, false, ignoreUnexpectedEOF(err)
		}
		for len(window) > batch.MinStoredLen && !s.mayBeginBatch(window, from, size-pos) {
			window, pos = window[1:], pos+1
		}
		b, why, err := s.readValidBatch(r, pos, size)
		if err != nil {
			return 0, false, err
		}
		if why == nil && b.BaseOffset() >= from {
			return pos, true, nil
		}
	}
	return 0, false, nil
}

// mayBeginBatch quickly rules out most bytes that begin no batch or old message with an offset of at least from and
// a size of at most room.
func (s *Segment) mayBeginBatch(h batch.Batch, from, room int64) bool {
	return len(h) >= batch.MinStoredLen && uint8(h.Magic()) <= batch.Magic && h.Size() >= batch.MinStoredLen &&
		int64(h.Size()) <= room && h.BaseOffset() >= from && h.BaseOffset()-s.BaseOffset() <= math.MaxInt32 &&
		(h.Magic() == batch.Magic || batch.OldLengthsAgree(h))
}

// skipDamagedRange returns the position of the next valid batch after damaged bytes. The caller's
// read at pos has failed with the error "why". If no valid batch follows before the file position
// limit, skipDamagedRange returns that error.
func (s *Segment) skipDamagedRange(f *logfiles.Handle, pos, limit, from int64, why error) (next int64, err error) {
	if _, corrupt := errors.AsType[*CorruptBatchError](why); !corrupt {
		return 0, why
	}
	if next := s.endOfHoleAt(pos); next != pos {
		return next, nil
	}
	size := max(s.Size(), limit) // During a scan, the segment does not know its size.
	r := newReadAheadReader(f, pos, size)
	defer r.close()
	switch _, invalid, err := s.readValidBatch(r, pos, size); {
	case err != nil:
		return 0, err
	case invalid == nil:
		return limit, nil // The batch is valid, but ends above the reader's limit.
	}
	s.distrust() // So that no reader gets past these bytes without a check.
	next, ok, err := s.findNextValidBatch(r, pos, limit, from)
	if err == nil && !ok {
		err = why
	}
	return next, err
}
