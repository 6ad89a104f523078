package segment

import (
	"bytes"
	"errors"
	"slices"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// DamageReport describes a range of damaged bytes in a segment's data file.
type DamageReport struct {
	CorruptBatchError       // Position of the damage and its description.
	SizeBytes         int64 // Length of the range.
	From, To          int64 // Offsets that may be lost: [From, To). To is -1 if unknown.
}

// DamagedRange is the damaged range [From, To) of positions in the data file.
type DamagedRange struct{ From, To int64 }

// DamagedRanges returns the damaged ranges that a scan found, in ascending order.
func (s *Segment) DamagedRanges() []DamagedRange {
	if h := s.holes.Load(); h != nil {
		return *h
	}
	return nil
}

// SetDamagedRanges sets the damaged ranges that reads skip.
func (s *Segment) SetDamagedRanges(holes []DamagedRange) {
	if len(holes) > 0 || s.holes.Load() != nil {
		s.holes.Store(&holes)
	}
}

// dropDamagedRangesFrom forgets the damaged ranges at or above pos, after the data file was truncated to
// pos.
func (s *Segment) dropDamagedRangesFrom(pos int64) {
	s.SetDamagedRanges(slices.DeleteFunc(slices.Clone(s.DamagedRanges()), func(h DamagedRange) bool { return h.From >= pos }))
}

// endOfKnownDamagedRange returns the end of the damaged range that begins at pos. If there is none, it
// returns pos.
func (s *Segment) endOfKnownDamagedRange(pos int64) int64 {
	for _, h := range s.DamagedRanges() {
		if h.From == pos {
			return h.To
		}
	}
	return pos
}

// NextDamagedRangeStart returns the file position where the first damaged range after pos begins. It
// returns limit if no such range begins before limit.
func (s *Segment) NextDamagedRangeStart(pos, limit int64) int64 {
	for _, h := range s.DamagedRanges() {
		if h.From > pos {
			return min(h.From, limit)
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
	const atMagic = 16
	if h, err := r.bytesAt(pos, batch.HeaderLen); err == nil && s.checkBatchHeader(h, pos, size) == nil {
		after := pos + int64(batch.Batch(h).Size()) // Correct if the length field is not damaged.
		if b, why, err := s.readValidBatch(r, after, size); why == nil && err == nil && b.BaseOffset() >= from {
			return after, true, nil
		}
	}
	pos++
	for pos+batch.HeaderLen <= size {
		window, err := r.bytesAt(pos, min(searchWindowBytes, size-pos))
		if err != nil {
			return 0, false, ignoreUnexpectedEOF(err)
		}
		i := bytes.IndexByte(window[min(atMagic, len(window)):], batch.Magic)
		if i < 0 {
			pos += int64(len(window)) - atMagic
			continue
		}
		pos += int64(i)
		if h := batch.Batch(window[i:]); len(h) >= batch.HeaderLen {
			if h.BaseOffset() < from || s.checkBatchHeader(h, pos, size) != nil {
				pos++
				continue
			}
		}
		b, why, err := s.readValidBatch(r, pos, size)
		if _, old := errors.AsType[*LegacyMessageFormatError](err); err != nil && !old {
			return 0, false, err
		}
		if err == nil && why == nil && b.BaseOffset() >= from {
			return pos, true, nil
		}
		pos++
	}
	return 0, false, nil
}

// skipDamagedRange returns the position of the next valid batch after damaged bytes. The caller's
// read at pos has failed with the error "why". If no valid batch follows before the file position
// limit, skipDamagedRange returns that error. It reports the damage to FilePool.OnDamage unless quiet
// is true.
func (s *Segment) skipDamagedRange(f *FileHandle, pos, limit, from int64, why error, quiet bool) (next int64, err error) {
	corrupt, ok := errors.AsType[*CorruptBatchError](why)
	if !ok {
		return 0, why
	}
	if next := s.endOfKnownDamagedRange(pos); next != pos {
		return next, nil // The recovery scan already reported this damage.
	}
	size := s.Size()
	r := newReadAheadReader(f, pos, size)
	defer r.close()
	if _, why, err := s.readValidBatch(r, pos, size); why == nil && err == nil {
		return limit, nil // The batch is valid, but ends above the reader's limit.
	}
	next, ok, err = s.findNextValidBatch(r, pos, limit, from)
	if err != nil {
		return 0, err
	}
	if !quiet && s.pool.OnDamage != nil && s.damageAt.Swap(pos+1) != pos+1 {
		d := DamageReport{CorruptBatchError: *corrupt, SizeBytes: limit - pos, From: from, To: -1}
		if ok {
			d.SizeBytes = next - pos
			if h, err := r.bytesAt(next, batch.HeaderLen); err == nil {
				d.To = batch.Batch(h).BaseOffset()
			}
		}
		s.pool.OnDamage(d)
	}
	if !ok {
		return 0, why
	}
	return next, nil
}
