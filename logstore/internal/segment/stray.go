package segment

// A disk can write a block to the wrong place. If that lies before the right one, the segment has stray batches: they are valid,
// and their offsets ascend, so they look like the records after a gap. Only the step back behind them shows the damage.
// A scan that had accepted them would blame the intact batches that follow, so it looks ahead at each gap.

// maxStrayBytes is how far a scan looks ahead. Linux rarely sends more to a disk in one request.
const maxStrayBytes = 1 << 20

// lookAhead is the walk of a scanner over the batches that it has not reached yet. It passes each of them once.
type lookAhead struct {
	r    *readAheadReader // Nil until the first gap.
	pos  int64            // The offsets ascend up to this position.
	next int64            // The offset after the batches before pos.
	jump int64            // The offset behind the last gap before pos.
	// back is -1 while the walk can go on. Otherwise the log steps back, and the stray batches begin at the gap that has this offset.
	// They end at pos.
	back int64
	// rejoins says that the lower batches end where the higher ones do. The gap may then also end at back.
	rejoins bool
	// doubtTo is the end of the lower batches if a gap follows them, or 0. It may be they that have strayed into that gap.
	doubtTo int64

	strayTo int64 // The batches between the scanner and this position are stray.
}

// isStray reports whether the batch at pos belongs to a later place.
func (c *scanner) isStray(pos int64) bool {
	a := &c.ahead
	if pos < a.strayTo {
		return true
	}
	h, err := c.s.headerAt(c.r, pos, c.size)
	if err != nil || h.BaseOffset() <= c.next || pos == c.indexed {
		return false
	}
	if pos >= a.pos {
		a.pos, a.next, a.back = pos, c.next, -1
	}
	c.walkAhead(min(pos+maxStrayBytes, c.size))
	isRepeated := a.back == h.BaseOffset()
	if a.back < c.next || a.back > h.BaseOffset() || isRepeated && !a.rejoins && a.doubtTo == 0 {
		return false
	}
	// The lower batches may be copies of these, or of some in the hole. Only another replica can tell.
	if a.strayTo = a.pos; isRepeated || c.afterHole {
		a.strayTo = max(a.pos, a.doubtTo)
	}
	return true
}

// walkAhead goes on until the position stop, or until a step back behind stray batches.
func (c *scanner) walkAhead(stop int64) {
	for a := &c.ahead; a.back < 0 && a.pos < stop; {
		b := c.peek(a.pos)
		if b.Base >= a.next {
			if b.Base > a.next {
				a.jump = b.Base
			}
			a.pos, a.next = b.end(), b.Next
			continue
		}
		last, lower := b, 0
		for ; last.SizeBytes > 0 && last.Base < a.next && (lower < 2 || last.Position < stop); lower++ {
			last = c.peek(last.end())
		}
		switch {
		case lower == 0: // No valid batch follows.
			a.pos = c.size
		case last.SizeBytes > 0 && last.Base == a.next, last.SizeBytes == 0 && c.within.End == a.next,
			b.Position > a.pos && b.Base == a.jump && b.Next == a.next: // The batch again, behind torn bytes. A gap may follow it.
			// The lower batches have replaced nothing, so what is overwritten lies before them.
			a.pos, a.back, a.rejoins, a.doubtTo = b.Position, min(b.Base, a.jump), true, 0
		case lower >= 2 && b.Base <= a.jump: // One batch alone may have a flipped bit.
			a.pos, a.back, a.rejoins, a.doubtTo = b.Position, b.Base, false, 0
			if last.Base > a.next || last.SizeBytes == 0 && a.next < c.within.End && c.within.End != NoBounds.End {
				a.doubtTo = last.Position
			}
		default:
			a.pos = max(b.end(), last.Position)
		}
	}
}

func (p BatchPosition) end() int64 { return p.Position + p.SizeBytes }

// peek returns the first valid batch from pos on, or an empty one at the end of the file. It ignores errors, because the scan
// meets them again.
func (c *scanner) peek(pos int64) BatchPosition {
	a := &c.ahead
	if a.r == nil {
		a.r = newReadAheadReader(c.r.f, pos, c.size)
	}
	for found := true; found && pos < c.size; pos, found, _ = c.s.findNextValidBatch(a.r, pos, c.size, c.s.BaseOffset()) {
		if b, why, err := c.s.readValidBatch(a.r, pos, c.size); why == nil && err == nil {
			return BatchPosition{b.BaseOffset(), b.NextOffset(), pos, int64(b.Size())}
		}
	}
	return BatchPosition{Position: c.size}
}
