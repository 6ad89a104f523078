package segment

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// checkedBytes says which bytes of the data file this process has written or checked. The other bytes
// are compared with the sums before they are first sent, because the file may have been replaced by one with valid batches.
type checkedBytes struct {
	trustedFrom  atomic.Int64 // The bytes from this position on need no check.
	lacksEntries atomic.Bool  // The indexes were built while the segment had corrupt ranges.
	rewrite      atomic.Bool  // See MarkForRewrite.
	newestFits   atomic.Bool  // See IsOlderThan.

	sync.Mutex                // Also orders the changes of the corrupt ranges.
	ranges      []byteRange   // Checked bytes below trustedFrom; ascending and apart.
	truncations atomic.Uint32 // Counts truncations.
}

type byteRange struct{ from, to int64 }

// maxCheckedRanges bounds the memory for readers that jump around. Forgotten bytes are checked again.
const maxCheckedRanges = 16

// NeedsCheck reports whether some bytes in the file range [from, to) were neither written nor checked by
// this process.
func (s *Segment) NeedsCheck(from, to int64) bool {
	c := &s.checks
	if to = min(to, c.trustedFrom.Load()); from >= to {
		return false
	}
	c.Lock()
	defer c.Unlock()
	return !slices.ContainsFunc(c.ranges, func(r byteRange) bool { return r.from <= from && to <= r.to })
}

func (c *checkedBytes) add(r byteRange) {
	c.Lock()
	defer c.Unlock()
	c.ranges = slices.DeleteFunc(c.ranges, func(o byteRange) bool {
		touches := o.from <= r.to && r.from <= o.to
		if touches {
			r = byteRange{min(r.from, o.from), max(r.to, o.to)}
		}
		return touches
	})
	c.ranges = append(c.ranges[:min(len(c.ranges), maxCheckedRanges-1)], r)
	slices.SortFunc(c.ranges, func(a, b byteRange) int { return cmp.Compare(a.from, b.from) })
}

// distrust makes all present bytes need a check.
func (s *Segment) distrust() {
	s.checks.Lock()
	defer s.checks.Unlock()
	s.checks.ranges = nil
	s.checks.trustedFrom.Store(s.Size())
}

// Truncations returns a number that changes whenever the data file is truncated.
func (s *Segment) Truncations() uint32 { return s.checks.truncations.Load() }

// Version returns a number that changes whenever stored batches do. A scan that overlaps such a change has seen false corruption.
func (s *Segment) Version() uint32 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.version
}

// Verify checks the chunks from the one with an offset to the one that has the byte before the position stop. It records and returns the
// corrupt ranges that were not known. size is the size of the data to which the rules apply; they matter only for batches without sums.
func (s *Segment) Verify(offset, stop, size int64, rules Rules) (found []CorruptRange, err error) {
	version, end := s.Version(), s.summed()
	if s.NeedsAdoption() && stop >= end.Position {
		if isValid, err := s.surveyFrom(offset, end, stop, size, rules); err != nil {
			return nil, err
		} else if !isValid {
			if found, err = s.Adopt(size, size, rules); err != nil || len(found) > 0 {
				return found, err
			}
		}
	}
	if offset >= end.Offset && stop >= end.Position && offset > s.BaseOffset() && s.NeedsAdoption() || end == s.origin() {
		return nil, nil
	}
	marks := s.marksAround(offset, stop, end)
	ranges, missed, err := s.compare(marks, s.CorruptRanges())
	if len(ranges) > 0 { // Only the whole segment shows whether the batches are wrong, or the marks.
		marks = s.marksAround(s.BaseOffset(), end.Position, end)
		ranges, missed, err = s.compare(marks, s.CorruptRanges())
	}
	if err != nil || s.Version() != version {
		return nil, err
	}
	if missed {
		s.MarkForRewrite()
	}
	found = s.RecordCorruptRanges(ranges, version)
	s.checks.add(byteRange{marks[0].Position, marks[len(marks)-1].Position})
	return found, nil
}

// compare returns the corrupt ranges between the first and the last of some marks, apart from the known ones; see scanner.compare.
func (s *Segment) compare(marks []Mark, known []CorruptRange) (ranges []CorruptRange, missed bool, err error) {
	f, err := s.data().Pin(false)
	if err != nil {
		return nil, false, err
	}
	defer f.Unpin()
	c := s.newScanner(f, marks[0], marks[len(marks)-1].Position)
	defer c.close()
	c.known = known
	missed, err = c.compare(marks[1:])
	return c.corruptRanges, missed, err
}

