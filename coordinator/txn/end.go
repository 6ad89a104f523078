package txn

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// endEpochBump is the first EndTxn version in which the response carries the producer's
// next epoch.
const endEpochBump = 5

// endRequest is the content of an EndTxn request.
type endRequest struct {
	producer
	commit bool
}

// endDecision is the decision about an EndTxn request. If end is false, code is the
// response's error code. It is 0 if the transaction already ended with the same outcome.
type endDecision struct {
	end  bool
	code int16
}

// endTxn handles EndTxn (26), versions 0 to 5. The response means that the outcome is
// decided; the markers are written later.
func (s *Shard) endTxn(q pendingRequest, req *kmsg.EndTxnRequest) {
	e, ask := s.get(req.TransactionalID), endRequest{producer{req.ProducerID, req.ProducerEpoch}, req.Commit}
	var v endDecision
	var version int16
	switch {
	case req.TransactionalID == "":
		v.code = kerr.InvalidRequest.Code
	case e == nil:
		v.code = kerr.InvalidProducerIDMapping.Code
	case req.Version >= endEpochBump:
		version, v = epochBump, e.decideEnd(ask)
	default:
		v = e.decideEndV1(ask)
	}
	switch {
	case v.end:
		done, ok := s.prepare(e, req.Commit, version)
		if !ok {
			s.waitForIDs(q)
			return
		}
		s.replyEnd(q, req, done.producerID, done.epoch, 0)
	case v.code == 0:
		s.replyEnd(q, req, e.producerID, e.epoch, 0)
	default:
		s.replyEnd(q, req, noID, noEpoch, v.code)
	}
}

// decideEndV1 decides for clients that keep their epoch from one transaction to the next. It
// cannot tell whether a delayed EndTxn belongs to the previous transaction.
func (e *entry) decideEndV1(ask endRequest) endDecision {
	switch {
	case ask.id != e.producerID:
		return endDecision{code: kerr.InvalidProducerIDMapping.Code}
	case ask.epoch != e.epoch:
		return endDecision{code: kerr.ProducerFenced.Code}
	case e.isPreparing():
		return endDecision{code: kerr.ConcurrentTransactions.Code}
	case e.status == ongoing:
		return endDecision{end: true}
	case e.status != empty && e.willCommit() == ask.commit:
		return endDecision{}
	}
	return endDecision{code: kerr.InvalidTxnState.Code}
}

// decideEnd decides for clients whose epoch increases with every transaction (KIP-890). A
// client that sends the previous epoch did not get the last response. A client that does
// not know whether a transaction is open may always abort.
func (e *entry) decideEnd(ask endRequest) endDecision {
	bumped := int(ask.epoch)+1 == int(e.epoch) && e.epoch != maxEpoch // maxEpoch comes from fencing, not from EndTxn.
	rotated := ask.id == e.prevProducerID && ask.epoch == lastEpoch && e.epoch == 0
	switch {
	case e.isPreparing():
		return endDecision{code: kerr.ConcurrentTransactions.Code}
	case ask.id != e.producerID && !rotated:
		return endDecision{code: kerr.InvalidProducerIDMapping.Code}
	}
	complete := e.status == completeCommit || e.status == completeAbort
	switch {
	case complete && (bumped || rotated):
		if e.willCommit() == ask.commit {
			return endDecision{}
		}
		return endDecision{code: kerr.InvalidTxnState.Code}
	case ask.epoch != e.epoch:
		return endDecision{code: kerr.ProducerFenced.Code}
	case e.status != ongoing && ask.commit:
		return endDecision{code: kerr.InvalidTxnState.Code}
	}
	return endDecision{end: true}
}

// prepare writes the outcome of e's transaction and sends the markers. It returns the
// state that e will have when all markers are written. ok is false if that needs a
// producer id and none is left.
func (s *Shard) prepare(e *entry, commit bool, version int16) (done *entry, ok bool) {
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
		if e.epochsExhausted() {
			if next.nextProducerID, ok = s.takeID(); !ok {
				return nil, false
			}
		}
		next.epoch, next.last = e.nextEpoch(), e.epoch
	}
	s.write(&next)
	if len(next.topics) == 0 {
		return s.completeTxn(&next), true
	}
	s.eff.Sends = append(s.eff.Sends, next.markers())
	return next.completed(s.nowMs()), true
}

// fence aborts e's transaction with an epoch that no client has, which fences its
// producer. ok is false if that needs a producer id and none is left.
func (s *Shard) fence(e *entry) (ok bool) {
	if version := s.cfg.Version(); version >= epochBump {
		_, ok = s.prepare(e, false, version)
		return ok
	}
	fenced := *e
	fenced.epoch, fenced.last = e.nextEpoch(), noEpoch
	_, ok = s.prepare(&fenced, false, 0)
	return ok
}

func (s *Shard) replyEnd(q pendingRequest, req *kmsg.EndTxnRequest, id int64, epoch, code int16) {
	resp := req.ResponseKind().(*kmsg.EndTxnResponse)
	resp.ProducerID, resp.ProducerEpoch = id, epoch
	resp.ErrorCode = fencedCode(code, req.Version, endFenced)
	s.reply(q.ticket, resp)
}
