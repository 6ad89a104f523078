package segment

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// RecoveryResult is the result of Recover: the end offset and any invalid data at the end of the file.
type RecoveryResult struct {
	TailBytes int64 // Number of bytes after the last valid batch.
	Reason    error // Why the trailing bytes are invalid; nil if there are none.
	End       int64 // Offset after the last valid batch.
	Epoch     int32 // Highest leader epoch of the valid batches.
	// Damaged says that no crash can have left the trailing bytes: they begin below Bounds.Synced, or are a batch with a flipped bit.
	Damaged bool
	// IntactBytes counts the trailing bytes from the first valid batch among them on. Only a scan with Bounds.PowerCut leaves any.
	IntactBytes int64
	// Doubtful is the offset that the last batch should have, if its own may have a flipped bit, or -1.
	Doubtful int64
}

// Bounds says what a scan knows about a segment from other sources. The checksum of a batch does not cover
// its offset and leader epoch, and the last batch has no successor to compare them with.
type Bounds struct {
	End int64 // All offsets are lower. math.MaxInt64 if unknown.
	// MaxEpoch is the highest possible leader epoch of the last batch, or math.MaxInt32. It is not used for
	// other batches, so that a wrong bound cannot condemn more than one.
	MaxEpoch int32
	Reached  int64 // If End is unknown: the log is known to have reached this offset, or was about to.
	// PowerCut says that unsynced bytes may be missing or old. A scan then passes only flipped bits, and damage that
	// begins below the offset Synced.
	PowerCut bool
	Synced   int64
}

// NoBounds says nothing about a segment.
var NoBounds = Bounds{End: math.MaxInt64, MaxEpoch: math.MaxInt32}

// Recover scans the data file and rebuilds the indexes of offsets and times. It passes each valid batch (of an old message, only a
// header) to visit. If onHole is nil, the scan stops at the first damage. Otherwise it records
// each hole that has a valid batch after it, passes it to onHole, and goes on. Recover does not change
// the data file. Use TruncateInvalidTail to remove invalid bytes at its end.
//
// A batch is valid if it is complete and has a correct checksum. Also, offsets
// and leader epochs must not decrease from one batch to the next. Unlike Kafka, Recover checks the
// epochs, because a power failure can make truncated batches reappear after newer batches.
func (s *Segment) Recover(within Bounds, visit func(batch.Batch) error, onHole func(Hole) error) (found RecoveryResult, err error) {
	if err := s.resetIndexes(); err != nil {
		return found, err
	}
	f, err := s.data().Pin(true)
	if err != nil {
		return found, err
	}
	defer f.Unpin()
	info, err := f.Stat()
	if err != nil {
		return found, err
	}
	size := info.Size()
	c := s.newScanner(f, 0, size, within)
	defer c.close()
	c.onHole = onHole
	valid, err := c.scan(0, size, func(b batch.Batch, pos int64) error {
		s.maybeAddIndexEntries(b, pos)
		return visit(b)
	})
	if err != nil {
		return found, err
	}
	s.size.Store(size)
	s.checks.trustedFrom.Store(0)
	s.setHoles(c.holes)
	return RecoveryResult{size - valid, c.reason, c.next, c.epoch, c.isDamage(valid, size-valid), c.intactBytes, c.doubtful}, s.FinalizeIndexes()
}

// TruncateInvalidTail durably removes the invalid bytes at the end of the file.
func (s *Segment) TruncateInvalidTail(bytes int64) error { return s.truncateData(s.Size() - bytes) }

// resetIndexes deletes the offset index and the time index.
func (s *Segment) resetIndexes() error {
	// Delete the index files instead of truncating them, because a damaged index file may have an
	// invalid size.
	for _, x := range []*indexFile{&s.offsets, &s.times} {
		if err := x.file.Delete(); err != nil {
			return err
		}
		x.mu.Lock()
		x.stored, x.tail, x.exists = 0, nil, false
		x.mu.Unlock()
	}
	s.size.Store(0)
	s.setHoles(nil)
	s.sinceEntry = 0
	s.knowsFirstTime = false
	s.lastTime, s.knowsLastTime = NoTimestamp, true
	s.setMaxTimestamp(NoTimestamp, s.BaseOffset())
	return nil
}

