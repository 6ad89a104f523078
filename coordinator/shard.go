package coordinator

import (
	"math/rand/v2"
	"time"
)

// RequestID identifies a request whose sender waits for a reply. The Runtime assigns the id, and
// the coordinator's state machine copies it into the Reply. 0 means that no reply is expected.
type RequestID uint64

// CallContext holds the external values that a shard may use during one call: the time, a random
// source and the log end offset.
type CallContext struct {
	// Now is the current time. Timers rely on its monotonic clock reading, which never goes backwards.
	// Its wall-clock reading, which is written to logs, may go backwards.
	Now time.Time
	// Rand is the only source of randomness. Tests pass a seeded one.
	Rand *rand.Rand
	// NextOffset is the log end offset. The next record that the coordinator writes gets this offset.
	NextOffset int64
	// AfterLoss is true in the call of OnLoaded if the log may lack records that were committed.
	AfterLoss bool
	// Memory tells how much of their memory limit the shards of this process use together. See MemoryUser.
	Memory MemoryFill
}

// Effects lists the actions that a coordinator state machine (Shard) asks the runtime to perform:
//   - The runtime first appends Records to the log as one batch.
//   - It then sets the Timers.
//   - When Records and all earlier records are committed, it delivers Replies and then Sends. It
//     drops a reply whose To field is 0, because no caller waits for that reply.
type Effects struct {
	Records []Record
	// Within is the transaction to which the records belong. It is nil if the records are not
	// transactional.
	Within  *TxnIdentity
	Replies []Reply
	// Sends lists outgoing messages, which the runtime passes to Options.Deliver in order. Undelivered
	// messages are lost if this broker stops leading the partition or the Shard fails. Shard.OnLoaded
	// must therefore send all essential messages again.
	Sends  []any
	Timers []TimerUpdate
	// OverLimit is the group id or transactional id for which the shard has refused to use more memory, if any.
	// The runtime counts and logs such refusals.
	OverLimit string
}

// Reply is a shard's response to a waiting caller. The field To identifies the caller. Replying to
// the same caller twice is a bug.
type Reply struct {
	To   RequestID
	Body any
	Err  error
	// Immediate sends the reply without waiting for a commit. Such a reply must not depend on uncommitted
	// records.
	Immediate bool
}

// TimerUpdate asks the runtime to call Shard.OnTimer with Key once the time At is reached. Each key
// has at most one timer: setting the key again replaces the timer, and a zero At cancels it.
type TimerUpdate struct {
	Key any // Must be comparable.
	At  time.Time
}

// RecordMetadata describes a replayed record: its place in the log and its producer.
type RecordMetadata struct {
	Offset      int64
	TimestampMs int64
	// ProducerID and ProducerEpoch are set for transactional records, and are -1 for other records.
	// Transactional records take effect only when Shard.ReplayTxnMarker commits them.
	ProducerID    int64
	ProducerEpoch int16
}

// Shard is the state machine of one coordinator partition. One goroutine at a time calls its methods.
//
// A shard has two kinds of state. Only Replay and ReplayTxnMarker change the persistent (hard) state,
// so replaying the log into a new shard restores it. The other methods may change the in-memory
// (soft) state, such as waiting callers and session timeouts. Soft state is lost when the shard moves
// to another broker.
//
// No method blocks, does I/O, starts a goroutine or reads a clock.
type Shard interface {
	// Step handles one input, such as a client request. The RequestID identifies the caller that waits
	// for the Reply. The Reply may be in the Effects returned by this call or by a later call.
	Step(call CallContext, id RequestID, in any) Effects

	// OnAppendRejected is called if the log rejected the records returned by Step, OnTimer or
	// OnLoaded. Nothing was written, so the runtime does not call Replay. The runtime discards the
	// Effects that held the records, and executes the Effects from OnAppendRejected instead. These
	// new Effects must not contain records. The reply to "id" leaves at once (see RejectAppend), so it
	// must not show uncommitted state.
	//
	// The arguments depend on the method that returned the rejected records:
	//   - Step: "id" and "in" are the same as in that call.
	//   - OnTimer: "id" is 0, and "in" is the timer's key.
	//   - OnLoaded: "id" is 0, and "in" is nil.
	OnAppendRejected(call CallContext, id RequestID, in any, err error) Effects

	// OnTimer is called when a timer that the shard set through Effects.Timers is due. The runtime
	// removes the timer before the call.
	OnTimer(call CallContext, key any) Effects

	// Replay applies one record to the shard's persistent (hard) state. It is called while the
	// log is loaded, and after each append. An error means that the log is unreadable, and
	// stops the shard. The shard may keep the record's bytes, but must not modify them.
	Replay(at RecordMetadata, r Record) error

	// ReplayTxnMarker ends a producer's transaction. If commit is true, the transaction's records
	// take effect now; otherwise they are discarded.
	ReplayTxnMarker(producerID int64, epoch int16, commit bool)

	// OnLoaded lets the shard set its timers. It is called once, after the log was replayed and
	// before the first call of Step.
	OnLoaded(call CallContext) Effects
}

// CommitListener is an optional interface. A Shard implements it to be notified when the records
// that it wrote are committed.
type CommitListener interface {
	// OnCommitted tells the shard that all records below the given offset are committed. The
	// offset never decreases. OnCommitted is not called while the shard handles an input.
	OnCommitted(committed int64)
}
