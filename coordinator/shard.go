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

// Ticket identifies a caller that waits for the reply to an input. The runtime chooses it;
// a shard only stores it and copies it into a Reply. 0 means that no caller waits.
type Ticket uint64

// Moment is what a shard knows of the outside world during one step.
type Moment struct {
	// Now is the time of the step. It has a monotonic clock reading, so Sub and After never
	// see time go backwards between the steps of one load, and timers rely on that. The
	// wall-clock time, which is written to logs, may go backwards.
	Now time.Time
	// Rand is the only source of randomness. Tests pass a seeded one.
	Rand *rand.Rand
	// NextOffset is the offset of the first record that this step writes.
	NextOffset int64
}

// Effects lists what a step wants done. The runtime appends the records first, as one
// batch. It sends the replies, and then the messages in Sends, once all records that the
// shard had seen are committed. It drops replies without a ticket, and sets the timers
// last.
type Effects struct {
	Records []Record
	// Within is the transaction to which the records belong; nil for none.
	Within  *Within
	Replies []Reply
	// Sends are messages for Options.Deliver, in order. A message is lost if the election
	// ends or the shard fails before it is delivered, so Loaded must send what may not be
	// lost again.
	Sends  []any
	Timers []Timer
}

// Reply answers one ticket. A second reply to a ticket is a bug.
type Reply struct {
	To   Ticket
	Body any
	Err  error
}

// Timer asks for a call of Fired with Key at or after At. Each key has one timer: setting
// it again replaces it, and the zero time cancels it.
type Timer struct {
	Key any // Must be comparable.
	At  time.Time
}

// At describes a replayed record: its place in the log and its producer.
type At struct {
	Offset      int64
	TimestampMs int64
	// ProducerID and ProducerEpoch are set for records of a transaction, which do not count
	// until ReplayMarker commits them; -1 for other records.
	ProducerID    int64
	ProducerEpoch int16
}

// Shard is the state machine of one coordinator partition. One goroutine at a time calls
// its methods.
//
// A shard has two kinds of state. Only Replay and ReplayMarker change its hard state, so
// replaying the log into a new shard restores it. Soft state, such as waiting callers and
// session timeouts, is lost when the shard moves; the other methods may change it.
//
// No method blocks, does I/O, starts a goroutine or reads a clock.
type Shard interface {
	// Step handles one input. The shard answers t with a Reply of this step or of a later
	// one.
	Step(m Moment, t Ticket, in any) Effects

	// Refused is called instead of Replay if the log refused the records of a step. Nothing
	// was written, and the replies and timers of that step are dropped; the effects of
	// Refused replace them and must not contain records. t and in are those of Step; after
	// Fired they are 0 and the timer's key, after Loaded 0 and nil.
	Refused(m Moment, t Ticket, in any, err error) Effects

	// Fired is called when a timer is due. The timer is no longer set.
	Fired(m Moment, key any) Effects

	// Replay applies one record to the hard state: during a load, and after each append. An
	// error means that the log is unreadable, and stops the shard. The shard may keep the
	// record's bytes, but must not modify them.
	Replay(at At, r Record) error

	// ReplayMarker ends a producer's transaction. If commit is true, its records count from
	// now on, otherwise never.
	ReplayMarker(producerID int64, epoch int16, commit bool)

	// Loaded is called once, after the log was replayed and before the first step, to set
	// timers.
	Loaded(m Moment) Effects
}

// Publisher is a Shard that needs to know which of its records are committed.
type Publisher interface {
	// Published reports that all records below committed are committed. The offset never
	// decreases. It is not called during a step.
	Published(committed int64)
}