// scanner reads batches in file order and checks them.
type scanner struct {
	s      *Segment
	r      *readAheadReader
	size   int64
	within Bounds
	onHole func(Hole) error // If it is nil, the scan stops at the first damage.
	// strict also compares each batch with the next one and with the bounds. It must be off after a power
	// cut, because an old batch may have reappeared after a valid one.
	strict bool

	afterHole bool  // The next batch follows a hole, so its offset is unknown.
	next      int64 // Lowest possible offset of the next batch.
	epoch     int32 // Highest leader epoch so far.
	holes     []Hole
	doubtful  int64 // See RecoveryResult.Doubtful.
	reason    error // Why the scan ended early.
	blamed    int64 // The position of a batch that contradicts the one before it, or 0.
	ahead     lookAhead
	indexed   int64 // The position of the first batch, if the index has led there, or -1. Nothing is known of the batch before it.

	intactBytes int64 // See RecoveryResult.IntactBytes.
}

// newScanner returns a scanner for the file positions [start, size). The caller closes it.
func (s *Segment) newScanner(f vfs.File, start, size int64, within Bounds) *scanner {
	return &scanner{
		s: s, r: newReadAheadReader(f, start, size), size: size, within: within,
		doubtful: -1, indexed: cmp.Or(start, -1), next: s.BaseOffset(), epoch: batch.NoLeaderEpoch,
	}
}

func (c *scanner) close() {
	c.r.close()
	if c.ahead.r != nil {
		c.ahead.r.close()
	}
}

// scan visits the valid batches that begin in the file range [pos, stop). It returns the position after
// the last one.
func (c *scanner) scan(pos, stop int64, visit func(b batch.Batch, pos int64) error) (valid int64, err error) {
	c.strict = c.strict || c.onHole != nil && !c.within.PowerCut
	for valid = pos; pos < stop; {
		b, why, err := c.readBatch(pos)
		if err != nil {
			return 0, err
		}
		if why == nil {
			c.next, c.epoch, c.afterHole = b.NextOffset(), max(c.epoch, b.LeaderEpoch()), false
			if err := visit(b, pos); err != nil {
				return 0, err
			}
			pos += int64(b.Size())
			valid = pos
			continue
		}
		c.reason, c.afterHole = why, true
		if c.onHole == nil {
			return valid, nil
		}
		next, to, ok, err := c.findEndOfHole(pos)
		if err != nil || !ok {
			return valid, err
		}
		if c.within.PowerCut && !c.isDamage(pos, next-pos) {
			c.intactBytes = c.size - next
			return valid, nil
		}
		h := Hole{Position: pos, SizeBytes: next - pos, From: c.next, To: to, Reason: describe(why)}
		if err := c.onHole(h); err != nil {
			return 0, err
		}
		c.holes, c.reason, pos = append(c.holes, h), nil, next
	}
	return valid, nil
}

// isDamage reports whether no power cut can have left the size invalid bytes at pos.
func (c *scanner) isDamage(pos, size int64) bool {
	return size > 0 && c.next < c.within.Synced || c.hasFlippedBit(pos, size)
}

// findEndOfHole returns the position and the offset of the first valid batch after pos.
func (c *scanner) findEndOfHole(pos int64) (next, offset int64, ok bool, err error) {
	damaged := c.placeOfDamaged(pos)
	for {
		if pos, ok, err = c.s.findNextValidBatch(c.r, pos, c.size, c.next); err != nil || !ok {
			return 0, 0, false, err
		}
		switch b, why, err := c.readBatch(pos); {
		case err != nil:
			return 0, 0, false, err
		case why == nil && (pos != damaged.end() || b.BaseOffset() >= damaged.Next): // Otherwise its own offset is damaged, too.
			return pos, b.BaseOffset(), true, nil
		}
	}
}