// surveyFrom reports whether the batches without sums are valid, from the one with an offset up to the position stop. They begin at the
// mark "summed". It reads only these batches, so that the first readers of a large segment need not wait for its adoption.
func (s *Segment) surveyFrom(offset int64, summed Mark, stop, size int64, rules Rules) (isValid bool, _ error) {
	start, err := s.lookupPositionByOffset(offset - 1) // A wrong offset shows only beside its neighbors.
	if err != nil {
		return false, err
	}
	f, err := s.data().Pin(false)
	if err != nil {
		return false, err
	}
	defer f.Unpin()
	c := s.newScanner(f, summed, size)
	defer c.close()
	c.at.Position, c.r.ahead = max(start, summed.Position), stop+batch.HeaderLen
	start = c.at.Position
	invalid, err := c.survey(stop, size, rules)
	if isValid = invalid == nil && err == nil && len(c.corruptRanges) == 0; isValid {
		s.checks.add(byteRange{start, stop})
	}
	return isValid, err
}

// HasValidEnd reports whether the last batches of a segment without sums are valid, from the last entry of its offset index on.
func (s *Segment) HasValidEnd(rules Rules) (bool, error) {
	return s.surveyFrom(math.MaxInt64, s.origin(), s.Size(), s.Size(), rules)
}

// Reread returns what is left of a corrupt range if its bytes are read again. It records nothing.
func (s *Segment) Reread(h CorruptRange) ([]CorruptRange, error) {
	marks := []Mark{h.start()}
	for _, chunk := range s.Chunks(h) {
		marks = append(marks, chunk.end())
	}
	ranges, _, err := s.compare(marks, nil)
	return ranges, err
}

// ReadCorruptRanges returns the corrupt ranges in the first size bytes of a file without sums, whose offsets are below end. It records nothing.
func (s *Segment) ReadCorruptRanges(size, end int64) ([]CorruptRange, error) {
	f, err := s.data().Pin(false)
	if err != nil {
		return nil, err
	}
	defer f.Unpin()
	c := s.newScanner(f, s.origin(), size)
	defer c.close()
	_, err = c.survey(size, size, RulesUpTo(end))
	return c.corruptRanges, err
}

// RecordCorruptRanges records the corrupt ranges that a scan has found, and returns those that were
// not known. It records nothing if the result of Version is no longer version.
func (s *Segment) RecordCorruptRanges(scanned []CorruptRange, version uint32) (found []CorruptRange) {
	s.checks.Lock()
	defer s.checks.Unlock()
	if s.Version() != version {
		return nil
	}
	ranges := slices.Clone(s.CorruptRanges())
	for _, h := range scanned {
		if !slices.ContainsFunc(ranges, h.IsWithin) {
			ranges = append(slices.DeleteFunc(ranges, func(known CorruptRange) bool { return known.IsWithin(h) }), h)
			found = append(found, h)
		}
	}
	slices.SortFunc(ranges, func(a, b CorruptRange) int {
		return cmp.Or(cmp.Compare(a.Position, b.Position), cmp.Compare(a.From, b.From))
	})
	s.setCorruptRanges(ranges)
	return found
}

// Matches reports whether the data file has exactly the batches that lead to a mark.
func (s *Segment) Matches(end Mark) (bool, error) {
	ranges, _, err := s.compare([]Mark{s.origin(), end}, nil)
	return s.Size() == end.Position && len(ranges) == 0 && err == nil, err
}

// IsValid reports whether a data file without sums has only valid batches. end is the offset after the last valid one.
func (s *Segment) IsValid() (end int64, isValid bool, _ error) {
	f, err := s.data().Pin(false)
	if err != nil {
		return 0, false, err
	}
	defer f.Unpin()
	c := s.newScanner(f, s.origin(), s.Size())
	defer c.close()
	invalid, err := c.survey(s.Size(), s.Size(), RulesUpTo(math.MaxInt64))
	return c.at.Offset, invalid == nil && len(c.corruptRanges) == 0, err
}

// HasBatchesIn reports whether a batch with a valid checksum is among the bytes of a corrupt range.
func (s *Segment) HasBatchesIn(h CorruptRange) (bool, error) {
	f, err := s.data().Pin(false)
	if err != nil {
		return false, err
	}
	defer f.Unpin()
	end := h.Position + h.SizeBytes
	r := newReadAheadReader(f, h.Position, end)
	defer r.close()
	if _, why, err := s.readValidBatch(r, h.Position, end); why == nil {
		return err == nil, err
	}
	_, ok, err := s.findNextValidBatch(r, h.Position, end, s.BaseOffset())
	return ok, err
}

// IsBeyondReachOf reports whether the segment has an offset that is more than 2^31-1 above the offset "from". Such a distance does not
// fit into an index entry, so it explains a gap before the segment. It uses no index, and stops at the first invalid batch.
func (s *Segment) IsBeyondReachOf(from int64) (isBeyond bool, err error) {
	err = s.ForEachValidBatch(0, s.Size(), false, func(b batch.Batch, _ int64) (bool, error) {
		isBeyond = b.LastOffset()-from > math.MaxInt32
		return !isBeyond, nil
	})
	if _, corrupt := errors.AsType[*CorruptBatchError](err); corrupt {
		err = nil
	}
	return isBeyond, err
}
