package coordinator

import (
	"errors"
	"fmt"
	"time"
)

// TxnIdentity identifies the transaction to which Effects.Records belong. The records take effect
// when a TxnMarker commits the transaction, and are discarded if a TxnMarker aborts it.
type TxnIdentity struct {
	ProducerID int64
	Epoch      int16
	// Guard proves to the log that the transaction's coordinator knows of this partition
	// (KIP-890). It is opaque to this package.
	Guard uint64
}

// TxnMarker is an input that ends a producer's transaction in a shard's log. The runtime
// writes it like a record and calls ReplayMarker instead of Step. The reply is nil, or the
// error with which the log refused it.
type TxnMarker struct {
	ProducerID int64
	Epoch      int16
	Commit     bool
	// CoordinatorEpoch is the epoch of the transaction's coordinator, and Version the
	// transaction version.
	CoordinatorEpoch int32
	Version          int16
}

// TxnLog is a Log that supports transactions. It is required for shards that set
// Effects.Within or receive Markers.
type TxnLog interface {
	Log

	// AppendTransactional is like Append, but writes the records as part of the transaction w.
	AppendTransactional(now time.Time, w TxnIdentity, recs []Record) (base int64, err error)

	// AppendTxnMarker writes a transaction marker.
	AppendTxnMarker(now time.Time, m TxnMarker) error
}

// txnLog returns the actor's log as a TxnLog.
func (a *shardActor) txnLog() TxnLog {
	l, ok := a.log.(TxnLog)
	if !ok {
		panic(fmt.Sprintf("BUG: a shard of the %s coordinator takes part in a transaction, and its log cannot", a.rt.opts.Name))
	}
	return l
}

// appendRecords appends eff.Records to the log, as part of a transaction if eff.Within is set.
func (a *shardActor) appendRecords(now time.Time, eff Effects) (base int64, err error) {
	if eff.Within != nil {
		return a.txnLog().AppendTransactional(now, *eff.Within, eff.Records)
	}
	return a.log.Append(now, eff.Records)
}

// writeTxnMarker writes a transaction marker and replays it.
func (a *shardActor) writeTxnMarker(t RequestID, m TxnMarker) error {
	now := a.newCallContext().Now
	err := a.txnLog().AppendTxnMarker(now, m)
	if refused, ok := errors.AsType[*AppendRejectedError](err); ok {
		a.rt.opts.Metrics.Refused.Inc()
		a.applyEffects(now, Effects{Replies: []Reply{{To: t, Err: refused.Err}}})
		return nil
	}
	if err != nil {
		return fmt.Errorf("append the marker of producer %d: %w", m.ProducerID, err)
	}
	a.shard.ReplayMarker(m.ProducerID, m.Epoch, m.Commit)
	a.applyEffects(now, Effects{Replies: []Reply{{To: t}}})
	return nil
}
