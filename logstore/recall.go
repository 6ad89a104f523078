package logstore

import (
	"errors"
	"log/slog"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// recallBytes limits how much of the log one request searches, because appends wait for it.
const recallBytes = 64 << 20

// ErrSearchUnfinished means that the log does not know yet whether it already has a producer's batch. The producer must
// retry, and the search then continues. It maps to REQUEST_TIMED_OUT.
var ErrSearchUnfinished = errors.New("the log is still being searched for an earlier copy of the batch")

// TieredBatches reads the batches of a log that have left its disk.
type TieredBatches interface {
	// ForEachTieredBatch calls visit for the batches with offsets in [from, to), until visit returns false. It does not wait, and
	// returns ErrSearchUnfinished while it is loading them.
	ForEachTieredBatch(from, to int64, visit func(batch.Batch) bool) error
}

// SetTieredBatches lets the log search the bucket for a batch that a producer repeats.
func (l *Log) SetTieredBatches(t TieredBatches) { l.tieredBatches.Store(&t) }

// recallEarlierBatches reads the log backwards if b may repeat a batch that a producer snapshot has left out; see
// producer.Recall. Few producers ever need that, so a start reads nothing for it. The caller holds l.writer.
func (l *Log) recallEarlierBatches(b batch.Batch, maxBytes int) error {
	l.mu.Lock()
	r := l.mu.producers.StartRecall(b)
	l.mu.Unlock()
	st, left := l.state.Load(), maxBytes
	lowest, bucket := st.firstOffset(), l.tieredBatches.Load()
	if bucket != nil {
		lowest = min(lowest, l.StartOffset())
	}
	if r == nil || r.Below <= lowest {
		return nil
	}
	for step := int64(1); r.Below > lowest; step *= 2 {
		from := max(r.Below-step, lowest)
		see := func(stored batch.Batch) bool {
			r.See(stored)
			if stored.NextOffset() <= r.Below { // A batch that ends later was counted in an earlier range.
				left -= stored.Size()
			}
			return left > 0
		}
		if r.Below <= st.firstOffset() {
			if err := (*bucket).ForEachTieredBatch(from, r.Below, see); err != nil {
				return err
			}
		} else {
			from = max(from, st.firstOffset())
			if err := st.list().ForEachBatch(from, r.Below, true, see); err != nil {
				return l.wrapIOError("read", err)
			}
		}
		if left <= 0 && step > 1 { // The first range has at most one batch, so each request makes progress.
			return ErrSearchUnfinished
		}
		l.mu.Lock()
		goOn := l.mu.producers.AddRecalled(r, from)
		l.mu.Unlock()
		if !goOn {
			return nil
		}
	}
	l.store.logger.Warn("a producer retried a batch that is no longer in the log; it may write the records twice",
		slog.String("dir", l.Dir()), slog.Int64("producer_id", b.ProducerID()), slog.Int("sequence", int(b.BaseSequence())))
	return nil
}

// checkNoCopyIsHidden returns an error if the producer state may lack an earlier copy of a producer's batch, so that a retry would be
// appended again. The state lacks the batches of a corrupt range that it was rebuilt across, and those in the bucket if the log has
// lost its snapshots. The producer retries until the state is complete. refusal is what the state says about the batch.
func (l *Log) checkNoCopyIsHidden(b batch.Batch, refusal error) error {
	isUncertain := l.state.Load().activeSegment().TxnUncertainty() != nil
	if b.ProducerID() < 0 || !isUncertain && !l.HasLostProducers() {
		return nil
	}
	from := int64(0)
	l.mu.Lock()
	if e, ok := l.mu.producers.LookupProducer(b.ProducerID()); ok && refusal == nil { // It continues the last known batch.
		from = e.LastOffset + 1
	}
	l.mu.Unlock()
	if corrupt := l.CorruptionFrom(from); corrupt != nil && isUncertain {
		return corrupt
	} else if from == 0 && l.HasLostProducers() {
		return ErrSearchUnfinished
	}
	return nil
}
