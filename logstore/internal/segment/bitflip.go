package segment

import (
	"hash/crc32"
	"math/bits"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// A power cut loses whole sectors, and everything after the first loss must go. But if a single bit is
// wrong, the disk has damaged a batch that was written, and the later batches are good.

// maxFlippedBatchBytes bounds the search for a flipped bit. At this size, one in thirty other damages
// passes for one, which only keeps the valid batches after it.
const maxFlippedBatchBytes = 16 << 20

// hasFlippedBit reports whether the size bytes at pos are one batch with a flipped bit, in place of the
// batch with the offset c.next. It is false for an old batch that a power cut has brought back.
func (c *scanner) hasFlippedBit(pos, size int64) bool {
	if size < batch.HeaderLen || size > maxFlippedBatchBytes {
		return false
	}
	whole, err := c.r.bytesAt(pos, size)
	if err != nil {
		return false
	}
	const coveredFrom = 21
	b := batch.Batch(whole)
	wrong := crc32.Checksum(b[coveredFrom:], castagnoli) ^ b.CRC()
	inHeader := bits.OnesCount32(uint32(b.Size()-lengthOverhead)^uint32(size-lengthOverhead)) + bits.OnesCount8(uint8(b.Magic()^batch.Magic))
	if hasNegativeEpoch(b) || wrong == 0 && inHeader == 0 && c.hasFlippedEpoch(b, pos) {
		inHeader++
	}
	if b.BaseOffset() < c.next { // It may be an old batch, unless the next one goes on where the right one would end.
		if next, _ := c.whatFollows(pos + size); next != c.next+int64(b.LastOffsetDelta())+1 {
			return false
		}
	}
	if wrong == 0 { // The bit can only be in a field that the checksum does not cover.
		return inHeader+bits.OnesCount64(uint64(b.BaseOffset()^c.next)) == 1
	}
	if inHeader > 0 {
		return false
	}
	if bits.OnesCount32(wrong) == 1 {
		return true
	}
	// A CRC is linear, so the effect of a flipped bit depends only on its distance from the end.
	effect := uint32(1)
	for range (len(b) - coveredFrom) * 8 {
		if effect = effect>>1 ^ crc32.Castagnoli*(effect&1); effect == wrong {
			return true
		}
	}
	return false
}

// hasNegativeEpoch reports whether the sign of b's leader epoch has flipped. Not even an old batch that a
// power cut has brought back has such an epoch.
func hasNegativeEpoch(b batch.Batch) bool { return b.LeaderEpoch() < batch.NoLeaderEpoch }

// hasFlippedEpoch reports whether the leader epoch of the valid batch b at pos is out of order with its neighbors, which
// agree with each other, and one other bit would put it in order. Old batches that a power cut has brought back are not
// followed by a newer one.
func (c *scanner) hasFlippedEpoch(b batch.Batch, pos int64) bool {
	epoch := b.LeaderEpoch()
	if epoch == c.epoch || epoch < 0 || b.BaseOffset() != c.next {
		return false
	}
	nextOffset, nextEpoch := c.whatFollows(pos + int64(b.Size()))
	fits := func(e int32) bool { return c.epoch <= e && e <= nextEpoch }
	for bit := range 31 {
		if fits(epoch ^ 1<<bit) {
			return nextOffset == b.NextOffset() && !fits(epoch)
		}
	}
	return false
}

// whatFollows returns the offset and the leader epoch of the batch at pos, or the bounds at the end of the file.
// The offset is -1 if no whole header is there.
func (c *scanner) whatFollows(pos int64) (offset int64, epoch int32) {
	if pos >= c.size {
		return c.within.End, c.within.MaxEpoch
	}
	var header [batch.HeaderLen]byte // Not read through c.r, which would overwrite the caller's batch.
	if _, err := c.r.f.ReadAt(header[:], pos); err != nil {
		return -1, batch.NoLeaderEpoch
	}
	return batch.Batch(header[:]).BaseOffset(), batch.Batch(header[:]).LeaderEpoch()
}

func oneBitApart(a, b int64) bool { return bits.OnesCount64(uint64(a^b)) == 1 }

// hasFlippedOffset reports whether the offset of the valid batch b at pos is too high by one flipped bit, or by any damage
// if b is the last batch.
// Without this check it would pass for a gap that compaction has left.
func (c *scanner) hasFlippedOffset(b batch.Batch, pos int64) bool {
	isLast := pos+int64(b.Size()) == c.size
	if c.afterHole || !oneBitApart(b.BaseOffset(), c.next) && (!isLast || b.BaseOffset() <= c.next) {
		return false
	}
	end, trueEnd := b.NextOffset(), c.next+int64(b.LastOffsetDelta())+1
	if after := pos + int64(b.Size()); after < c.size {
		var next [8]byte // Not read through c.r, which would overwrite b.
		_, err := c.r.f.ReadAt(next[:], after)
		if offset := batch.Batch(next[:]).BaseOffset(); err == nil && (offset == trueEnd || offset >= end) {
			return offset == trueEnd
		}
		// A crash has left these bytes, so b is the last batch.
	}
	if c.within.End == NoBounds.End && end > c.within.Reached {
		c.doubtful = c.next // Apache Kafka does not note the gaps that it copies.
	}
	return end > c.within.End
}
