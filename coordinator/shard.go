package coordinator

import (
	"math/rand/v2"
	"time"
)

// Record is one record of a shard's log. A nil Value is a tombstone: it deletes the key,
// and compaction may remove the record later.
type Record struct {
	Key, Value []byte
}

// RequestID identifies a caller that waits for the reply to an input. The runtime chooses it;
// a shard only stores it and copies it into a Reply. 0 means that no caller waits.
type RequestID uint64

// ShardCallContext holds the external values that a shard may use during one call: the time, a random
// source and the log end offset.
type ShardCallContext struct {
	// Now is the current time. It has a monotonic clock reading, so Sub and After never see
	// time go backwards while the shard stays loaded; timers rely on this. The wall-clock
	// time, which is written to logs, may go backwards.
	Now time.Time
	// Rand is the only source of randomness. Tests pass a seeded one.
	Rand *rand.Rand
	// NextOffset is the offset that the first record returned by this call will get.
	NextOffset int64
}

// Effects lists the actions that a shard asks the runtime to execute. The runtime first
// appends the records as one batch. Once all records that the shard had seen are committed, it
// sends the replies and then the messages in Sends. It drops replies for which no caller waits
// (To is 0), and sets the timers last.
type Effects struct {
	Records []Record
	// Within is the transaction to which the records belong. It is nil if the records are not
	// transactional.
	Within  *TxnIdentity
	Replies []Reply
	// Sends are messages for Options.Deliver, in order. A message is lost if the leadership
	// ends or the shard fails before delivery, so Shard.OnLoaded must resend every message that
	// must not be lost.
	Sends  []any
	Timers []Timer
}

// Reply is a shard's response to a waiting caller. The field To identifies the caller. Replying to
// the same caller twice is a bug.
type Reply struct {
	To   RequestID
	Body any
	Err  error
}

// Timer asks the runtime to call Shard.OnTimer with Key once the time At is reached. Each key
// has at most one timer: setting the key again replaces the timer, and a zero At cancels it.
type Timer struct {
	Key any // Must be comparable.
	At  time.Time
}

// RecordMetadata describes a replayed record: its place in the log and its producer.
type RecordMetadata struct {
	Offset      int64
	TimestampMs int64
	// ProducerID and ProducerEpoch are set for transactional records, and are -1 for other
	// records. Transactional records take effect only when ReplayMarker commits them.
	ProducerID    int64
	ProducerEpoch int16
}

// Shard is the state machine of one coordinator partition. One goroutine at a time calls its
// methods.
//
// A shard has two kinds of state. Only Replay and ReplayMarker change the persistent (hard) state,
// so replaying the log into a new shard restores it. The other methods may change the in-memory
// (soft) state, such as waiting callers and session timeouts. Soft state is lost when the shard
// moves to another broker.
//
// No method blocks, does I/O, starts a goroutine or reads a clock.
type Shard interface {
	// Step handles one input. t identifies the waiting caller. The shard returns the Reply for
	// t either from this call or from a later call.
	Step(m ShardCallContext, t RequestID, in any) Effects

	// OnAppendRejected is called instead of Replay if the log rejected the records that Step, OnTimer
	// or OnLoaded returned. Nothing was written, and the runtime drops the replies and timers of that
	// call. It executes the effects of OnAppendRejected instead, which must not contain records.
	//
	// After Step, the request ID and the input are the same values that Step received. After OnTimer,
	// they are 0 and the timer's key. After OnLoaded, they are 0 and nil.
	OnAppendRejected(m ShardCallContext, t RequestID, in any, err error) Effects

	// OnTimer is called when a timer that the shard set through Effects.Timers is due. The runtime
	// removes the timer before the call.
	OnTimer(m ShardCallContext, key any) Effects

	// Replay applies one record to the shard's persistent (hard) state. It is called while the
	// log is loaded, and after each append. An error means that the log is unreadable, and
	// stops the shard. The shard may keep the record's bytes, but must not modify them.
	Replay(at RecordMetadata, r Record) error

	// ReplayMarker ends a producer's transaction. If commit is true, the transaction's records
	// take effect now; otherwise they are discarded.
	ReplayMarker(producerID int64, epoch int16, commit bool)

	// OnLoaded lets the shard set its timers. It is called once, after the log was replayed and
	// before the first call of Step.
	OnLoaded(m ShardCallContext) Effects
}

// CommitListener is a Shard that needs to know which of its records are committed.
type CommitListener interface {
	// OnCommitted tells the shard that all records below the given offset are committed. The
	// offset never decreases. OnCommitted is not called while the shard handles an input.
	OnCommitted(committed int64)
}
