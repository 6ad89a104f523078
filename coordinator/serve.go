package coordinator

import (
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"time"

	"github.com/moldau-broker/moldau/internal/runbook"
)

// This file is the event loop of one shard. For each input, the loop calls the shard, appends the returned
// records to the log, and replays them into the shard at once. It does not wait for the commit before it takes
// the next input. Instead it holds the replies back until the log is committed up to that point, so a client
// never sees state that a failover could undo.
//
// A shard has no permanent goroutine. The goroutine that sets mu.running runs the loop, so an idle shard needs
// none.

// workItem is the work for one iteration of a shardActor's event loop. It holds either one queued
// input, or flags saying that records were committed or timers are due.
type workItem struct {
	commit, due bool
	job         queuedShardInput // job.ticket is 0 if the work item has no input.
}

// run handles up to rounds work items on the calling goroutine; -1 means no limit. If more work
// remains, run starts a new goroutine for it. The caller must have exclusive access to the
// coordinator's state (mu.running). The call ends that access.
func (a *shardActor) run(rounds int) {
	for ; rounds != 0; rounds-- {
		w, ok := a.takeNextWorkItem()
		if !ok {
			return
		}
		if err := a.runWithPanicRecovery(func() error { return a.runWorkItem(w) }); err != nil {
			a.failAndMaybeReloadShard(err)
			return
		}
	}
	if a.hasMoreWork() {
		go a.run(-1)
	}
}

// hasMoreWork reports whether work is pending. If not, it clears mu.running, which ends the
// caller's exclusive access to the coordinator's state.
func (a *shardActor) hasMoreWork() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.mu.phase == active && len(a.mu.queue) == 0 && !a.mu.commit && !a.mu.due {
		a.mu.running = false
		return false
	}
	return true
}

// takeNextWorkItem returns the next commit notification, due timer or queued request. Commit
// notifications come first, because they unblock the oldest requests.
//
// If there is no work, takeNextWorkItem ends the caller's exclusive access to the shard and returns
// false. The caller must not use the shard after that.
func (a *shardActor) takeNextWorkItem() (workItem, bool) {
	a.mu.Lock()
	if a.mu.phase == stopped {
		a.mu.Unlock()
		a.releaseResources()
		return workItem{}, false
	}
	defer a.mu.Unlock()
	w := workItem{commit: a.mu.commit, due: a.mu.due}
	a.mu.commit, a.mu.due = false, false
	if !w.commit && !w.due {
		if len(a.mu.queue) == 0 {
			a.mu.queue = nil // Frees the array, which may have grown during a burst.
			a.mu.running = false
			return w, false
		}
		w.job = a.mu.queue[0]
		a.mu.queue[0] = queuedShardInput{}
		a.mu.queue = a.mu.queue[1:]
	}
	return w, true
}

// runWorkItem handles one work item: a commit notification, due timers or an input. If it returns an
// error, the caller must discard the shard.
func (a *shardActor) runWorkItem(w workItem) error {
	if w.commit {
		if err := a.log.Err(); err != nil {
			return fmt.Errorf("the log failed: %w", err)
		}
		a.notifyCommitAndSendReplies()
	}
	_, isTimerCheck := w.job.in.(fireTimersRequest)
	if w.due || isTimerCheck {
		if err := a.fireDueTimers(); err != nil {
			return err
		}
	}
	if isTimerCheck {
		a.sendReply(Reply{To: w.job.ticket})
		return nil
	}
	if m, ok := w.job.in.(TxnMarker); ok {
		return a.writeTxnMarker(w.job.ticket, m)
	}
	if w.job.ticket != 0 {
		metrics := a.rt.opts.Metrics
		observeElapsedTime(metrics.QueueTime, w.job.queuedAt)
		defer observeElapsedTime(metrics.ProcessingTime, startDurationMeasurement(metrics.ProcessingTime))
		return a.callShardAndApplyEffects(w.job.ticket, w.job.in, func(call CallContext) Effects {
			return a.shard.Step(call, w.job.ticket, w.job.in)
		})
	}
	return nil
}

