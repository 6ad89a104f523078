package txn

import (
	"log/slog"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// producerIDAndEpoch is a producer id and epoch from a request. The id is noID if the request has
// none.
type producerIDAndEpoch struct {
	id    int64
	epoch int16
}

// initProducerID handles InitProducerId (22), versions 0 to 5, with a transactional id. It
// aborts any open transaction of the previous producer, and then makes the client the current
// producer of the transactional id. From version 3 on (KIP-360) a client may send its current
// producer id and epoch. Such a client is fenced if another producer has replaced it.
func (s *Shard) initProducerID(q pendingRequest, req *kmsg.InitProducerIDRequest) {
	id, was := *req.TransactionalID, producerIDAndEpoch{req.ProducerID, req.ProducerEpoch}
	switch timeout := millisToDuration(req.TransactionTimeoutMillis); {
	case (was.id == noID) != (was.epoch == noEpoch), id == "":
		s.replyInitProducerID(q, req, noID, noEpoch, kerr.InvalidRequest.Code)
		return
	case timeout <= 0 || timeout > s.cfg.MaxTimeout:
		s.replyInitProducerID(q, req, noID, noEpoch, kerr.InvalidTransactionTimeout.Code)
		return
	}
	e := s.lookupTxnState(id)
	next, code, ok := s.stateAfterInitProducerID(e, id, was)
	switch {
	case !ok:
		s.deferUntilProducerIDsArrive(q)
		return
	case code != 0:
		s.replyInitProducerID(q, req, noID, noEpoch, code)
		return
	}
	next.status, next.topics = empty, nil
	next.timeoutMs = req.TransactionTimeoutMillis
	next.startMs, next.updateMs = -1, s.nowMs()
	s.appendStateRecord(next)
	s.replyInitProducerID(q, req, next.producerID, next.epoch, 0)
	s.cfg.Logger.Debug("producer was initialized", slog.String("transactional_id", id),
		slog.Int64("producer_id", next.producerID), slog.Int("epoch", int(next.epoch)))
}

// stateAfterInitProducerID returns the state of a transactional id after InitProducerId, or an error code. e
// is the current state. ok is false if a new producer id is needed and none is available.
func (s *Shard) stateAfterInitProducerID(e *transactionalIDState, id string, was producerIDAndEpoch) (next *transactionalIDState, code int16, ok bool) {
	switch {
	case e == nil && !s.admitNewID(id):
		return nil, kerr.PolicyViolation.Code, true
	case e == nil:
		// The transactional id is new or has expired, so ignore the producer id that the
		// client sends.
		pid, ok := s.allocateProducerID()
		return &transactionalIDState{
			transaction: transaction{id: id, producerID: pid, prevProducerID: noID, nextProducerID: noID},
			last:        noEpoch,
		}, 0, ok
	case e.isPreparingCommitOrAbort():
		// Check this case before isValidProducerID. If the producer id ran out of epochs when the
		// transaction ended, the client already uses a new producer id. isValidProducerID would
		// wrongly reject the new id until the transaction is complete.
		return nil, kerr.ConcurrentTransactions.Code, true
	case !e.isValidProducerID(was):
		return nil, kerr.ProducerFenced.Code, true
	case e.status == ongoing:
		if !s.abortAndFenceProducer(e) {
			return nil, 0, false
		}
		// The open transaction is now being aborted. The client retries until the abort is complete, and
		// then gets a higher epoch than the abort used.
		return nil, kerr.ConcurrentTransactions.Code, true
	case e.isEpochExhausted() && (was.id == noID || was.epoch == e.epoch):
		next, ok = s.stateWithNewProducerID(e, was)
		return next, 0, ok
	}
	next, code = e.withNextEpoch(was)
	return next, code, true
}

// isValidProducerID reports whether the producer id in an InitProducerId request is valid. The
// request may carry no id or the current id. It may also carry the previous id if that id ran out
// of epochs, because the client may have missed the new id.
func (e *transactionalIDState) isValidProducerID(was producerIDAndEpoch) bool {
	return was.id == noID || was.id == e.producerID || was.id == e.prevProducerID && was.epoch >= lastEpoch
}

// stateWithNewProducerID returns a copy of a transactional id's state with a new producer id and epoch
// 0. It is used when the old producer id has run out of epochs.
func (s *Shard) stateWithNewProducerID(e *transactionalIDState, was producerIDAndEpoch) (*transactionalIDState, bool) {
	pid, ok := s.allocateProducerID()
	if !ok {
		return nil, false
	}
	next := *e
	next.producerID, next.prevProducerID, next.epoch = pid, e.producerID, 0
	next.last = noEpoch
	if was.id != noID {
		next.last = e.epoch
	}
	return &next, true
}

// withNextEpoch returns a copy of the state with the producer epoch incremented. If the producer is
// retrying an increment that already happened, the epoch stays the same.
func (e *transactionalIDState) withNextEpoch(was producerIDAndEpoch) (*transactionalIDState, int16) {
	next := *e
	switch {
	case was.id != noID && was.epoch == e.last && was.epoch != e.epoch:
		return &next, 0 // A retry after a lost response.
	case was.id != noID && was.epoch != e.epoch:
		return nil, kerr.ProducerFenced.Code
	}
	next.prevProducerID = noID
	next.epoch, next.last = e.nextEpoch(), noEpoch
	if was.id != noID {
		next.last = e.epoch
	}
	return &next, 0
}

func (s *Shard) replyInitProducerID(q pendingRequest, req *kmsg.InitProducerIDRequest, id int64, epoch, code int16) {
	resp := req.ResponseKind().(*kmsg.InitProducerIDResponse)
	resp.ProducerID, resp.ProducerEpoch = id, epoch
	resp.ErrorCode = FencedCodeForVersion(code, req.Version, initFenced)
	s.reply(q.ticket, resp)
}