// placeOfDamaged returns what the header of the invalid batch at pos claims, if it has the expected offset, and its number of records
// agrees with its last offset. Otherwise the result is empty.
func (c *scanner) placeOfDamaged(pos int64) BatchPosition {
	h, err := c.s.headerAt(c.r, pos, c.size)
	if err != nil || h.BaseOffset() != c.next || h.RecordCount() != h.LastOffsetDelta()+1 {
		return BatchPosition{}
	}
	return BatchPosition{h.BaseOffset(), h.NextOffset(), pos, int64(h.Size())}
}

// describe returns why a batch is invalid, without the file and the position.
func describe(why error) string {
	if corrupt, ok := errors.AsType[*CorruptBatchError](why); ok {
		return corrupt.Reason
	}
	return why.Error()
}

// readBatch reads the batch at pos and checks its checksum, offset and leader epoch. If the batch
// is invalid, the second result gives the reason.
func (c *scanner) readBatch(pos int64) (b batch.Batch, why, err error) {
	if pos > 0 && pos == c.blamed {
		return nil, &CorruptBatchError{c.s.DataFilePath(), pos, "its offset does not fit the batch before it"}, nil
	}
	if c.afterHole && c.hasZeroedOffset(pos) {
		return nil, &CorruptBatchError{c.s.DataFilePath(), pos, "its offset is 0, and does not fit the next batch"}, nil
	}
	if c.strict {
		if why := c.checkOffsetAndEpochAgainstNext(pos); why != nil {
			return nil, why, nil
		}
	}
	if (c.strict || c.onHole != nil && c.next < c.within.Synced) && c.isStray(pos) {
		return nil, &CorruptBatchError{c.s.DataFilePath(), pos, "it belongs to a later place in the log"}, nil
	}
	b, why, err = c.s.readValidBatch(c.r, pos, c.size)
	if why == nil && err == nil {
		why = c.checkOffsetAndEpochOrder(b, pos)
	}
	if why == nil && err == nil && (hasNegativeEpoch(b) || c.strict && c.isOutOfBounds(b, pos) || c.onHole != nil && c.hasFlippedOffset(b, pos) ||
		c.onHole != nil && c.within.PowerCut && c.hasFlippedEpoch(b, pos)) {
		why = &CorruptBatchError{c.s.DataFilePath(), pos, fmt.Sprintf("offset %d and leader epoch %d do not fit the log", b.BaseOffset(), b.LeaderEpoch())}
	}
	return b, why, err
}

// hasZeroedOffset is for a batch behind a hole. Zeros may reach into its offset, which then fits at the start of a log.
func (c *scanner) hasZeroedOffset(pos int64) bool {
	h, err := c.s.headerAt(c.r, pos, c.size)
	if err != nil || h.BaseOffset() != 0 {
		return false
	}
	end := h.NextOffset()
	if next, err := c.s.headerAt(c.r, pos+int64(h.Size()), c.size); err == nil {
		return next.BaseOffset() != end
	}
	return c.within.End != end
}

// isOutOfBounds reports whether the offset or the leader epoch of a batch cannot be true.
func (c *scanner) isOutOfBounds(b batch.Batch, pos int64) bool {
	last := pos+int64(b.Size()) == c.size
	return last && b.LeaderEpoch() > c.within.MaxEpoch || b.NextOffset() > c.within.End
}

