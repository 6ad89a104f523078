package segment

import (
	"errors"
	"io"
	"math"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// CorruptRange is a part of a segment that cannot be served: the batches of adjacent chunks that the marks do not prove right (narrow.go).
type CorruptRange struct {
	// Position and SizeBytes locate the batches in the data file, which may end before them.
	Position, SizeBytes int64
	From, To            int64 // Their offsets: [From, To). Empty if the bytes only do not belong there.
	Reason              string
	Unreadable          bool // The disk has refused the bytes, so they may come back.

	startSum, endSum uint32
}

func newCorruptRange(from, to Mark, reason string) CorruptRange {
	return CorruptRange{Position: from.Position, SizeBytes: to.Position - from.Position, From: from.Offset, To: to.Offset, Reason: reason, startSum: from.Sum, endSum: to.Sum}
}

func (h CorruptRange) start() Mark { return Mark{h.Position, h.From, h.startSum} }
func (h CorruptRange) end() Mark   { return Mark{h.Position + h.SizeBytes, h.To, h.endSum} }

// IsWithin reports whether h is a part of other.
func (h CorruptRange) IsWithin(other CorruptRange) bool {
	return !h.start().isBefore(other.start()) && !other.end().isBefore(h.end())
}

// CorruptRanges returns the corrupt ranges that scans have found, in ascending order. The caller must not change them.
func (s *Segment) CorruptRanges() []CorruptRange {
	if h := s.corruptRanges.Load(); h != nil {
		return *h
	}
	return nil
}

func (s *Segment) setCorruptRanges(ranges []CorruptRange) {
	if len(ranges) > 0 {
		s.dir.seenCorruption.Store(true)
	}
	if len(ranges) > 0 || s.corruptRanges.Load() != nil {
		s.corruptRanges.Store(&ranges)
	}
}

// endOfCorruptRangeAt returns the end of the known corrupt range that contains pos. If there is none,
// it returns pos. An index entry may point into a corrupt range, at a header that looks valid.
func (s *Segment) endOfCorruptRangeAt(pos int64) int64 {
	for _, h := range s.CorruptRanges() {
		if end := h.Position + h.SizeBytes; h.Position <= pos && pos < end {
			pos = end // The next corrupt range may begin there.
		}
	}
	return pos
}

// HasCorruptRangeIn reports whether a read of the file range [from, to) would now meet a corrupt range.
func (s *Segment) HasCorruptRangeIn(from, to int64) bool {
	return s.endOfCorruptRangeAt(from) != from || s.NextCorruptRangePosition(from, to) < to
}

// NextCorruptRangePosition returns the file position of the first corrupt range after pos. It returns
// limit if no corrupt range begins before limit.
func (s *Segment) NextCorruptRangePosition(pos, limit int64) int64 {
	for _, h := range s.CorruptRanges() {
		if h.Position > pos {
			return min(h.Position, limit)
		}
	}
	return limit
}

// searchWindowBytes is how much of a corrupt file is read at once.
const searchWindowBytes = 64 << 10

// findNextValidBatch returns the position of the first valid batch after the corrupt batch at pos.
// The parameter "size" is the file position where the search ends, and "from" is the lowest
// acceptable base offset.
func (s *Segment) findNextValidBatch(r *readAheadReader, pos, size, from int64) (at int64, ok bool, err error) {
	if h, err := r.bytesAt(pos, min(batch.HeaderLen, size-pos)); err == nil && s.mayBeginBatch(h, s.BaseOffset(), size-pos) {
		after := pos + int64(batch.Batch(h).Size()) // Correct if the length field is not corrupt.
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

// skipCorruptBytes returns the position of the next valid batch after corrupt bytes. The caller's
// read at pos has failed with the error "why". If no valid batch follows before the file position
// limit, skipCorruptBytes returns that error.
func (s *Segment) skipCorruptBytes(f *logfiles.Handle, pos, limit, from int64, why error) (next int64, err error) {
	if _, corrupt := errors.AsType[*CorruptBatchError](why); !corrupt {
		return 0, why
	}
	if next := s.endOfCorruptRangeAt(pos); next != pos {
		return next, nil
	}
	size := max(s.Size(), limit)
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

func ignoreUnexpectedEOF(err error) error {
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return nil
	}
	return err
}
