package coordtest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// ShardSimulator is a test driver that runs one shard in the same way as coordinator.Runtime, but
// with a simulated clock. If an error would make the real runtime stop the shard, the simulator
// panics. Only one goroutine may use a simulator.
type ShardSimulator struct {
	// Log holds the shard's records.
	Log *Log
	// Replies holds the shard's replies, keyed by the request id that SubmitInput returned.
	Replies map[coordinator.RequestID]coordinator.Reply
	// OnEvent, if set, is called for each event.
	OnEvent func(SimulationEvent)
	// MemoryLimit, if not 0, is the limit in bytes for a shard that is a coordinator.MemoryUser.
	MemoryLimit int64

	newShard  func() coordinator.Shard
	shard     coordinator.Shard
	rand      *rand.Rand
	now       time.Time
	last      coordinator.RequestID
	timers    map[any]timer
	timerSeq  int
	pending   []pendingReplyOrMessage
	published int64 // The last offset given to OnCommitted.
}

// SimulationEvent is one event in a coordinator simulation: a fired timer, a written record, a reply or
// an outgoing message.
type SimulationEvent struct {
	Due    any // The key of a timer that fired.
	Record *coordinator.Record
	Offset int64 // The offset of Record.
	// Within is the transaction that contains Record; nil if there is none.
	Within *coordinator.TxnIdentity
	Reply  *coordinator.Reply
	Send   any
}

type timer struct {
	at  time.Time
	seq int
}

type pendingReplyOrMessage struct {
	end   int64
	reply coordinator.Reply
	send  any // If set, the entry is a message, not a reply.
}

// Start is the initial time of every ShardSimulator's simulated clock.
var Start = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// NewShardSimulator returns a simulator with a new shard that has loaded an empty log. Simulators
// with the same seed behave the same.
func NewShardSimulator(newShard func() coordinator.Shard, seed uint64) *ShardSimulator {
	m := &ShardSimulator{
		Log:      NewLog(),
		Replies:  make(map[coordinator.RequestID]coordinator.Reply),
		newShard: newShard,
		rand:     rand.New(rand.NewPCG(seed, seed)),
		now:      Start,
	}
	m.loadShard()
	return m
}

// Now returns the simulated time.
func (m *ShardSimulator) Now() time.Time { return m.now }

// Shard returns the current shard.
func (m *ShardSimulator) Shard() coordinator.Shard { return m.shard }

// SubmitInput passes an input to the shard. It returns the request id, which is the key of the
// reply in Replies.
func (m *ShardSimulator) SubmitInput(in any) coordinator.RequestID {
	m.last++
	t := m.last
	if marker, ok := in.(coordinator.TxnMarker); ok {
		m.appendMarker(t, marker)
		return t
	}
	m.callShardAndApplyEffects(t, in, func(at coordinator.CallContext) coordinator.Effects { return m.shard.Step(at, t, in) })
	return t
}

// SubmitAndGetReply passes an input to the shard and returns the reply. It returns false if the shard has
// not replied yet.
func (m *ShardSimulator) SubmitAndGetReply(in any) (coordinator.Reply, bool) {
	r, ok := m.Replies[m.SubmitInput(in)]
	return r, ok
}

// AdvanceClock advances the simulated clock by d. Each timer that becomes due fires when the clock
// reaches the timer's scheduled time.
func (m *ShardSimulator) AdvanceClock(d time.Duration) {
	until := m.now.Add(d)
	for fired := true; fired; {
		fired = m.FireNextTimer(until)
	}
	m.now = until
}

// FireNextTimer moves the clock to the next timer and fires it. It returns false if none is due by the given time.
func (m *ShardSimulator) FireNextTimer(until time.Time) bool {
	key, at, ok := m.nextTimer()
	if !ok || at.After(until) {
		return false
	}
	delete(m.timers, key)
	if at.After(m.now) {
		m.now = at
	}
	m.emitEvent(SimulationEvent{Due: key})
	m.callShardAndApplyEffects(0, key, func(at coordinator.CallContext) coordinator.Effects { return m.shard.OnTimer(at, key) })
	return true
}

// ShiftWallClock simulates a jump of the wall clock by d, which may be negative. The remaining time
// of each timer does not change.
func (m *ShardSimulator) ShiftWallClock(d time.Duration) {
	m.now = m.now.Add(d)
	for key, t := range m.timers {
		t.at = t.at.Add(d)
		m.timers[key] = t
	}
}

// CommitAll commits all records in the log, and sends the replies and messages that were waiting
// for the commit.
func (m *ShardSimulator) CommitAll() {
	m.Log.CommitAll()
	m.deliverRepliesAndMessages()
}

// ResumeCommits commits all records, now and later.
func (m *ShardSimulator) ResumeCommits() {
	m.Log.ResumeCommits()
	m.CommitAll()
}

// Failover simulates a leader change by loading the log into a new shard. Pending requests get
// no reply.
func (m *ShardSimulator) Failover() {
	m.pending = nil
	m.loadShard()
}

// ReplayIntoNewShard creates a new coordinator state machine (shard) and replays the log into it.
// It does not call the shard's OnLoaded method.
func (m *ShardSimulator) ReplayIntoNewShard() coordinator.Shard {
	shard := m.newShard()
	if err := ReplayLogIntoShard(shard, m.Log); err != nil {
		panic(fmt.Sprintf("replay: %v", err))
	}
	return shard
}