// fireDueTimers fires the timers that are due. A timer's handler may set a new timer that is already
// due. To avoid an endless loop, one call fires at most as many timers as the queue held at its
// start.
func (a *shardActor) fireDueTimers() error {
	a.alarmAt = time.Time{}
	now := a.newCallContext().Now
	for range len(a.timers.heap) {
		key, ok := a.timers.popDue(now)
		if !ok {
			break
		}
		if key == (commitTimeoutTimerKey{}) {
			a.failTimedOutReplies(now)
			continue
		}
		err := a.callShardAndApplyEffects(0, key, func(call CallContext) Effects { return a.shard.OnTimer(call, key) })
		if err != nil {
			return err
		}
	}
	a.scheduleNextTimer()
	return nil
}

// callShardAndApplyEffects runs one transition of the coordinator's state machine. It calls decide and
// executes the returned Effects: it appends the records, sets the timers, and queues the replies and
// outgoing messages.
func (a *shardActor) callShardAndApplyEffects(t RequestID, in any, decide func(CallContext) Effects) error {
	call := a.newCallContext()
	eff := decide(call)
	if eff.OverLimit != "" {
		a.rt.memory.reportRefusal(eff.OverLimit)
	}
	if len(eff.Records) > 0 {
		refused, err := a.appendAndReplay(call, eff)
		if err != nil {
			return err
		}
		if refused != nil {
			eff = RejectAppend(a.shard, a.newCallContext(), t, in, refused)
		}
	}
	a.reportMemory()
	a.applyEffects(call.Now, eff)
	return nil
}

// RejectAppend calls Shard.OnAppendRejected, and marks the reply to the rejected input as Immediate, as in
// Kafka. A log with too few in-sync replicas cannot commit its earlier records either, so a reply that waited
// for them would time out.
func RejectAppend(s Shard, call CallContext, id RequestID, in any, err error) Effects {
	eff := s.OnAppendRejected(call, id, in, err)
	if len(eff.Records) > 0 {
		panic(fmt.Sprintf("BUG: shard wrote %d records because an append was refused: %v", len(eff.Records), err))
	}
	for i, r := range eff.Replies {
		eff.Replies[i].Immediate = r.Immediate || r.To == id
	}
	return eff
}

// appendAndReplay appends eff.Records to the log and applies them to the shard. If the log rejects
// the records and writes nothing, the error is returned as refused, and the shard can keep running.
// Any other error is returned as err.
func (a *shardActor) appendAndReplay(call CallContext, eff Effects) (refused, err error) {
	recs := eff.Records
	base, err := a.appendRecords(call.Now, eff)
	if r, ok := errors.AsType[*AppendRejectedError](err); ok {
		a.rt.opts.Metrics.Refused.Inc()
		return r, nil
	}
	if err != nil {
		// The records may or may not be in the log, so the shard must be reloaded from it.
		return nil, fmt.Errorf("append %d records at offset %d: %w", len(recs), call.NextOffset, err)
	}
	if base != call.NextOffset {
		panic(fmt.Sprintf("BUG: records were decided for offset %d and appended at %d: somebody else writes to the shard's log", call.NextOffset, base))
	}
	at := RecordMetadata{TimestampMs: call.Now.UnixMilli(), ProducerID: -1, ProducerEpoch: -1}
	if w := eff.Within; w != nil {
		at.ProducerID, at.ProducerEpoch = w.ProducerID, w.Epoch
	}
	// Apply the records before they are committed, so that the next input builds on them. This is safe because
	// applyEffects delays all replies until the commit, and a new leader loads a new shard.
	for i, r := range recs {
		at.Offset = base + int64(i)
		if err := a.shard.Replay(at, r); err != nil {
			panic(fmt.Sprintf("BUG: shard cannot replay its own record at offset %d: %v", at.Offset, err))
		}
	}
	a.rt.opts.Metrics.Records.Add(float64(len(recs)))
	return nil, nil
}

// applyEffects sets the timers in eff and queues its replies and messages. These are sent as soon
// as all records written so far are committed, which may be immediately.
func (a *shardActor) applyEffects(now time.Time, eff Effects) {
	// A reply waits even if its input wrote nothing, because it may show uncommitted state.
	end := a.log.LogEndOffset()
	for _, r := range eff.Replies {
		switch {
		case r.To == 0:
		case r.Immediate:
			a.sendReply(r)
		default:
			a.parked = append(a.parked, pendingReplyOrMessage{end: end, since: now, reply: r})
		}
	}
	for _, message := range eff.Sends {
		a.parked = append(a.parked, pendingReplyOrMessage{end: end, send: message})
	}
	for _, t := range eff.Timers {
		a.timers.set(t.Key, t.At)
	}
	a.notifyCommitAndSendReplies()
	limit := a.rt.opts.CommitTimeout
	parked := limit > 0 && len(a.parked) > 0 && !a.timers.has(commitTimeoutTimerKey{})
	if parked {
		a.timers.set(commitTimeoutTimerKey{}, now.Add(limit))
	}
	if parked || len(eff.Timers) > 0 {
		a.scheduleNextTimer()
	}
}

