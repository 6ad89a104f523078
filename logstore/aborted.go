package logstore

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/producer"
)

// AbortedTxns returns the aborted transactions that overlap [from, upTo), ordered by the offsets of their markers.
// If a corrupt range keeps them from being known, the error is a *CorruptRangeError.
func (v View) AbortedTxns(from, upTo int64) (found []producer.AbortedTxn, err error) {
	l, segs := v.log, v.st.segments
	for i, more := v.st.segmentIndexOf(from), true; more && i < len(segs); i++ {
		if d := segs[i].TxnUncertainty(); d != nil && d.From < upTo {
			return nil, l.staleOr(v.st, cmp.Or(l.Corruption(), &CorruptRangeError{Dir: l.Dir(), From: d.From, To: v.st.endOfSegment(i)}))
		} else if d != nil && d.IsUnverified {
			break
		}
		if err := l.checkTxnIndex(v.st, segs[i]); err != nil {
			return nil, err
		}
		if more, err = segs[i].ForEachAbortedTxn(from, upTo, func(a producer.AbortedTxn) { found = append(found, a) }); err != nil {
			return nil, l.staleOr(v.st, l.wrapIOError("read", err))
		}
	}
	return found, l.staleOr(v.st, nil)
}

// AbortedTxnsInSpan returns the aborted transactions that a read_committed consumer needs to filter the batches in s,
// which must be from this view. As in Kafka, the result may also include transactions that come after these batches.
func (v View) AbortedTxnsInSpan(s BatchSpan) ([]producer.AbortedTxn, error) {
	if s.r == nil {
		return nil, nil
	}
	return v.abortedTxnsBefore(s.r.at.Offset, s.r.seg, s.r.at.Position+s.r.n)
}

// AbortedTxnsForOversizedBatch returns the aborted transactions for a fetch that got no records because
// the first batch was larger than the fetch size limit. As in Kafka, the result is the same as if the
// fetch had returned that batch.
func (v View) AbortedTxnsForOversizedBatch(from int64, upTo ReadLimit) ([]producer.AbortedTxn, error) {
	switch seg, p, _, ok, err := v.log.locateBatchForRead(v.st, from, v.position(upTo)); {
	case err != nil:
		return nil, v.log.staleOr(v.st, v.log.wrapIOError("read", err))
	case !ok:
		return nil, v.log.staleOr(v.st, nil)
	default:
		return v.abortedTxnsBefore(from, seg, p.Position)
	}
}

// abortedTxnsBefore returns the aborted transactions from an offset on, for at least the batches of seg that begin
// before the given byte position.
func (v View) abortedTxnsBefore(from int64, seg *segment.Segment, position int64) ([]producer.AbortedTxn, error) {
	mayHaveAborts := func(s *segment.Segment) bool { return s.HasAbortedTxns() || s.TxnUncertainty() != nil }
	next := v.st.segmentIndexOf(seg.BaseOffset()) + 1
	if !slices.ContainsFunc(v.st.segments[v.st.segmentIndexOf(from):], mayHaveAborts) { // The bound costs a read.
		return nil, v.log.staleOr(v.st, nil)
	}
	upTo, ok, err := seg.OffsetUpperBoundForPosition(position)
	switch {
	case err != nil:
		return nil, v.log.staleOr(v.st, v.log.wrapIOError("read", err))
	case ok:
	case next < len(v.st.segments):
		upTo = v.st.segments[next].BaseOffset()
	default:
		upTo = v.st.end.Offset
	}
	return v.AbortedTxns(from, upTo)
}

// errAbortSum means that a transaction index has a wrong checksum.
var errAbortSum = errors.New("the transaction index has changed or is missing")

// checkTxnIndex returns an error if the disk has changed a transaction index since this process wrote or first
// read it. RebuildIndexes or the next startup rebuilds the index.
func (l *Log) checkTxnIndex(st *logState, seg *segment.Segment) error {
	if !seg.HasAbortedTxns() || seg.TxnIndexIsIntact(l.store.now()) {
		return nil
	}
	if l.closed.Load() {
		return &ClosedError{l.Dir()}
	}
	if !l.isCurrent(st, seg) { // The index may have been truncated or removed on purpose.
		return ErrStale
	}
	l.verifier.MarkForRewrite(seg, errAbortSum)
	return l.wrapIOError("read", fmt.Errorf("segment %d: %w", seg.BaseOffset(), errAbortSum))
}
