package txn

import (
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A log that has lost its end gives the shard old epochs, and transactions that lack partitions. If the shard went on,
// it could hand out an epoch twice, and the second producer would commit the records of the first. Or it could stay
// below the epoch that the partitions know, which blocks the transactional id.
//
// So the shard retires a producer id that it cannot trust: it writes the highest epoch for it. That fences the producer,
// and the next InitProducerId gets a new producer id, also from Apache Kafka.
//
// That can take several steps, and a later shard is not told of the loss once the log has a new record. So the first new
// record says that there was a loss, and a later shard retires the rest.

// retireRetry is the delay after the log has refused a record while producer ids wait for their retirement.
const retireRetry = time.Second

// isRetired reports whether no client can use the producer id any more.
func (t *transaction) isRetired() bool { return t.epoch == maxEpoch && t.nextProducerID == noID }

// distrustAll marks all producer ids for retirement, because the log may have lost records.
func (s *Shard) distrustAll() {
	for id, e := range s.ids {
		if !e.isRetired() {
			s.distrusted[id] = struct{}{}
		}
	}
}

// beginRetirement runs when the shard is loaded. afterLoss is true if the log may have lost records, and has no new one.
func (s *Shard) beginRetirement(afterLoss bool) {
	if len(s.distrusted) == 0 {
		return
	}
	s.cfg.Logger.Warn("the log of transactions may have lost records, so its open transactions are aborted and its producers must start again",
		slog.Int("transactional_ids", len(s.distrusted)))
	s.flags.mustRecordLoss, s.before.mustRecordLoss = afterLoss, afterLoss
	s.retireDistrusted()
}

// retireDistrusted retires the distrusted producer ids. One whose markers are being written follows in completeTxn.
func (s *Shard) retireDistrusted() {
	size := 0
	for _, id := range slices.Sorted(maps.Keys(s.distrusted)) {
		if size >= maxStepBytes {
			s.setTimer(timerKey{kind: retireTimer}, 0)
			return
		}
		written := len(s.eff.Records)
		if e := s.lookupTxnState(id); e.written {
			s.completeTxn(e)
		} else {
			s.retire(e)
		}
		size += estimateRecordsSize(s.eff.Records[written:])
	}
}

// mayHaveCompleted reports whether a loaded shard must not send the markers of a prepared commit again. The lost records may have had
// its completion and the beginning of a later transaction. Before KIP-890 both have the same epoch, so a marker would
// commit the unfinished one. The partitions ask about their open transactions instead, and get a commit only with proof.
func (s *Shard) mayHaveCompleted(e *transactionalIDState) bool {
	_, isDistrusted := s.distrusted[e.id]
	return isDistrusted && e.status == prepareCommit && e.clientVersion < epochBump
}

// retire retires a producer id, and aborts its open transaction.
func (s *Shard) retire(e *transactionalIDState) {
	if e.isRetired() {
		return
	}
	s.distrusted[e.id] = struct{}{} // Until the record is in the log.
	next := *e
	next.epoch, next.last, next.prevProducerID = maxEpoch, noEpoch, noID
	switch {
	case e.isPreparingCommitOrAbort():
	case e.status == ongoing:
		s.prepareCommitOrAbort(&next, false, 0) // Version 0 needs no new producer id, so it cannot fail.
	default:
		next.status, next.startMs = empty, -1
		s.appendStateRecord(&next)
	}
}

// waitsForRetirement reports whether a request would use a distrusted producer id.
func (s *Shard) waitsForRetirement(in any) bool {
	if len(s.distrusted) == 0 {
		return false
	}
	_, ok := s.distrusted[transactionalIDOf(in)]
	return ok
}

// transactionalIDOf returns the transactional id that a request may change, or "".
func transactionalIDOf(in any) string {
	switch in := in.(type) {
	case AddPartitionsRequest:
		return in.TransactionalID
	case ClientRequest:
		switch req := in.Body.(type) {
		case *kmsg.InitProducerIDRequest:
			return *req.TransactionalID
		case *kmsg.EndTxnRequest:
			return req.TransactionalID
		}
	}
	return ""
}