// commitTimeoutTimerKey identifies the timer that fails requests whose records are not committed
// within CommitTimeout.
type commitTimeoutTimerKey struct{}

// failTimedOutReplies fails requests with ErrNotCommitted if their reply has waited at least
// Options.CommitTimeout for the log to commit. It then sets the timeout timer for the oldest reply
// that still waits.
func (a *shardActor) failTimedOutReplies(now time.Time) {
	limit := a.rt.opts.CommitTimeout
	for i := range a.parked {
		p := &a.parked[i]
		if p.reply.To == 0 {
			continue
		}
		if now.Sub(p.since) < limit {
			a.timers.set(commitTimeoutTimerKey{}, p.since.Add(limit))
			return
		}
		// The records stay in the log and in the state, because they may still commit.
		a.sendReply(Reply{To: p.reply.To, Err: ErrNotCommitted})
		p.reply.To = 0
	}
}

// notifyCommitAndSendReplies tells the coordinator's state machine how far its log is committed. It
// then sends the replies and messages that were waiting for this commit.
func (a *shardActor) notifyCommitAndSendReplies() {
	committed := a.log.CommittedOffset()
	if committed > a.published {
		a.published = committed
		if p, ok := a.shard.(CommitListener); ok {
			p.OnCommitted(committed)
		}
	}
	n := 0
	for n < len(a.parked) && a.parked[n].end <= a.published {
		if message := a.parked[n].send; message != nil {
			a.rt.opts.Deliver(a.partition, a.epoch, message)
		} else if a.parked[n].reply.To != 0 {
			a.sendReply(a.parked[n].reply)
		}
		a.parked[n] = pendingReplyOrMessage{}
		n++
	}
	a.parked = a.parked[n:]
	if len(a.parked) == 0 {
		a.parked = nil
	}
}

// sendReply delivers a reply to the caller that waits for it.
func (a *shardActor) sendReply(r Reply) {
	a.mu.Lock()
	defer a.mu.Unlock()
	w, ok := a.mu.waiters[r.To]
	if !ok {
		if a.mu.phase != active {
			return // All waiting callers have already received an error.
		}
		panic(fmt.Sprintf("BUG: shard answers ticket %d, which is answered already or was never given: %+v", r.To, r.Body))
	}
	delete(a.mu.waiters, r.To)
	w <- replyOrError{r.Body, r.Err}
}

// newCallContext returns the current time, the random source, the log end offset and the use of memory, for
// the next call into the shard.
func (a *shardActor) newCallContext() CallContext {
	return CallContext{Now: a.rt.opts.Now(), Rand: a.rand, NextOffset: a.log.LogEndOffset(), Memory: a.rt.memory.fill()}
}

// scheduleNextTimer sets a.alarm to fire at the earliest deadline in a.timers, so that one
// time.Timer serves all of them.
func (a *shardActor) scheduleNextTimer() {
	at, ok := a.timers.nextDeadline()
	if at.Equal(a.alarmAt) {
		return // The usual case: a heartbeat reset a timer other than the earliest one.
	}
	a.alarmAt = at
	switch {
	case !ok && a.alarm != nil:
		a.alarm.Stop()
	case !ok:
	case a.alarm == nil:
		a.alarm = time.AfterFunc(max(0, at.Sub(a.rt.opts.Now())), a.onTimerDue)
	default:
		a.alarm.Reset(max(0, at.Sub(a.rt.opts.Now())))
	}
}

// runWithPanicRecovery runs f and turns a panic into an error, so that a bug in one shard does not stop
// the others.
func (a *shardActor) runWithPanicRecovery(f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			a.rt.opts.Metrics.Panics.Inc()
			a.logger.LogAttrs(a.ctx, slog.LevelError, "coordinator panicked; please report this with the stack trace",
				slog.Any("panic", p), slog.String("stack", string(debug.Stack())), runbook.Bug.Attr())
			err = fmt.Errorf("coordinator panicked: %v", p)
		}
	}()
	return f()
}
