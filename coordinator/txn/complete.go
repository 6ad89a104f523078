package txn

import (
	"log/slog"
	"time"
)

// completeRetry is the delay before the coordinator retries a failed write of a CompleteCommit or
// CompleteAbort record. The producer cannot start its next transaction until that write succeeds.
const completeRetry = 100 * time.Millisecond

// newWriteMarkersRequest returns the request to write commit or abort markers to the transaction's
// partitions.
func (t *transaction) newWriteMarkersRequest(load uint64) WriteMarkersRequest {
	return WriteMarkersRequest{
		TransactionalID: t.id,
		ProducerID:      t.producerID,
		Epoch:           t.epoch,
		Commit:          t.isCommittingOrCommitted(),
		Version:         t.clientVersion,
		Topics:          t.topics,
		Load:            load,
	}
}

// onMarkersWritten completes a transaction whose markers are all written, if it is still the
// current transaction of its transactional id.
func (s *Shard) onMarkersWritten(in MarkersWrittenEvent) {
	e := s.ids[in.TransactionalID]
	// A late event must not complete a newer transaction, whose markers would then never be written.
	if e == nil || !e.isPreparingCommitOrAbort() || e.producerID != in.ProducerID || e.epoch != in.Epoch {
		return
	}
	// The markers that this shard has asked for may still be on their way. With one epoch, they would end the next transaction.
	if in.Load != s.cfg.Load {
		return
	}
	if in.Outdated {
		s.distrusted[e.id] = struct{}{}
	}
	e.written = true
	s.completeTxn(e)
}

// completeTxn writes the record that marks a transaction as complete, and returns the new
// state.
func (s *Shard) completeTxn(e *transactionalIDState) *transactionalIDState {
	done := e.stateAfterCompletion(s.nowMs())
	s.appendStateRecord(done)
	if _, ok := s.distrusted[e.id]; ok {
		s.retire(done)
	}
	s.cfg.Logger.Debug("transaction was completed", slog.String("transactional_id", e.id),
		slog.Int64("producer_id", e.producerID), slog.Int("epoch", int(e.epoch)), slog.Bool("committed", e.isCommittingOrCommitted()))
	return done
}

// stateAfterCompletion returns the transaction's state after all markers are written. If the producer
// epoch has reached its maximum, the new state has a new producer id.
func (e *transactionalIDState) stateAfterCompletion(nowMs int64) *transactionalIDState {
	done := *e
	done.status = completeAbort
	if e.isCommittingOrCommitted() {
		done.status = completeCommit
	}
	if e.nextProducerID != noID { // The id cannot change earlier, because the markers need the old id.
		done.prevProducerID, done.producerID = e.producerID, e.nextProducerID
		done.nextProducerID, done.epoch = noID, 0
	}
	done.topics, done.updateMs, done.written = nil, nowMs, false
	return &done
}

// scheduleCompletionRetry schedules another attempt to write a transaction's completion record, after
// the log refused that record.
func (s *Shard) scheduleCompletionRetry(id string) {
	s.setTimer(timerKey{kind: completeTimer, id: id}, completeRetry)
}
