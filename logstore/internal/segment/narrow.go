package segment

import (
	"hash/crc32"
	"slices"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// This file finds the batches that are right although their chunk is not whole, so that a corrupt batch does not take its
// neighbors with it. A valid checksum is not enough, because it covers neither the offset nor the leader epoch. A batch
// stays only if the marks of its chunk prove it in one of two ways: see proveBySum and proveByOffsets.

// piece is a part of a chunk: a batch with a valid checksum, or the bytes in place of one or more batches.
type piece struct {
	position   int64
	base, next int64  // The offsets of a valid batch.
	sum        uint32 // The true sum before a proven batch.
	head       [summedBytes]byte

	isValid   bool // It is a batch with a valid checksum.
	fitsEpoch bool // It is valid, and has the leader epoch that the log has recorded.
	isMissing bool // The file ends before the head does.
	isProven  bool
}

// narrow moves over a chunk that is not whole and ends at a mark. It makes corrupt ranges of all but the proven batches.
func (c *scanner) narrow(end Mark, why error) error {
	pieces, err := c.prove(end)
	if err != nil {
		return err
	}
	for _, p := range pieces {
		if !p.isProven {
			continue
		}
		m := Mark{p.position, p.base, p.sum}
		b, next, invalid, err := c.readBatch(m, end.Position)
		if err != nil {
			return err
		} else if invalid != nil { // The file has changed meanwhile.
			continue
		}
		if c.at.Position < m.Position {
			c.skip(m, why)
		}
		if err := c.pass(b, next); err != nil {
			return err
		}
	}
	if !c.at.matches(end) {
		c.skip(end, why)
	}
	return nil
}

// prove returns the pieces of the chunk from the present place to a mark.
func (c *scanner) prove(end Mark) (pieces []piece, err error) {
	if c.at.SkipTo(end.Position, end.Offset) == end { // Nothing has recorded these batches.
		return nil, nil
	}
	for _, believesLengths := range []bool{true, false} {
		if pieces, err = c.split(end, believesLengths); err != nil || proveBySum(pieces, c.at, end) {
			return pieces, err
		}
	}
	n, history := len(c.corruptRanges), c.s.dir.History
	isAfterWholeChunk := c.at != c.s.origin() && (n == 0 || c.corruptRanges[n-1].end() != c.at)
	proveByOffsets(pieces, c.at, end, history != nil && history.MayBeCompacted(), isAfterWholeChunk)
	return pieces, nil
}

// split returns the pieces from the present place to a mark. If believesLengths is true, an invalid piece has the size that its
// head claims. Otherwise it reaches to the next batch with a valid checksum.
func (c *scanner) split(end Mark, believesLengths bool) (pieces []piece, _ error) {
	for position := c.at.Position; position < end.Position; {
		p := piece{position: position}
		head, err := c.r.bytesAt(position, summedBytes)
		if ignoreUnexpectedEOF(err) != nil {
			return nil, err
		} else if p.isMissing = err != nil; p.isMissing {
			return append(pieces, p), nil
		}
		copy(p.head[:], head)
		b, why, err := c.s.readValidBatch(c.r, position, end.Position)
		if err != nil {
			return nil, err
		} else if why == nil {
			p.base, p.next, p.isValid, p.fitsEpoch = b.BaseOffset(), b.NextOffset(), true, c.s.fitsEpoch(b.LastOffset(), b.LeaderEpoch())
		}
		pieces = append(pieces, p)
		if why == nil || believesLengths && p.size() >= summedBytes {
			position += p.size()
			continue
		} else if believesLengths {
			break
		}
		// The search begins behind the first byte, because it would otherwise believe the length.
		next, ok, err := c.s.findNextValidBatch(c.r, position+1, end.Position, c.s.BaseOffset())
		if !ok {
			return pieces, err
		}
		position = next
	}
	return pieces, nil
}

// size returns the size that the head claims.
func (p *piece) size() int64 { return int64(batch.Batch(p.head[:]).Size()) }

// proveBySum proves all valid batches at once if the heads of the pieces lead to the sum of the mark "end". It also does so if
// the heads miss that sum by one flipped bit, because a CRC tells which bit that is. Only that bit's batch is then not proven.
// proveBySum reports whether it has succeeded, and otherwise changes nothing.
func proveBySum(pieces []piece, start, end Mark) bool {
	sum := start.Sum
	for _, p := range pieces {
		sum = crc32.Update(sum, castagnoli, p.head[:])
	}
	if sum != end.Sum {
		bit, ok := findFlippedBit(sum^end.Sum, len(pieces)*summedBytes)
		i := bit / (8 * summedBytes)
		if !ok || !isOnlyMisfit(pieces, i, start, end) {
			return false
		}
		pieces[i].head[bit/8%summedBytes] ^= 1 << (bit % 8)
		pieces[i].isValid = false
	}
	sum = start.Sum
	for i := range pieces {
		p := &pieces[i]
		p.sum, p.isProven = sum, p.isValid
		sum = crc32.Update(sum, castagnoli, p.head[:])
	}
	return true
}

// findFlippedBit returns the index of the one bit in n hashed bytes that changes their CRC-32C by the given difference, if there is such a bit.
func findFlippedBit(difference uint32, n int) (bit int, ok bool) {
	if n > ChunkBytes { // Among that many bits, one would too often fit by chance.
		return 0, false
	}
	for bit = 8*n - 1; bit >= 0; bit-- {
		if difference = unshift(difference); difference == 1 {
			return bit, true
		}
	}
	return 0, false
}

// isOnlyMisfit reports whether the i-th piece is invalid or does not join its neighbors, and all other valid batches ascend
// between the marks. That rules out a bit that findFlippedBit has found by chance.
func isOnlyMisfit(pieces []piece, i int, start, end Mark) bool {
	offset, fits := start.Offset, false
	for j, p := range pieces {
		switch {
		case j == i:
			following := end.Offset
			if j+1 < len(pieces) {
				following = pieces[j+1].base
			}
			fits = p.fitsEpoch && p.base == offset && p.next == following
		case p.isValid && p.base < offset:
			return false
		case p.isValid:
			offset = p.next
		}
	}
	return !fits && offset <= end.Offset
}

// proveByOffsets is for a chunk that has lost a head, for example to a bad sector. It proves the valid batches whose offsets continue
// the mark "start" without a gap, and those that lead to the mark "end" without a gap. Their heads then give the sums on both sides
// of the lost batches, so a refill is still judged by the sums.
func proveByOffsets(pieces []piece, start, end Mark, mayHaveGaps, isAfterWholeChunk bool) {
	front, from := 0, start // The pieces before front continue start, and end at from.
	for ; front < len(pieces); front++ {
		p := &pieces[front]
		if !p.fitsEpoch || p.base != from.Offset || p.next >= end.Offset {
			break
		}
		p.sum, from = from.Sum, from.after(p.head[:], int(p.size()), p.next)
	}
	back, to := len(pieces), end // The pieces from back on begin at "to", and lead to end.
	for ; back > front; back-- {
		p := &pieces[back-1]
		if !p.fitsEpoch || p.next != to.Offset || p.position+p.size() != to.Position {
			break
		}
		p.sum = sumBefore(to.Sum, p.head[:])
		to = Mark{p.position, p.base, p.sum}
	}
	if front == back || to.Offset <= from.Offset { // The batches leave no room for a lost one, so any of them may be wrong.
		return
	}
	if back == len(pieces) && !pieces[front].showsCorruption(from, end, mayHaveGaps, isAfterWholeChunk) {
		return
	}
	if mayHaveGaps { // A changed offset may have closed a gap. Only a batch that joins both of its neighbors is certain then.
		front, back = front-1, back+1
	}
	for i := range pieces {
		pieces[i].isProven = i < front || i >= back
	}
}

// showsCorruption is for the piece at which the batches of a chunk stop to continue the mark "at". It returns false if the file may be
// another valid one instead, such as the segment before its compaction. The earlier batches of such a file are wrong, too.
func (p *piece) showsCorruption(at, end Mark, mayHaveGaps, isAfterWholeChunk bool) bool {
	switch head := batch.Batch(p.head[:]); {
	case p.isMissing:
		return isAfterWholeChunk
	case p.isValid:
		return p.base != at.Offset && !mayHaveGaps
	default:
		return head.Magic() != batch.Magic || head.BaseOffset() < at.Offset || p.position+p.size() <= end.Position
	}
}

// sumBefore returns the CRC-32C that the given bytes extend to sum.
func sumBefore(sum uint32, data []byte) uint32 {
	sum = ^sum
	for _, b := range slices.Backward(data) {
		for range 8 {
			sum = unshift(sum)
		}
		sum ^= uint32(b)
	}
	return ^sum
}

// unshift undoes the step by which CRC-32C hashes one bit.
func unshift(register uint32) uint32 {
	if register>>31 == 1 {
		return (register^crc32.Castagnoli)<<1 | 1
	}
	return register << 1
}
