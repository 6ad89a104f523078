package compact

import (
	"cmp"
	"slices"

	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// TxnTracker tracks transactions while batches are read in order. It tells which batches were
// aborted, and whether a transaction still has records in the log when its marker is reached.
// The zero value is ready to use.
type TxnTracker struct {
	ahead     []producer.AbortedTxn // Aborted transactions not reached yet, ordered by first offset.
	aborted   map[int64]*abortedTxn
	committed map[int64]struct{} // Producers with a batch since their last marker.
}

type abortedTxn struct {
	producer.AbortedTxn

	seen bool // A batch of this transaction was seen, even an empty one.
}

// AddAbortedTxns registers the aborted transactions whose abort markers are in the batches that
// compaction reads next. Registering a transaction twice does no harm.
func (t *TxnTracker) AddAbortedTxns(list []producer.AbortedTxn) {
	t.ahead = append(t.ahead, list...)
	slices.SortFunc(t.ahead, func(a, b producer.AbortedTxn) int {
		return cmp.Or(cmp.Compare(a.First, b.First), cmp.Compare(a.Last, b.Last))
	})
	t.ahead = slices.Compact(t.ahead)
}

// trackAbortedTxnsUpTo moves the aborted transactions that begin at or below offset from the queue of
// upcoming transactions to the map of tracked transactions.
func (t *TxnTracker) trackAbortedTxnsUpTo(offset int64) {
	for len(t.ahead) > 0 && t.ahead[0].First <= offset {
		a := t.ahead[0]
		t.ahead = t.ahead[1:]
		if t.aborted == nil {
			t.aborted = make(map[int64]*abortedTxn)
		}
		if old := t.aborted[a.ProducerID]; old == nil || old.Last < a.First {
			t.aborted[a.ProducerID] = &abortedTxn{AbortedTxn: a}
		}
	}
}

// findAborted returns the aborted transaction to which a batch belongs, or nil. Unlike in Kafka, a transaction also ends
// if its marker does not come. Corruption may have taken that, and the producer's later transactions must stay.
func (t *TxnTracker) findAborted(b batch.Batch) *abortedTxn {
	if a := t.aborted[b.ProducerID()]; a != nil && b.BaseOffset() <= a.Last {
		return a
	}
	return nil
}

// TrackDataBatch reports whether a batch belongs to an aborted transaction.
func (t *TxnTracker) TrackDataBatch(b batch.Batch) (aborted bool) {
	t.trackAbortedTxnsUpTo(b.LastOffset())
	if !b.IsTransactional() {
		return false
	}
	if a := t.findAborted(b); a != nil {
		a.seen = true
		return true
	}
	if t.committed == nil {
		t.committed = make(map[int64]struct{})
	}
	t.committed[b.ProducerID()] = struct{}{}
	return false
}

// TrackControlBatch handles a transaction marker or another control batch. The first result is true if
// compaction has left no records of the marker's transaction. The second result, if not nil, is an
// aborted transaction that must be added to the transaction index.
func (t *TxnTracker) TrackControlBatch(b batch.Batch) (needless bool, entry *producer.AbortedTxn, err error) {
	t.trackAbortedTxnsUpTo(b.LastOffset())
	kind, ok, err := controlBatchType(b)
	switch {
	case err != nil:
		return false, nil, err
	case !ok: // An earlier compaction emptied this batch.
		return true, nil, nil
	}
	switch kind {
	case batch.ControlAbort:
		a := t.findAborted(b)
		delete(t.aborted, b.ProducerID())
		if a != nil && a.seen {
			return false, &a.AbortedTxn, nil
		}
		return true, nil, nil
	case batch.ControlCommit:
		_, seen := t.committed[b.ProducerID()]
		delete(t.committed, b.ProducerID())
		return !seen, nil, nil
	default:
		return false, nil, nil // A Raft control record, or an unknown type.
	}
}

// maxControlBytes limits the size of a control record. Brokers write only small, uncompressed
// control records.
const maxControlBytes = 1 << 10

// controlBatchType returns the type of the control record in b. The second result is false if the
// batch has no records.
func controlBatchType(b batch.Batch) (int16, bool, error) {
	it := b.Records(maxControlBytes)
	defer it.Close()
	if !it.Next() {
		return 0, false, it.Err()
	}
	kind, ok := batch.ParseControlType(it.Record().Key)
	if !ok {
		return -1, true, nil
	}
	return kind, true, nil
}
