package segment

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// scanner reads the batches of a segment in the order of the file. compare checks those that have sums, and survey those that have none.
type scanner struct {
	s     *Segment
	r     *readAheadReader
	visit func(b batch.Batch, pos int64) error // Gets each batch that has a valid checksum. It may be nil.
	known []CorruptRange                       // These are not read again.

	at            Mark   // All before this mark is checked.
	epoch         int32  // The highest leader epoch so far.
	marks         []Mark // The ends of the chunks that the scan has passed.
	chunkStart    int64
	corruptRanges []CorruptRange

	header [batch.HeaderLen]byte
}

// newScanner returns a scanner for the bytes from a mark up to the position size. The caller closes it.
func (s *Segment) newScanner(f vfs.File, from Mark, size int64) *scanner {
	return &scanner{s: s, r: newReadAheadReader(f, from.Position, size), at: from, chunkStart: from.Position, epoch: batch.NoLeaderEpoch}
}

func (c *scanner) close() { c.r.close() }

// readBatch returns the batch at a mark, and the mark behind it. why says that no valid batch ends there by the position limit.
func (c *scanner) readBatch(m Mark, limit int64) (b batch.Batch, next Mark, why, err error) {
	if b, why, err = c.s.readValidBatch(c.r, m.Position, limit); why != nil || err != nil {
		return nil, m, why, err
	}
	stored, err := c.r.bytesAt(m.Position, summedBytes)
	if err != nil {
		return nil, m, nil, err
	}
	return b, m.after(stored, b.Size(), b.NextOffset()), nil, nil
}

// endChunk makes the present place a mark, unless it is one.
func (c *scanner) endChunk() {
	if n := len(c.marks); c.at != c.s.origin() && (n == 0 || c.marks[n-1] != c.at) {
		c.marks = append(c.marks, c.at)
	}
	c.chunkStart = c.at.Position
}

// pass moves over a valid batch.
func (c *scanner) pass(b batch.Batch, next Mark) error {
	if c.at.Position-c.chunkStart >= ChunkBytes {
		c.endChunk()
	}
	position := c.at.Position
	c.at, c.epoch = next, max(c.epoch, b.LeaderEpoch())
	if c.visit == nil {
		return nil
	}
	return c.visit(b, position)
}

// skip moves over a chunk that is not whole. A nil reason says that it is known.
func (c *scanner) skip(to Mark, reason error) {
	from := c.at
	c.endChunk()
	c.at = to
	c.endChunk()
	if n := len(c.corruptRanges); reason != nil && n > 0 && c.corruptRanges[n-1].end() == from {
		c.corruptRanges[n-1] = newCorruptRange(c.corruptRanges[n-1].start(), to, c.corruptRanges[n-1].Reason)
	} else if reason != nil {
		c.corruptRanges = append(c.corruptRanges, newCorruptRange(from, to, describe(reason)))
	}
}

var errWrongSum = errors.New("the batches do not match their recorded checksum")

// compare checks the chunks that end at the given marks.
//
// A mark may be out of date, and is then no evidence against a batch. So up to the first corrupt range,
// batches that miss one mark are whole if they lead to a later one. missed says that this has happened.
func (c *scanner) compare(marks []Mark) (missed bool, _ error) {
	for len(marks) > 0 {
		if c.isKnown(marks[0]) {
			c.skip(marks[0], nil)
			marks = marks[1:]
			continue
		}
		candidates, before := marks, *c
		if len(c.corruptRanges) > 0 {
			candidates = marks[:1]
		}
		i, why, err := c.reach(candidates)
		if err != nil {
			return false, err
		}
		if why != nil {
			c.at, c.epoch, c.marks, c.chunkStart = before.at, before.epoch, before.marks, before.chunkStart
			if err := c.narrow(marks[0], why); err != nil {
				return false, err
			}
		}
		marks, missed = marks[i+1:], missed || i > 0
	}
	return missed, nil
}

