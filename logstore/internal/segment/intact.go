package segment

import (
	"hash/crc32"

	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// History is what a log knows about its batches without reading them. It vouches for the offsets and the leader epochs,
// which the checksum of a batch does not cover.
type History interface {
	// EpochForOffset returns the leader epoch of an offset, or -1 if the log has no record of it.
	EpochForOffset(offset int64) int32
	// MayBeCompacted reports whether compaction may have left gaps between the batches.
	MayBeCompacted() bool
}

// fitsEpoch reports whether the log's history allows a leader epoch at an offset.
func (s *Segment) fitsEpoch(offset int64, epoch int32) bool {
	if s.dir.History == nil {
		return true
	}
	recorded := s.dir.History.EpochForOffset(offset)
	return recorded == epoch || recorded < 0
}

// intactBufferBytes is how much IsIntact reads at a time. The bytes are then still in the processor's cache when it hashes them.
const intactBufferBytes = 256 << 10

// IsIntact is the quick check of a read, which needs no sums. It reports whether the n bytes from the batch "first" on
// are right for these reasons:
//
//   - This process has written them, or has compared them with the sums before.
//   - Each batch has a valid checksum.
//   - Each batch has the leader epoch that the log has recorded.
//   - Each batch begins where the previous one ends, and so does the batch behind the last one. A changed offset cannot
//     fit both of its neighbors.
//
// end is the position and the offset at which the segment ends. False is no proof of corruption, because a gap has that
// result, too. The caller must then call Verify, which also reports an error of the disk.
func (s *Segment) IsIntact(first BatchPosition, n int64, end LogPosition) bool {
	f, err := s.data().Pin(false)
	if err != nil {
		return false
	}
	defer f.Unpin()
	r := newIntactReader(f, first.Position, first.Position+n, end)
	defer r.close()
	return s.isIntact(r, first, first.Position+n, end)
}

// offsetBytes is the size of the base offset, with which a batch begins.
const offsetBytes = 8

// newIntactReader returns a reader of the bytes that isIntact needs for the file range [start, stop). The caller closes it.
func newIntactReader(f vfs.File, start, stop int64, end LogPosition) *readAheadReader {
	r := newReadAheadReader(f, start, min(stop+offsetBytes, end.Position))
	r.buf = r.buf[:intactBufferBytes]
	return r
}

// isIntact is IsIntact for the batches up to the position stop. It leaves their last bytes in the buffer of r.
func (s *Segment) isIntact(r *readAheadReader, first BatchPosition, stop int64, end LogPosition) bool {
	if !first.IsConfirmed || s.NeedsCheck(first.Position, stop) {
		return false
	}
	pos, offset, epoch := first.Position, first.Base, int32(batch.NoLeaderEpoch)
	for pos < stop {
		head, err := r.bytesAt(pos, batch.HeaderLen)
		h := batch.Batch(head)
		if err != nil || s.checkBatchHeader(h, pos, stop) != nil || h.BaseOffset() != offset {
			return false
		}
		// Epochs never fall, so it is enough to compare the first and the last batch of each epoch.
		if isFirst := pos == first.Position; isFirst || h.LeaderEpoch() != epoch {
			if !isFirst && !s.fitsEpoch(offset-1, epoch) || !s.fitsEpoch(h.LastOffset(), h.LeaderEpoch()) {
				return false
			}
		}
		want, size := h.CRC(), int64(h.Size())
		offset, epoch = h.NextOffset(), h.LeaderEpoch()
		if sum, err := r.checksum(pos+summedBytes, pos+size); err != nil || sum != want {
			return false
		}
		pos += size
	}
	if stop < end.Position {
		next, err := r.bytesAt(stop, offsetBytes)
		if err != nil {
			return false
		}
		end.Offset = batch.Batch(next).BaseOffset()
	}
	return offset == end.Offset && s.fitsEpoch(offset-1, epoch)
}

// checksum returns the CRC-32C of the file range [from, to), which may be larger than the buffer.
func (r *readAheadReader) checksum(from, to int64) (sum uint32, _ error) {
	for from < to {
		n := r.at + int64(len(r.have)) - from
		if n <= 0 {
			n = int64(len(r.buf))
		}
		part, err := r.bytesAt(from, min(n, to-from))
		if err != nil {
			return 0, err
		}
		sum, from = crc32.Update(sum, castagnoli, part), from+int64(len(part))
	}
	return sum, nil
}
