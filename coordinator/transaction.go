package coordinator

import (
	"errors"
	"fmt"
	"time"
)

// Within identifies the transaction to which Effects.Records belong. The records take effect
// when a Marker commits the transaction, and are discarded if a Marker aborts it.
type Within struct {
	ProducerID int64
	Epoch      int16
	// Guard proves to the log that the transaction's coordinator knows of this partition
	// (KIP-890). It is opaque to this package.
	Guard uint64
}

// Marker is an input that ends a producer's transaction in a shard's log. The runtime
// writes it like a record and calls ReplayMarker instead of Step. The reply is nil, or the
// error with which the log refused it.
type Marker struct {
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

	// AppendWithin is like Append, but writes the records as part of the transaction w.
	AppendWithin(now time.Time, w Within, recs []Record) (base int64, err error)

	// AppendEnd writes a transaction marker.
	AppendEnd(now time.Time, m Marker) error
}

// txnLog returns the actor's log as a TxnLog.
func (a *actor) txnLog() TxnLog {
	l, ok := a.log.(TxnLog)
	if !ok {
		panic(fmt.Sprintf("BUG: a shard of the %s coordinator takes part in a transaction, and its log cannot", a.rt.opts.Name))
	}
	return l
}

// append appends eff.Records to the log, as part of a transaction if eff.Within is set.
func (a *actor) append(now time.Time, eff Effects) (base int64, err error) {
	if eff.Within != nil {
		return a.txnLog().AppendWithin(now, *eff.Within, eff.Records)
	}
	return a.log.Append(now, eff.Records)
}

// writeMarker writes a transaction marker and replays it.
func (a *actor) writeMarker(t Ticket, m Marker) error {
	now := a.moment().Now
	err := a.txnLog().AppendEnd(now, m)
	if refused, ok := errors.AsType[*RefusedError](err); ok {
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