// isKnown reports whether the bytes from the present place to a mark are in a known corrupt range.
func (c *scanner) isKnown(to Mark) bool {
	return slices.ContainsFunc(c.known, newCorruptRange(c.at, to, "").IsWithin)
}

// reach moves over valid batches until it is at one of the marks, and returns its index. Otherwise it returns 0 and the reason.
func (c *scanner) reach(marks []Mark) (_ int, why, _ error) {
	limit := marks[len(marks)-1].Position
	for i := 0; ; {
		for ; marks[i].Position <= c.at.Position; i++ {
			if marks[i].matches(c.at) {
				return i, nil, nil
			} else if i+1 == len(marks) {
				return 0, errWrongSum, nil
			}
		}
		if i > 0 && c.isKnown(marks[i]) {
			return 0, errWrongSum, nil
		}
		b, next, why, err := c.readBatch(c.at, limit)
		if why != nil && i > 0 {
			why = errWrongSum
		}
		if why != nil || err != nil {
			return 0, why, err
		}
		if err := c.pass(b, next); err != nil {
			return 0, nil, err
		}
	}
}

// Rules say what is known about batches that have no sums. Their own checksums do not cover their offsets and leader epochs.
type Rules struct {
	// End is above all offsets of the segment, or math.MaxInt64 if the segment ends the log at an unknown offset.
	End int64
	// IsLoss reports whether batches are missing if the segment ends at an offset below End. Nil means that they never are.
	IsLoss func(end int64) (bool, error)
	// TornFrom is the offset from which on invalid bytes may come from a power failure. They end the log, and are no corrupt range.
	TornFrom int64
	// HasEpoch reports whether a leader epoch is recorded for an offset. It may be nil.
	HasEpoch func(offset int64, epoch int32) bool
	// EpochsFrom is the first offset for which HasEpoch knows the epoch, because the earlier records are deleted.
	EpochsFrom int64
	// IsAnnounced says that each leader epoch was recorded before its first batch was written, and that no batch with a gap
	// before it ends above GapEnd.
	IsAnnounced bool
	GapEnd      int64
	// RefutesGap judges a batch that follows a gap, and that no other batch follows. The gap begins at the offset "from". It may be nil.
	RefutesGap func(from int64, last batch.Batch) bool
	// IgnoresNext keeps a batch from being compared with the next one.
	IgnoresNext bool
}

// RulesUpTo returns the rules for synced batches of which only a bound is known.
func RulesUpTo(end int64) Rules { return Rules{End: end, TornFrom: math.MaxInt64} }

// survey checks the batches that begin before the position stop by the rules, and makes their sums. The data ends at size.
// invalid says why the log ends at c.at; that happens only above Rules.TornFrom, or if Rules.End is unknown.
func (c *scanner) survey(stop, size int64, rules Rules) (invalid, _ error) {
	for c.at.Position < stop {
		b, next, why, err := c.readBatch(c.at, size)
		resume := c.at.Position
		if why == nil && err == nil {
			b = append(c.header[:0], b[:batch.HeaderLen]...) // The look ahead overwrites it.
			if resume, why = c.checkOrder(b, next, size, rules); why == nil {
				err = c.passAgain(b, next)
			}
		}
		if err != nil {
			return nil, err
		}
		if why == nil {
			continue
		}
		if c.at.Offset >= rules.TornFrom {
			return why, nil
		}
		to, err := c.findEndOfCorruptRange(resume, size, rules)
		if err != nil || to.Offset == math.MaxInt64 {
			return why, err
		}
		c.skip(to, why)
	}
	if c.at.Position < size || c.at.Offset >= rules.End || rules.IsLoss == nil {
		return nil, nil
	}
	if isLoss, err := rules.IsLoss(c.at.Offset); err != nil || !isLoss {
		return nil, err
	}
	why := fmt.Errorf("the segment ends at offset %d, and the next one begins at %d", c.at.Offset, rules.End)
	if c.at.Offset >= rules.TornFrom {
		return why, nil
	}
	c.skip(c.at.SkipTo(size, rules.End), why)
	return nil, nil
}

