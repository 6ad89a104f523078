package logstore

import (
	"errors"
	"io/fs"
	"iter"
	"math"

	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// Read returns whole batches from a single segment, at most maxBytes in total. It starts with the
// batch that contains the offset "from", or with the next batch if no batch contains it. It stops
// before upTo. If minOne is set, it returns the first batch even if that batch exceeds maxBytes. The
// result is empty if the first batch does not fit or if there is no record below upTo.
//
// If "from" is below the log start offset or above the log end offset, the error is an
// *OffsetOutOfRangeError. If the records at "from" are damaged, it is a *DamagedError. Read checks the
// batches that were on disk before the store was opened, once.
func (l *Log) Read(from int64, maxBytes int, upTo LogPosition, minOne bool) (BatchSpan, error) {
	return l.read(readRequest{from: from, maxBytes: maxBytes, upTo: upTo, minOne: minOne})
}

// ReadChecked is like Read, but it checks all batches that it returns. That costs a copy of them.
func (l *Log) ReadChecked(from int64, maxBytes int, upTo LogPosition, minOne bool) (BatchSpan, error) {
	return l.read(readRequest{from: from, maxBytes: maxBytes, upTo: upTo, minOne: minOne, check: true})
}

// readRequest holds the arguments of Read.
type readRequest struct {
	from     int64
	maxBytes int
	upTo     LogPosition
	minOne   bool
	check    bool // Check the batches even if they were checked before.
	sizeOnly bool // Do not check them, because nobody gets them.
}

func (l *Log) read(q readRequest) (span BatchSpan, err error) {
	err = l.retryIfSegmentRemoved(func(st *logState) error {
		for {
			if span, err = l.readBatchSpan(st, q); !errors.Is(err, errNewHole) {
				return err
			}
		}
	})
	return span, err
}

// maxReadTries is the maximum number of attempts for a read whose segment files are removed
// concurrently.
const maxReadTries = 5

// retryIfSegmentRemoved runs the callback with the current snapshot of the log. If the callback
// fails because a segment file was removed concurrently, it runs again with the new snapshot.
func (l *Log) retryIfSegmentRemoved(do func(*logState) error) error {
	for try := 1; ; try++ {
		st := l.state.Load()
		err := do(st)
		if err == nil || try == maxReadTries || !errors.Is(err, fs.ErrNotExist) || l.state.Load() == st {
			return err
		}
	}
}

func (l *Log) readBatchSpan(st *logState, q readRequest) (BatchSpan, error) {
	from := q.from
	if from < st.start || from > st.end.Offset {
		return BatchSpan{}, &OffsetOutOfRangeError{from, st.start, st.end.Offset}
	}
	if q.upTo.Offset > st.end.Offset {
		q.upTo = st.end // The log was truncated after the caller obtained upTo.
	}
	if from >= q.upTo.Offset {
		return BatchSpan{}, nil
	}
	seg, p, limit, ok, err := l.locateBatchForRead(st, from, q.upTo)
	if _, corrupt := errors.AsType[*CorruptSegmentError](err); corrupt || err == nil && !ok {
		if damage := l.checkRead(st, q, nil, p, 0); damage != nil || err == nil {
			return BatchSpan{}, damage
		}
	}
	if err != nil {
		return BatchSpan{}, l.wrapIOError("read", err)
	}
	n := int64(max(q.maxBytes, 0))
	switch {
	case q.minOne:
		n = max(n, p.SizeBytes)
	case n < p.SizeBytes:
		n = 0
	}
	limit = seg.NextHolePosition(p.Position, limit)
	if n = min(n, limit-p.Position); n <= 0 {
		return BatchSpan{}, nil
	}
	held := int64(0)
	if n > p.SizeBytes && p.Position+n < limit {
		end, err := l.findEndOfLastWholeBatch(seg, p, p.Position+n)
		if err != nil {
			return BatchSpan{}, l.wrapIOError("read", err)
		}
		held, n = p.Position+n-end, end-p.Position
	}
	if err := l.checkRead(st, q, seg, p, n); err != nil {
		return BatchSpan{}, err
	}
	handle, err := seg.PinDataFile()
	if err != nil {
		return BatchSpan{}, l.wrapIOError("read", err)
	}
	return BatchSpan{&openSegmentByteRange{log: l, seg: seg, handle: handle, at: LogPosition{from, seg.BaseOffset(), p.Position}, n: n, held: held}}, nil
}

// BytesInSegment returns the size of the batches from an offset up to upTo, without reading them. It
// returns -1 if they are not all in the segment of upTo. The errors are those of Read.
func (l *Log) BytesInSegment(from int64, upTo LogPosition) (int64, error) {
	span, err := l.read(readRequest{from: from, maxBytes: math.MaxInt32, upTo: upTo, minOne: true, sizeOnly: true})
	defer span.Release()
	if span.Len() > 0 && span.StartPosition().Segment != upTo.Segment {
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
	if ok && len(seg.Holes()) == 0 {
		return end, nil
	}
	return seg.FindEndOfLastWholeBatch(first.Position+first.SizeBytes, limit)
}

// locateBatchForRead finds the first batch whose last offset is at least the given offset. It also
// returns the batch's segment and the byte position in that segment where reading must stop.
func (l *Log) locateBatchForRead(st *logState, offset int64, upTo LogPosition) (*segment.Segment, segment.BatchPosition, int64, bool, error) {
	l.mu.Lock()
	r, ok := l.mu.recent.findByOffset(offset)
	l.mu.Unlock()
	// Only a reader at the end of the log is spared the look at the file. The cache knows nothing of holes, and
	// nothing of a file that was changed after the append.
	if last := len(st.segments) - 1; ok && st.segments[last].BaseOffset() == r.Segment && len(st.segments[last].Holes()) == 0 {
		p := segment.BatchPosition{Base: r.Offset, Next: r.next, Position: r.Position, SizeBytes: r.sizeBytes}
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
// batch is valid until the next iteration. At a hole that is not skipped, the error is a
// *DamagedError. In the metadata log, any damage is a *StorageError.
//
// If compaction replaces the files and they are deleted before the caller has read them all,
// Batches continues in the new files.
func (l *Log) Batches(from, to int64) iter.Seq2[batch.Batch, error] {
	return l.batches(from, to, func(st *logState) int64 { return st.start })
}

// batches is Batches for a reader that may begin at the offset that lowest returns.
func (l *Log) batches(from, to int64, lowest func(*logState) int64) iter.Seq2[batch.Batch, error] {
	return func(yield func(batch.Batch, error) bool) {
		next := from
		for tries := 0; ; tries++ {
			st := l.state.Load()
			if next < lowest(st) || next > st.end.Offset {
				yield(nil, &OffsetOutOfRangeError{next, st.start, st.end.Offset})
				return
			}
			var damage error
			stopped := false
			err := st.forEachBatch(next, to, l.topic != metadataTopic, func(b batch.Batch, _ error) bool {
				if b.BaseOffset() > next && !l.isGapOfCompaction(st, next, b.BaseOffset()) {
					if damage = l.checkGap(st, next, b.BaseOffset()); damage != nil {
						return false
					}
				}
				next, tries = b.NextOffset(), 0
				stopped = !yield(b, nil)
				return !stopped
			})
			if err == nil && damage == nil && !stopped {
				damage = l.checkGap(st, next, min(to, st.end.Offset))
			}
			if errors.Is(damage, errNewHole) {
				continue
			}
			if _, is := errors.AsType[*DamagedError](damage); is {
				yield(nil, damage)
				return
			}
			if err = errors.Join(err, damage); err == nil {
				return
			}
			if tries >= maxReadTries || !errors.Is(err, fs.ErrNotExist) || l.state.Load() == st {
				yield(nil, l.wrapIOError("read", err))
				return
			}
		}
	}
}

// forEachBatch calls yield for each batch that contains offsets in [from, to). If the parameter
// "past" is true, it skips damaged batches instead of returning an error. If yield returns false,
// forEachBatch stops and returns nil.
func (s *logState) forEachBatch(from, to int64, past bool, yield func(batch.Batch, error) bool) error {
	for i := s.segmentIndexOf(from); i < len(s.segments); i++ {
		seg := s.segments[i]
		if seg.BaseOffset() >= to {
			break
		}
		limit := s.maxReadPositionInSegment(i, s.end)
		p, ok, err := seg.FindBatchByOffset(from, limit)
		if _, corrupt := errors.AsType[*CorruptSegmentError](err); corrupt && past {
			continue // No valid batch follows in this segment.
		}
		if err != nil {
			return err
		}
		if !ok {
			continue
		}
		stopped := false
		err = seg.ForEachValidBatch(p.Position, limit, past, func(b batch.Batch, _ int64) (bool, error) {
			if b.NextOffset() <= from {
				return true, nil // The search has ended too early, at a damaged header.
			}
			stopped = b.BaseOffset() >= to || !yield(b, nil)
			return !stopped, nil
		})
		if stopped || err != nil {
			return err
		}
	}
	return nil
}

// ForEachBatchHeaderInSpan calls visit for the header of each batch in a span, until visit returns
// false or a header is damaged. A header is valid until visit returns.
func (l *Log) ForEachBatchHeaderInSpan(s BatchSpan, visit func(batch.Batch) bool) error {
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
		return l.wrapIOError("read", err)
	}
	return nil
}

// AbortedTxns returns the aborted transactions that overlap [from, upTo), ordered by the offsets of
// their markers.
func (l *Log) AbortedTxns(from, upTo int64) ([]producer.AbortedTxn, error) {
	var found []producer.AbortedTxn
	err := l.retryIfSegmentRemoved(func(st *logState) error {
		found = nil
		for i := st.segmentIndexOf(from); i < len(st.segments); i++ {
			if err := l.checkTxnIndex(st, st.segments[i]); err != nil {
				return err
			}
			more, err := st.segments[i].ForEachAbortedTxn(from, upTo, func(a producer.AbortedTxn) { found = append(found, a) })
			if err != nil {
				return l.wrapIOError("read", err)
			}
			if !more {
				break
			}
		}
		if l.state.Load().overwrites != st.overwrites {
			return l.wrapIOError("read", fs.ErrNotExist) // A patch may have replaced an index, which then reads as empty.
		}
		return nil
	})
	return found, err
}

// AbortedTxnsInSpan returns the aborted transactions that a read_committed consumer needs to filter
// the batches in s. As in Kafka, the result may also include transactions that come after these
// batches. It returns ErrSegmentRemoved if the segment of these batches is no longer in the log.
func (l *Log) AbortedTxnsInSpan(s BatchSpan) ([]producer.AbortedTxn, error) {
	if s.r == nil {
		return nil, nil
	}
	var found []producer.AbortedTxn
	upTo, err := l.offsetUpperBoundForPosition(l.state.Load(), s.r.seg, s.r.at.Position+s.r.n)
	if err == nil {
		found, err = l.AbortedTxns(s.r.at.Offset, upTo)
	}
	// Fail if the segment was removed meanwhile. Its records are still readable through s, but its
	// transaction index is not. The list of aborted transactions could then be incomplete, and a
	// consumer would treat aborted records as committed.
	if st := l.state.Load(); st.segments[st.segmentIndexOf(s.r.seg.BaseOffset())] != s.r.seg {
		return nil, ErrSegmentRemoved
	}
	return found, err
}

// AbortedTxnsForOversizedBatch returns the aborted transactions for a fetch that got no records because
// the first batch was larger than the fetch size limit. As in Kafka, the result is the same as if the
// fetch had returned that batch.
func (l *Log) AbortedTxnsForOversizedBatch(from int64, upTo LogPosition) (found []producer.AbortedTxn, err error) {
	err = l.retryIfSegmentRemoved(func(st *logState) error {
		seg, p, _, ok, err := l.locateBatchForRead(st, from, upTo)
		if err != nil {
			return l.wrapIOError("read", err)
		}
		if !ok {
			return nil
		}
		end, err := l.offsetUpperBoundForPosition(st, seg, p.Position)
		if err == nil {
			found, err = l.AbortedTxns(from, end)
		}
		return err
	})
	return found, err
}

// offsetUpperBoundForPosition returns an exclusive upper bound for the offsets of the batches in seg
// that begin before the given byte position.
func (l *Log) offsetUpperBoundForPosition(st *logState, seg *segment.Segment, position int64) (int64, error) {
	offset, ok, err := seg.OffsetUpperBoundForPosition(position)
	switch i := st.segmentIndexOf(seg.BaseOffset()); {
	case err != nil:
		return 0, l.wrapIOError("read", err)
	case ok:
		return offset, nil
	case i+1 < len(st.segments):
		return st.segments[i+1].BaseOffset(), nil
	}
	return st.end.Offset, nil
}
