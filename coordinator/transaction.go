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
	// Guard is the verification guard of KIP-890. It proves to the log that this partition was added
	// to the transaction. This package does not interpret the value.
	Guard uint64
}

// TxnMarker is an input that ends a producer's transaction in a shard's log. The runtime appends
// the marker to the log and calls Shard.ReplayMarker instead of Shard.Step. The caller gets a nil
// reply, or the log's error if the log rejected the marker.
type TxnMarker struct {
	ProducerID int64
	Epoch      int16
	Commit     bool
	// CoordinatorEpoch is the epoch of the transaction coordinator. Version is the transaction
	// protocol version.
	CoordinatorEpoch int32
	Version          int16
}

// TxnLog is a Log that supports transactions. A shard needs one if it sets Effects.Within or
// receives TxnMarker inputs.
type TxnLog interface {
	Log

	// AppendTransactional writes the records as one batch of the transaction w. The rules of
	// Log.Append apply.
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

// writeTxnMarker appends a transaction marker to the log and applies it to the shard.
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