// passAgain is pass for a caller that has only the header left.
func (c *scanner) passAgain(b batch.Batch, next Mark) (err error) {
	if c.visit != nil {
		var why error
		if b, _, why, err = c.readBatch(c.at, next.Position); why != nil || err != nil {
			return errors.Join(why, err)
		}
	}
	return c.pass(b, next)
}

// checkOrder returns an error if the offset or the leader epoch of the batch at c.at cannot be believed. A batch that continues the
// log is right. One that follows a gap or begins an epoch needs the record of that, if there are records, and the next batch must agree.
// blamed is the position of the last batch that may be wrong.
func (c *scanner) checkOrder(b batch.Batch, next Mark, size int64, rules Rules) (blamed int64, why error) {
	epoch := b.LeaderEpoch()
	misfit := func() error {
		return fmt.Errorf("offset %d with leader epoch %d does not fit the log", b.BaseOffset(), epoch)
	}
	if b.BaseOffset() < c.at.Offset || next.Offset > rules.End || epoch < batch.NoLeaderEpoch || 0 <= epoch && epoch < c.epoch {
		return c.at.Position, misfit()
	}
	hasGap := b.BaseOffset() > c.at.Offset
	hasNewEpoch := epoch != c.epoch && epoch >= 0 && next.Offset > rules.EpochsFrom && (rules.HasEpoch == nil || !rules.HasEpoch(b.LastOffset(), epoch))
	if !hasGap && !hasNewEpoch || rules.IgnoresNext {
		return 0, nil
	}
	if rules.IsAnnounced && hasGap && next.Offset > rules.GapEnd {
		return c.at.Position, misfit()
	}
	switch after, err := c.s.headerAt(c.r, next.Position, size); {
	case rules.IsAnnounced && hasNewEpoch && (err != nil || c.at.Offset >= rules.TornFrom): // The journal may be out of date.
		return c.at.Position, misfit()
	case err != nil && hasGap && rules.RefutesGap != nil && rules.RefutesGap(c.at.Offset, b):
		return c.at.Position, misfit()
	case err != nil:
	case after.BaseOffset() < c.at.Offset || 0 <= after.LeaderEpoch() && after.LeaderEpoch() < c.epoch: // That one is wrong in any case.
	case after.BaseOffset() < next.Offset || hasNewEpoch && 0 <= after.LeaderEpoch() && after.LeaderEpoch() < epoch:
		return next.Position, misfit()
	}
	return 0, nil
}

// findEndOfCorruptRange returns the mark before the first believable batch after the position pos, or that at the end of the segment.
func (c *scanner) findEndOfCorruptRange(pos, size int64, rules Rules) (Mark, error) {
	for {
		var ok bool
		var err error
		if pos, ok, err = c.s.findNextValidBatch(c.r, pos, size, c.at.Offset); err != nil || !ok {
			return c.at.SkipTo(size, rules.End), err
		}
		b, next, why, err := c.readBatch(Mark{Position: pos}, size)
		if err != nil {
			return Mark{}, err
		} else if why != nil {
			continue
		}
		b = append(c.header[:0], b[:batch.HeaderLen]...)
		rules.GapEnd, rules.RefutesGap = math.MaxInt64, nil // The corrupt range explains the gap.
		if _, why := c.checkOrder(b, next, size, rules); why == nil {
			return c.at.SkipTo(pos, b.BaseOffset()), nil
		}
	}
}

// describe returns why a batch is invalid, without the file and the position.
func describe(why error) string {
	if corrupt, ok := errors.AsType[*CorruptBatchError](why); ok {
		return corrupt.Reason
	}
	return why.Error()
}