func (m *ShardSimulator) loadShard() {
	m.shard = m.ReplayIntoNewShard()
	m.timers = make(map[any]timer)
	m.published = -1
	m.deliverRepliesAndMessages()
	m.callShardAndApplyEffects(0, nil, m.shard.OnLoaded)
}

func (m *ShardSimulator) newCallContext() coordinator.CallContext {
	call := coordinator.CallContext{Now: m.now, Rand: m.rand, NextOffset: m.Log.LogEndOffset()}
	if user, ok := m.shard.(coordinator.MemoryUser); ok && m.MemoryLimit > 0 {
		call.Memory = coordinator.MemoryFill(user.MemoryBytes()) / coordinator.MemoryFill(m.MemoryLimit)
	}
	return call
}

func (m *ShardSimulator) callShardAndApplyEffects(t coordinator.RequestID, in any, decide func(coordinator.CallContext) coordinator.Effects) {
	eff := decide(m.newCallContext())
	if len(eff.Records) > 0 {
		base, err := m.appendRecords(eff)
		if refused, ok := errors.AsType[*coordinator.AppendRejectedError](err); ok {
			eff = coordinator.RejectAppend(m.shard, m.newCallContext(), t, in, refused)
		} else if err != nil {
			panic(fmt.Sprintf("append: %v", err))
		}
		for i, r := range eff.Records {
			at := coordinator.RecordMetadata{
				Offset: base + int64(i), TimestampMs: m.now.UnixMilli(), ProducerID: -1, ProducerEpoch: -1,
			}
			if w := eff.Within; w != nil {
				at.ProducerID, at.ProducerEpoch = w.ProducerID, w.Epoch
			}
			if err := m.shard.Replay(at, r); err != nil {
				panic(fmt.Sprintf("BUG: replay of own record: %v", err))
			}
			m.emitEvent(SimulationEvent{Record: &r, Offset: at.Offset, Within: eff.Within})
		}
	}
	for _, r := range eff.Replies {
		switch {
		case r.To == 0:
		case r.Immediate:
			m.pending = append([]pendingReplyOrMessage{{reply: r}}, m.pending...)
		default:
			m.pending = append(m.pending, pendingReplyOrMessage{end: m.Log.LogEndOffset(), reply: r})
		}
	}
	for _, message := range eff.Sends {
		m.pending = append(m.pending, pendingReplyOrMessage{end: m.Log.LogEndOffset(), send: message})
	}
	for _, t := range eff.Timers {
		if delete(m.timers, t.Key); !t.At.IsZero() {
			m.timerSeq++
			m.timers[t.Key] = timer{t.At, m.timerSeq}
		}
	}
	m.deliverRepliesAndMessages()
}

func (m *ShardSimulator) appendRecords(eff coordinator.Effects) (int64, error) {
	if eff.Within != nil {
		return m.Log.AppendTransactional(m.now, *eff.Within, eff.Records)
	}
	return m.Log.Append(m.now, eff.Records)
}

// appendMarker appends a transaction marker to the log and applies it to the state machine under
// test.
func (m *ShardSimulator) appendMarker(t coordinator.RequestID, marker coordinator.TxnMarker) {
	reply := coordinator.Reply{To: t}
	err := m.Log.AppendTxnMarker(m.now, marker)
	if refused, ok := errors.AsType[*coordinator.AppendRejectedError](err); ok {
		reply.Err, reply.Immediate = refused.Err, true
	} else if err != nil {
		panic(fmt.Sprintf("append: %v", err))
	} else {
		m.shard.ReplayTxnMarker(marker.ProducerID, marker.Epoch, marker.Commit)
	}
	m.callShardAndApplyEffects(t, marker, func(coordinator.CallContext) coordinator.Effects {
		return coordinator.Effects{Replies: []coordinator.Reply{reply}}
	})
}

// deliverRepliesAndMessages delivers the shard's pending replies and messages. Each is delivered only
// if the log records that it waits for are committed.
func (m *ShardSimulator) deliverRepliesAndMessages() {
	committed := m.Log.CommittedOffset()
	if p, ok := m.shard.(coordinator.CommitListener); ok && committed > m.published {
		p.OnCommitted(committed)
	}
	m.published = committed
	for len(m.pending) > 0 && m.pending[0].end <= committed {
		r, message := m.pending[0].reply, m.pending[0].send
		m.pending = m.pending[1:]
		if message != nil {
			m.emitEvent(SimulationEvent{Send: message})
			continue
		}
		if _, ok := m.Replies[r.To]; ok || r.To > m.last {
			panic(fmt.Sprintf("BUG: ticket %d answered twice or never given", r.To))
		}
		m.Replies[r.To] = r
		m.emitEvent(SimulationEvent{Reply: &r})
	}
}

func (m *ShardSimulator) emitEvent(e SimulationEvent) {
	if m.OnEvent != nil {
		m.OnEvent(e)
	}
}

// nextTimer returns the next timer to fire. Timers with the same time fire in the order in
// which they were set.
func (m *ShardSimulator) nextTimer() (key any, at time.Time, ok bool) {
	var best timer
	for k, t := range m.timers {
		if c := t.at.Compare(best.at); !ok || c < 0 || c == 0 && t.seq < best.seq {
			key, best, ok = k, t, true
		}
	}
	return key, best.at, ok
}

// ReplayLogIntoShard replays a log's records and markers into a shard.
func ReplayLogIntoShard(s coordinator.Shard, l *Log) error {
	return l.Replay(context.Background(), func(b batch.Batch) error {
		_, err := coordinator.ReplayBatch(s, b)
		return err
	})
}
