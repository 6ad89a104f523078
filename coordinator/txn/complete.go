package txn

import (
	"log/slog"
	"time"
)

// completeRetry is the pause before a refused record is written again that completes a
// transaction. The producer has to wait until then.
const completeRetry = 100 * time.Millisecond

// markers returns the markers of the transaction's partitions.
func (t *transaction) markers() Markers {
	return Markers{
		TransactionalID: t.id,
		ProducerID:      t.producerID,
		Epoch:           t.epoch,
		Commit:          t.willCommit(),
		Version:         t.clientVersion,
		Topics:          t.topics,
	}
}

// markersWritten completes a transaction, if it is still the current one of its id.
func (s *Shard) markersWritten(in Written) {
	e := s.ids[in.TransactionalID]
	if e == nil || !e.isPreparing() || e.producerID != in.ProducerID || e.epoch != in.Epoch {
		return
	}
	e.written = true
	s.completeTxn(e)
}

// completeTxn writes that a transaction is complete, and returns its new state.
func (s *Shard) completeTxn(e *entry) *entry {
	done := e.completed(s.nowMs())
	s.write(done)
	s.cfg.Logger.Debug("transaction was completed", slog.String("transactional_id", e.id),
		slog.Int64("producer_id", e.producerID), slog.Int("epoch", int(e.epoch)), slog.Bool("committed", e.willCommit()))
	return done
}

// completed returns the state of e after all markers are written. An exhausted producer
// id is replaced only now, because the markers carry the old one.
func (e *entry) completed(nowMs int64) *entry {
	done := *e
	done.status = completeAbort
	if e.willCommit() {
		done.status = completeCommit
	}
	if e.nextProducerID != noID {
		done.prevProducerID, done.producerID = e.producerID, e.nextProducerID
		done.nextProducerID, done.epoch = noID, 0
	}
	done.topics, done.updateMs, done.written = nil, nowMs, false
	return &done
}

// retryCompletion sets the timer that completes a transaction again after its record was
// refused.
func (s *Shard) retryCompletion(id string) {
	s.setTimer(timerKey{kind: completeTimer, id: id}, completeRetry)
}