// checkOffsetAndEpochOrder returns an error if the batch's offset or leader epoch goes backwards compared
// with the earlier batches.
func (c *scanner) checkOffsetAndEpochOrder(h batch.Batch, pos int64) error {
	switch {
	case h.BaseOffset() < c.next:
		return &CorruptBatchError{c.s.DataFilePath(), pos, fmt.Sprintf("offset %d follows %d", h.BaseOffset(), c.next-1)}
	case h.LeaderEpoch() < c.epoch && h.LeaderEpoch() >= 0:
		return &CorruptBatchError{c.s.DataFilePath(), pos, fmt.Sprintf("leader epoch %d follows %d", h.LeaderEpoch(), c.epoch)}
	}
	return nil
}

// checkOffsetAndEpochAgainstNext returns an error if the batch at pos has a damaged offset or leader epoch.
// The checksum does not cover these fields, so the function compares the batch with its neighbors.
// The batch counts as damaged if the next batch is in order with the earlier batches, but out of
// order with the batch at pos.
func (c *scanner) checkOffsetAndEpochAgainstNext(pos int64) error {
	h, err := c.s.headerAt(c.r, pos, c.size)
	if err != nil {
		return nil // readValidBatch will report the invalid header.
	}
	b := slices.Clone(h)
	if b.BaseOffset() == c.next && b.LeaderEpoch() == c.epoch {
		return nil
	}
	after := pos + int64(b.Size())
	a, err := c.s.headerAt(c.r, after, c.size)
	if (err != nil || c.checkOffsetAndEpochOrder(a, after) != nil) && after < c.size {
		// The next batch is damaged. A wrong offset or epoch here would make all that follow it look damaged, too.
		next, found, _ := c.s.findNextValidBatch(c.r, after, c.size, c.next) // The scan meets an error again.
		if !found && b.LeaderEpoch() > c.within.MaxEpoch {
			return &CorruptBatchError{c.s.DataFilePath(), pos, fmt.Sprintf("leader epoch %d does not fit the log", b.LeaderEpoch())}
		} else if !found {
			return nil
		}
		after = next
		a, err = c.s.headerAt(c.r, after, c.size)
	}
	if err != nil || c.checkOffsetAndEpochOrder(a, after) != nil {
		return nil
	}
	// A compacted log has gaps, so the next batch may be the one with the wrong offset. It is if this one cannot lie before it.
	spare := a.BaseOffset() - c.next - int64(b.LastOffsetDelta()) - 1
	overlaps := a.BaseOffset() < b.NextOffset() && (spare > 0 || spare == 0 && !c.afterHole) // A hole has had an offset, too.
	if !overlaps && (a.LeaderEpoch() >= b.LeaderEpoch() || a.LeaderEpoch() < 0) {
		return nil
	}
	a = slices.Clone(a)
	third, err := c.s.headerAt(c.r, after+int64(a.Size()), c.size)
	if !overlaps && err == nil && third.LeaderEpoch() == b.LeaderEpoch() && b.LeaderEpoch() <= c.within.MaxEpoch {
		return nil // Two batches contradict the next one, and the next segment does not take its side.
	}
	if overlaps && spare > 0 && c.mayFollow(a, after, b.NextOffset()) { // Only another replica can tell which is right.
		c.blamed = after
	}
	return &CorruptBatchError{c.s.DataFilePath(), pos, fmt.Sprintf("offset %d and leader epoch %d do not fit the next batch", b.BaseOffset(), b.LeaderEpoch())}
}

// mayFollow reports whether one flipped bit may have moved the batch at pos down from an offset of at least lowest.
func (c *scanner) mayFollow(h batch.Batch, pos, lowest int64) bool {
	end := c.within.End
	if next, err := c.s.headerAt(c.r, pos+int64(h.Size()), c.size); err == nil {
		end = next.BaseOffset()
	} else if end == NoBounds.End {
		end = c.within.Reached
	}
	for bit := range 62 {
		if offset := h.BaseOffset() | 1<<bit; offset >= lowest && offset+int64(h.LastOffsetDelta()) < end {
			return true
		}
	}
	return false
}

func ignoreUnexpectedEOF(err error) error {
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return nil
	}
	return err
}
