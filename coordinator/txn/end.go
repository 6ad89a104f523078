package txn

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// endEpochBump is the first EndTxn version in which the response carries the producer's
// next epoch.
const endEpochBump = 5

// endTxnRequest is the content of an EndTxn request.
type endTxnRequest struct {
	producerIDAndEpoch
	commit bool
}

// endTxnDecision says how to handle an EndTxn request. If end is true, the coordinator ends the
// transaction. Otherwise it only responds with code, which is 0 if the transaction already
// ended with the same outcome.
type endTxnDecision struct {
	end  bool
	code int16
}

// endTxn handles EndTxn (26), versions 0 to 5. It responds when the transaction's outcome is decided,
// and does not wait until the markers are written.
func (s *Shard) endTxn(q pendingRequest, req *kmsg.EndTxnRequest) {
	e, ask := s.lookupTxnState(req.TransactionalID), endTxnRequest{producerIDAndEpoch{req.ProducerID, req.ProducerEpoch}, req.Commit}
	var v endTxnDecision
	var version int16
	switch {
	case req.TransactionalID == "":
		v.code = kerr.InvalidRequest.Code
	case e == nil:
		v.code = kerr.InvalidProducerIDMapping.Code
	case req.Version >= endEpochBump:
		version, v = epochBump, e.decideEndTxnV2(ask)
	default:
		v = e.decideEndTxnV1(ask, q.in.(ClientRequest).Connection, s.cfg.NewestConnection())
	}
	switch {
	case v.end:
		done, ok := s.prepareCommitOrAbort(e, req.Commit, version)
		if !ok {
			s.deferUntilProducerIDsArrive(q)
			return
		}
		s.replyEndTxn(q, req, done.producerID, done.epoch, 0)
	case v.code == 0:
		if version < epochBump {
			// With one epoch for all transactions, a replaced coordinator would take the request for a retry, although
			// it belongs to a later transaction that is still open at the new coordinator.
			s.confirmLeadership()
		}
		s.replyEndTxn(q, req, e.producerID, e.epoch, 0)
	default:
		s.replyEndTxn(q, req, noID, noEpoch, v.code)
	}
}

// decideEndTxnV1 decides how to handle EndTxn from a client that keeps its epoch across transactions.
// With such a client, only its connection tells a delayed EndTxn of the previous transaction from an EndTxn of the
// current transaction, so decideEndTxnV1 also updates e.connections.
func (e *transactionalIDState) decideEndTxnV1(ask endTxnRequest, connection, newest uint64) endTxnDecision {
	switch {
	case ask.id != e.producerID:
		return endTxnDecision{code: kerr.InvalidProducerIDMapping.Code}
	case ask.epoch != e.epoch:
		return endTxnDecision{code: kerr.ProducerFenced.Code}
	case e.isPreparingCommitOrAbort(), e.status == ongoing && !e.connections.mayEnd(connection, newest):
		return endTxnDecision{code: kerr.ConcurrentTransactions.Code}
	case e.status == ongoing:
		return endTxnDecision{end: true}
	case e.status != empty && e.isCommittingOrCommitted() == ask.commit:
		e.connections.onRepeated(connection, newest)
		return endTxnDecision{}
	}
	return endTxnDecision{code: kerr.InvalidTxnState.Code}
}

// decideEndTxnV2 decides how to handle EndTxn from a client whose epoch increases with every
// transaction (KIP-890). It treats a request with the previous epoch as a retry after a lost
// response. It accepts an abort even if no transaction is open, because the client may not know
// whether one is open.
func (e *transactionalIDState) decideEndTxnV2(ask endTxnRequest) endTxnDecision {
	bumped := int(ask.epoch)+1 == int(e.epoch) && e.epoch != maxEpoch // maxEpoch comes from fencing, not from EndTxn.
	rotated := ask.id == e.prevProducerID && ask.epoch == lastEpoch && e.epoch == 0
	switch {
	case e.isPreparingCommitOrAbort():
		return endTxnDecision{code: kerr.ConcurrentTransactions.Code}
	case ask.id != e.producerID && !rotated:
		return endTxnDecision{code: kerr.InvalidProducerIDMapping.Code}
	}
	complete := e.status == completeCommit || e.status == completeAbort
	switch {
	case complete && (bumped || rotated):
		if e.isCommittingOrCommitted() == ask.commit {
			return endTxnDecision{}
		}
		return endTxnDecision{code: kerr.InvalidTxnState.Code}
	case ask.epoch != e.epoch:
		return endTxnDecision{code: kerr.ProducerFenced.Code}
	case e.status != ongoing && ask.commit:
		return endTxnDecision{code: kerr.InvalidTxnState.Code}
	}
	return endTxnDecision{end: true}
}

// prepareCommitOrAbort writes the PrepareCommit or PrepareAbort record for a transaction, and asks
// the broker to write the markers. done is the state that the transactional id will have after all
// markers are written. ok is false if a new producer id is needed and none is available.
func (s *Shard) prepareCommitOrAbort(e *transactionalIDState, commit bool, version int16) (done *transactionalIDState, ok bool) {
	next := *e
	next.status = prepareAbort
	if commit {
		next.status = prepareCommit
	}
	next.prevProducerID, next.nextProducerID = noID, noID
	next.clientVersion, next.updateMs = version, s.nowMs()
	if e.status != ongoing {
		next.startMs = s.nowMs() // No transaction was open, so it starts and ends now.
	}
	if version >= epochBump {
		if e.isEpochExhausted() {
			if next.nextProducerID, ok = s.allocateProducerID(); !ok {
				return nil, false
			}
		}
		// The markers carry the new epoch, so partitions reject late batches of this transaction (KIP-890).
		next.epoch, next.last = e.nextEpoch(), e.epoch
	}
	s.appendStateRecord(&next)
	if len(next.topics) == 0 {
		return s.completeTxn(&next), true
	}
	// The runtime sends this only after the Prepare record is committed. With earlier markers, the next
	// coordinator could abort a transaction that some partitions have committed (KIP-98).
	s.eff.Sends = append(s.eff.Sends, next.newWriteMarkersRequest(s.cfg.Load))
	return next.stateAfterCompletion(s.nowMs()), true
}

// abortAndFenceProducer aborts e's transaction and fences the producer by bumping the epoch to a
// value that no client has. ok is false if a new producer id is needed and none is available.
func (s *Shard) abortAndFenceProducer(e *transactionalIDState) (ok bool) {
	if version := s.cfg.Version(); version >= epochBump {
		_, ok = s.prepareCommitOrAbort(e, false, version)
		return ok
	}
	fenced := *e
	fenced.epoch, fenced.last = e.nextEpoch(), noEpoch
	_, ok = s.prepareCommitOrAbort(&fenced, false, 0)
	return ok
}

func (s *Shard) replyEndTxn(q pendingRequest, req *kmsg.EndTxnRequest, id int64, epoch, code int16) {
	resp := req.ResponseKind().(*kmsg.EndTxnResponse)
	resp.ProducerID, resp.ProducerEpoch = id, epoch
	resp.ErrorCode = FencedCodeForVersion(code, req.Version, endFenced)
	s.reply(q.ticket, resp)
}
