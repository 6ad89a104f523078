package segment

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// checkedBytes says which bytes of the data file this process has written or checked. Readers send
// batches without looking at them, so the other bytes get one check before they are first sent.
type checkedBytes struct {
	trustedFrom atomic.Int64 // The bytes from this position on need no check.
	suspect     atomic.Bool  // A reader has passed invalid bytes.
	rewrite     atomic.Bool  // See MarkForRewrite.
	newestFits  atomic.Bool  // See IsOlderThan.

	sync.Mutex                // Also held while SkipHole writes.
	ranges      []byteRange   // Checked bytes below trustedFrom; ascending and apart.
	truncations atomic.Uint32 // Counts truncations. A scan that overlaps one has seen false damage.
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
	s.checks.suspect.Store(true)
	s.checks.trustedFrom.Store(s.Size())
}

// IsSuspect reports whether a reader has ever passed invalid bytes that were no known hole.
func (s *Segment) IsSuspect() bool { return s.checks.suspect.Load() }

// shorten lowers the segment's size before the data file is truncated to pos.
func (s *Segment) shorten(pos int64) {
	s.checks.Lock()
	defer s.checks.Unlock()
	if pos == s.Size() {
		return
	}
	s.size.Store(pos)
	s.checks.truncations.Add(1)
	s.checks.trustedFrom.Store(min(pos, s.checks.trustedFrom.Load()))
	s.setHoles(slices.DeleteFunc(slices.Clone(s.Holes()), func(h Hole) bool { return h.Position >= pos }))
}

// Truncations returns a number that changes whenever the data file is truncated.
func (s *Segment) Truncations() uint32 { return s.checks.truncations.Load() }

// Check reads the batches from the given offset up to the file position stop, and reports whether they
// are valid. Known holes do not count. size is the size of the data that the caller knows of. end is the
// offset after the last batch that was read.
func (s *Segment) Check(offset, stop, size int64, within Bounds) (end int64, intact bool, err error) {
	// Begin at an earlier batch, because a damaged offset shows only in comparison with its neighbors.
	start, err := s.lookupPositionByOffset(offset - 1)
	if err != nil {
		return 0, false, err
	}
	f, err := s.data().Pin(false)
	if err != nil {
		return 0, false, err
	}
	defer f.Unpin()
	c := s.newScanner(f, start, size, within)
	defer c.close()
	c.strict, c.r.ahead = true, stop+batch.HeaderLen
	for pos := start; pos < stop; {
		if next := s.endOfHoleAt(pos); next != pos {
			pos = next
			continue
		}
		pos, err = c.scan(pos, s.NextHolePosition(pos, stop), func(batch.Batch, int64) error { return nil })
		if err != nil || c.reason != nil {
			return c.next, false, err
		}
	}
	s.checks.add(byteRange{start, stop})
	return c.next, true, nil
}

// FindHoles reads the first size bytes of the data file, records their holes, and returns those that
// were not known. within.End must be known. FindHoles records nothing if the result of Truncations is no longer
// truncations.
func (s *Segment) FindHoles(size int64, truncations uint32, within Bounds) (found []Hole, err error) {
	holes, err := s.ReadHoles(size, within)
	if err != nil {
		return nil, err
	}
	return s.RecordHoles(holes, truncations), nil
}

// ForEachBatchBetweenHoles calls visit for the batches that a scan would accept. It uses no index, and records no holes.
func (s *Segment) ForEachBatchBetweenHoles(within Bounds, visit func(batch.Batch)) error {
	f, err := s.data().Pin(false)
	if err != nil {
		return err
	}
	defer f.Unpin()
	_, _, err = s.scanForHoles(f, s.Size(), within, func(b batch.Batch, _ int64) error { visit(b); return nil })
	return err
}

// ReadHoles is like FindHoles, but returns all holes that the bytes have now, and records none.
func (s *Segment) ReadHoles(size int64, within Bounds) ([]Hole, error) {
	f, err := s.data().Pin(false)
	if err != nil {
		return nil, err
	}
	defer f.Unpin()
	holes, _, err := s.scanForHoles(f, size, within, func(batch.Batch, int64) error { return nil })
	return holes, err
}

// scanForHoles visits the valid batches in the first size bytes of f. It returns the holes, and the offset after the
// last batch.
func (s *Segment) scanForHoles(f vfs.File, size int64, within Bounds, visit func(batch.Batch, int64) error) (holes []Hole, end int64, err error) {
	c := s.newScanner(f, 0, size, within)
	defer c.close()
	c.onHole = func(Hole) error { return nil }
	valid, err := c.scan(0, size, visit)
	if err == nil && valid < size {
		c.holes = append(c.holes, Hole{Position: valid, SizeBytes: size - valid, From: c.next, To: within.End, Reason: describe(c.reason)})
	}
	return c.holes, c.next, err
}

// IsWithin reports whether the bytes of h are among those of other.
func (h Hole) IsWithin(other Hole) bool {
	return other.Position <= h.Position && h.Position+h.SizeBytes <= other.Position+other.SizeBytes
}

// RecordHoles records the holes that a scan has found, and returns those that were not known. It records nothing if
// the result of Truncations is no longer truncations.
func (s *Segment) RecordHoles(scanned []Hole, truncations uint32) (found []Hole) {
	s.checks.Lock()
	defer s.checks.Unlock()
	if s.Truncations() != truncations {
		return nil
	}
	holes := slices.Clone(s.Holes())
	for _, h := range scanned {
		if !slices.ContainsFunc(holes, h.IsWithin) {
			holes = append(slices.DeleteFunc(holes, func(known Hole) bool { return known.IsWithin(h) }), h)
			found = append(found, h)
		}
	}
	slices.SortFunc(holes, func(a, b Hole) int { return cmp.Compare(a.Position, b.Position) })
	s.setHoles(holes)
	return found
}
