package logstore

import (
	"errors"
	"iter"
	"math"
	"slices"

	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/internal/verify"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// ReadRequest is the argument of View.Read.
type ReadRequest struct {
	From     int64 // The read begins with the batch that contains this offset, or with the next one.
	UpTo     ReadLimit
	MaxBytes int
	MinOne   bool // Return the first batch even if it exceeds MaxBytes.
	// MaxOffsets ends the read with the batch that completes this number of offsets. 0 means no limit.
	MaxOffsets int64

	sizeOnly bool // Check no batch, because nobody gets them.
}

// Read returns whole batches from a single segment. The result is empty if the first batch does not fit, or if there is
// no record below the limit. Read verifies each batch that it returns, with its offset and its leader epoch.
//
// If q.From is below the log start offset or above the log end offset, the error is an *OffsetOutOfRangeError. If the
// records there are corrupt, it is a *CorruptRangeError.
func (v View) Read(q ReadRequest) (BatchSpan, error) {
	for {
		ranges := v.log.check(v.st).KnownRanges()
		span, err := v.readBatchSpan(q)
		if err == nil && !slices.Equal(ranges, v.log.check(v.st).KnownRanges()) { // A refill may have restored batches where the search had passed.
			err = verify.ErrNewRange
		}
		if err = v.log.staleOr(v.st, err); err == nil {
			return span, nil
		}
		if span.Release(); !errors.Is(err, verify.ErrNewRange) {
			return BatchSpan{}, err
		}
	}
}

func (v View) readBatchSpan(q ReadRequest) (BatchSpan, error) {
	l, st, from, upTo := v.log, v.st, q.From, v.position(q.UpTo)
	if from < st.start || from > st.end.Offset {
		return BatchSpan{}, &OffsetOutOfRangeError{from, st.start, st.end.Offset}
	}
	if from >= upTo.Offset {
		return BatchSpan{}, nil
	}
	seg, p, limit, ok, err := l.locateBatchForRead(st, from, upTo)
	if _, corrupt := errors.AsType[*CorruptSegmentError](err); corrupt || err == nil && !ok {
		if corrupt { // The bytes may lie behind the limit, if that is an offset in a corrupt range.
			q.UpTo = ToEnd
		}
		if corruption := l.check(st).Gap(from, v.Offset(q.UpTo)); corruption != nil || err == nil {
			return BatchSpan{}, corruption
		}
	}
	if err != nil {
		return BatchSpan{}, l.wrapIOError("read", err)
	}
	n := int64(max(q.MaxBytes, 0))
	switch {
	case q.MinOne:
		n = max(n, p.SizeBytes)
	case n < p.SizeBytes:
		n = 0
	}
	limit = seg.NextCorruptRangePosition(p.Position, limit)
	if first := max(from, p.Base); q.MaxOffsets > 0 && q.MaxOffsets < upTo.Offset-first {
		// The check below finds the cause of an error.
		if last, ok, _ := seg.FindBatchByOffset(first+q.MaxOffsets-1, limit); ok && last.Position >= p.Position {
			limit = last.Position + last.SizeBytes
		}
	}
	if n = min(n, limit-p.Position); n <= 0 {
		return BatchSpan{}, nil
	}
	if n > p.SizeBytes && p.Position+n < limit {
		end, err := l.findEndOfLastWholeBatch(seg, p, p.Position+n)
		if err != nil {
			return BatchSpan{}, l.wrapIOError("read", err)
		}
		n = end - p.Position
	}
	if q.sizeOnly {
		err = l.check(st).Gap(from, p.Base)
	} else {
		err = l.check(st).Read(from, seg, p, n)
	}
	if err != nil {
		return BatchSpan{}, err
	}
	handle, err := seg.PinDataFile()
	if err != nil {
		return BatchSpan{}, l.wrapIOError("read", err)
	}
	l.store.pool.Lend(1)
	return BatchSpan{&openSegmentByteRange{log: l, seg: seg, handle: handle, at: logPosition{from, seg.BaseOffset(), p.Position}, n: n, truncations: seg.Truncations()}}, nil
}

// BytesInSegment returns the size of the batches from an offset up to a limit, without reading them. It returns -1 if
// they are not all in the segment of that limit. The errors are those of Read.
func (v View) BytesInSegment(from int64, upTo ReadLimit) (int64, error) {
	span, err := v.Read(ReadRequest{From: from, UpTo: upTo, MaxBytes: math.MaxInt32, MinOne: true, sizeOnly: true})
	defer span.Release()
	if span.Len() > 0 && span.r.at.Segment != v.position(upTo).Segment {
		return -1, err
	}
	return int64(span.Len()), err
}

// findEndOfLastWholeBatch returns the last byte position at or below limit where a batch ends. The search
// starts after the batch "first", which must end below limit.
func (l *Log) findEndOfLastWholeBatch(seg *segment.Segment, first segment.BatchPosition, limit int64) (int64, error) {
	l.mu.Lock()
	end, ok := l.mu.recent.findEndOfLastWholeBatch(seg.BaseOffset(), limit)
	l.mu.Unlock()
	if ok && len(seg.CorruptRanges()) == 0 {
		return end, nil
	}
	return seg.FindEndOfLastWholeBatch(first.Position+first.SizeBytes, limit)
}

// locateBatchForRead finds the first batch whose last offset is at least the given offset. It also
// returns the batch's segment and the byte position in that segment where reading must stop.
func (l *Log) locateBatchForRead(st *logState, offset int64, upTo logPosition) (*segment.Segment, segment.BatchPosition, int64, bool, error) {
	l.mu.Lock()
	r, ok := l.mu.recent.findByOffset(offset)
	l.mu.Unlock()
	// Only a reader at the end of the log is spared the look at the file. The cache knows nothing of corrupt ranges, and
	// nothing of a file that was changed after the append.
	if last := len(st.segments) - 1; ok && st.segments[last].BaseOffset() == r.Segment && len(st.segments[last].CorruptRanges()) == 0 {
		p := segment.BatchPosition{Base: r.Offset, Next: r.next, Position: r.Position, SizeBytes: r.sizeBytes, IsConfirmed: true}
		limit := st.maxReadPositionInSegment(last, upTo)
		return st.segments[last], p, limit, p.Position < limit, nil
	}
	for i := st.segmentIndexOf(offset); i < len(st.segments); i++ {
		seg, limit := st.segments[i], st.maxReadPositionInSegment(i, upTo)
		if limit == 0 && seg.BaseOffset() > upTo.Segment {
			break
		}
		p, ok, err := seg.FindBatchByOffset(offset, limit)
		if _, corrupt := errors.AsType[*CorruptSegmentError](err); corrupt && i+1 < len(st.segments) {
			continue // No valid batch follows in this segment.
		}
		if ok || err != nil {
			return seg, p, limit, ok, err
		}
	}
	return nil, segment.BatchPosition{}, 0, false, nil
}

// Batches returns the batches that contain offsets in [from, to) and checks their checksums. A
// batch is valid until the next iteration. At a corrupt range that is not skipped, the error is a
// *CorruptRangeError. In the metadata log, any corruption is a *StorageError.
//
// Batches holds no View, because a caller may take hours. If the log is truncated meanwhile, or compaction has replaced
// the files and they are deleted, it continues in the new files.
func (l *Log) Batches(from, to int64) iter.Seq2[batch.Batch, error] {
	return l.batches(from, to, func(st *logState) int64 { return st.start })
}

// batches is Batches for a reader that may begin at the offset that lowest returns.
func (l *Log) batches(from, to int64, lowest func(*logState) int64) iter.Seq2[batch.Batch, error] {
	return func(yield func(batch.Batch, error) bool) {
		next := from
		for {
			st, checkedTo := l.state.Load(), next
			known := l.check(st).KnownRanges()
			if next < lowest(st) || next > st.end.Offset {
				yield(nil, &OffsetOutOfRangeError{next, st.start, st.end.Offset})
				return
			}
			corruption, stopped := l.check(st).FirstBatch(next, to), false
			err := st.list().ForEachBatch(next, to, l.topic != metadataTopic, func(b batch.Batch) bool {
				if corruption = l.staleOr(st, corruption); corruption != nil {
					return false
				}
				// A batch's checksum covers neither its offset nor its epoch, so only the sums tell a flipped bit from a gap of compaction.
				// There may be a gap after each batch, so a check reaches as far ahead as the walk has come.
				isOdd := b.BaseOffset() != next || b.LeaderEpoch() != l.EpochForOffset(b.LastOffset())
				if reach := max(b.NextOffset(), next+1); isOdd && reach > checkedTo {
					checkedTo = min(reach+(next-from), to, st.endOfSegment(st.segmentIndexOf(reach-1)))
					corruption = l.check(st).OffsetsSince(known, next, checkedTo)
				}
				if d := l.check(st).CorruptionIn(next, max(next, b.BaseOffset())); corruption == nil && d != nil {
					corruption = d
				}
				if corruption != nil {
					return false
				}
				next = b.NextOffset()
				stopped = !yield(b, nil)
				return !stopped && next < to
			})
			if stopped || err == nil && next >= to {
				return
			}
			if end := min(to, st.end.Offset); err == nil && corruption == nil {
				if corruption = l.check(st).Gap(next, end); corruption == nil {
					corruption = l.check(st).OffsetsSince(known, next, end)
				}
			}
			err = l.staleOr(st, errors.Join(err, corruption))
			_, isCorrupt := errors.AsType[*CorruptRangeError](err)
			switch {
			case errors.Is(err, ErrStale), errors.Is(err, verify.ErrNewRange):
				continue
			case isCorrupt:
				yield(nil, corruption)
			case err != nil:
				yield(nil, l.wrapIOError("read", err))
			}
			return
		}
	}
}

// ForEachBatchHeaderInSpan calls visit for the header of each batch in a span, until visit returns
// false or a header is corrupt. A header is valid until visit returns.
func (v View) ForEachBatchHeaderInSpan(s BatchSpan, visit func(batch.Batch) bool) error {
	if s.r == nil {
		return nil
	}
	if s.r.seg == nil {
		for b, rest, err := batch.ParseStoredHeader(s.r.bytes); err == nil && visit(b); {
			b, rest, err = batch.ParseStoredHeader(rest)
		}
		return nil
	}
	if err := s.r.seg.ForEachBatchHeaderInRange(s.r.at.Position, s.r.at.Position+s.r.n, visit); err != nil {
		return v.log.staleOr(v.st, v.log.wrapIOError("read", err))
	}
	return v.log.staleOr(v.st, nil)
}
