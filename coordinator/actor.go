package coordinator

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"
)

// reloadPause is how soon after a failure a second one takes a shard offline. Otherwise a
// shard that fails on every load would read its log forever. After this time, loading has
// evidently helped.
const reloadPause = time.Hour

// phase is the state of an actor.
type phase int8

const (
	loading phase = iota // The log is being read.
	active               // The shard handles inputs.
	offline              // The shard failed twice and waits for the next election.
	stopped              // The election is over, or the runtime was closed.
)

// actor runs one shard during one election.
//
// The goroutine that sets mu.running owns the shard and all fields below mu, until it finds
// no more work and clears mu.running. Any goroutine that holds the lock may use the fields
// in mu.
type actor struct {
	rt        *Runtime
	partition int32
	epoch     int32
	log       Log
	logger    *slog.Logger
	ctx       context.Context // Ends with the election.
	cancel    context.CancelFunc
	done      chan struct{} // Closed when the actor has stopped and has no owner.

	mu struct {
		sync.Mutex
		phase    phase
		err      error // The error of post while the phase is not active.
		running  bool
		queue    []job
		waiters  map[Ticket]chan<- answer
		last     Ticket
		commit   bool          // Committed or Err of the log has changed.
		due      bool          // A timer is due.
		settled  chan struct{} // Closed when the phase is no longer loading.
		failedAt time.Time     // The last failure; zero if there was none.
	}

	rand      *rand.Rand
	shard     Shard
	timers    timers
	alarm     *time.Timer
	alarmAt   time.Time     // When alarm fires; zero if it is not set.
	parked    []parkedReply // Ordered by offset.
	published int64
}

// job is an input in the queue.
type job struct {
	ticket Ticket
	in     any
}

// parkedReply is a reply, or a message if send is not nil, that waits until the log is committed
// up to end.
type parkedReply struct {
	end   int64
	since time.Time
	reply Reply // To is 0 once it was answered because it waited too long.
	send  any
}

func newActor(rt *Runtime, partition, epoch int32, log Log) *actor {
	a := &actor{
		rt:        rt,
		partition: partition,
		epoch:     epoch,
		log:       log,
		logger:    rt.opts.Logger.With(slog.Int("partition", int(partition)), slog.Int("epoch", int(epoch))),
		done:      make(chan struct{}),
		rand:      newRand(),
		published: -1,
	}
	a.ctx, a.cancel = context.WithCancel(context.Background())
	a.mu.phase, a.mu.err = loading, ErrLoading
	a.mu.running = true // begin is the first owner.
	a.mu.waiters = make(map[Ticket]chan<- answer)
	a.mu.settled = make(chan struct{})
	return a
}

// begin loads the shard, after the actor of the previous election has ended: its last
// append may still be running.
func (a *actor) begin(old *actor) {
	if old != nil {
		<-old.done
	}
	a.log.OnCommit(a.onCommit)
	a.load()
}

// post adds an input to the queue and returns the channel for its answer. If the shard is
// idle, post handles the input before it returns.
func (a *actor) post(in any) (<-chan answer, error) {
	a.mu.Lock()
	if a.mu.phase != active {
		defer a.mu.Unlock()
		return nil, a.mu.err
	}
	if len(a.mu.queue) >= a.rt.opts.QueueLimit {
		a.mu.Unlock()
		a.rt.opts.Metrics.Rejected.Inc()
		return nil, fmt.Errorf("%w: %d inputs wait for partition %d", ErrUnavailable, a.rt.opts.QueueLimit, a.partition)
	}
	answers := make(chan answer, 1)
	a.mu.last++
	a.mu.waiters[a.mu.last] = answers
	a.mu.queue = append(a.mu.queue, job{a.mu.last, in})
	wake := a.wakeLocked()
	a.mu.Unlock()
	if wake {
		a.run(1)
	}
	return answers, nil
}

// onCommit is called when Committed or Err of the log has changed. It may be called while
// the log's lock is held, so another goroutine runs the shard.
func (a *actor) onCommit() {
	a.mu.Lock()
	a.mu.commit = true
	wake := a.mu.phase == active && a.wakeLocked()
	a.mu.Unlock()
	if wake {
		go a.run(-1)
	}
}

// onAlarm is called when a timer is due.
func (a *actor) onAlarm() {
	a.mu.Lock()
	a.mu.due = true
	wake := a.mu.phase == active && a.wakeLocked()
	a.mu.Unlock()
	if wake {
		a.run(-1)
	}
}

// wakeLocked makes the caller the owner if there is none.
func (a *actor) wakeLocked() bool {
	if a.mu.running {
		return false
	}
	a.mu.running = true
	return true
}

// stop ends the actor. Waiting callers get err at once; a running step completes.
func (a *actor) stop(err error) {
	a.cancel()
	a.mu.Lock()
	was := a.mu.phase
	if was == stopped {
		a.mu.Unlock()
		return
	}
	a.mu.phase, a.mu.err = stopped, err
	a.mu.queue = nil
	a.failWaitersLocked(err)
	if was == loading {
		close(a.mu.settled)
	}
	wake := a.wakeLocked()
	a.mu.Unlock()
	if wake {
		a.release()
	}
}

// release releases everything. The owner calls it last.
func (a *actor) release() {
	if a.alarm != nil {
		a.alarm.Stop()
	}
	a.log.OnCommit(nil)
	a.log, a.shard, a.parked, a.timers = nil, nil, nil, timers{}
	close(a.done)
}

// fail drops the shard. Waiting callers get an error, and the shard is loaded again unless
// it failed a short time ago. A lost leadership is not a failure. The owner calls fail and
// is not the owner afterwards.
func (a *actor) fail(err error) {
	if a.alarm != nil {
		a.alarm.Stop()
	}
	a.shard, a.parked, a.timers, a.alarmAt = nil, nil, timers{}, time.Time{}
	a.published = -1 // The next shard knows of no commit yet.

	a.mu.Lock()
	if a.mu.phase == stopped {
		a.mu.Unlock()
		a.release()
		return
	}
	defer a.mu.Unlock()
	lost := errors.Is(err, ErrNotCoordinator)
	now := time.Now()
	again := !lost && (a.mu.failedAt.IsZero() || now.Sub(a.mu.failedAt) >= reloadPause)
	answer := err
	if !lost {
		a.rt.opts.Metrics.Failures.Inc()
		a.mu.failedAt = now
		answer = fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	if was := a.mu.phase; was == loading && !again {
		close(a.mu.settled)
	} else if was != loading && again {
		a.mu.settled = make(chan struct{})
	}
	a.mu.queue = nil
	a.failWaitersLocked(answer)
	switch {
	case again:
		a.mu.phase, a.mu.err = loading, ErrLoading
		go a.load() // The new goroutine is the owner.
		return
	case lost:
		// The next election or resignation follows soon, so loading again now would be
		// useless.
		a.mu.phase, a.mu.err = offline, ErrNotCoordinator
	default:
		a.mu.phase, a.mu.err = offline, fmt.Errorf("%w: partition %d is offline after a failure", ErrUnavailable, a.partition)
		a.logger.LogAttrs(a.ctx, slog.LevelError,
			"shard went offline after failing again; it comes back when the partition is elected anew, or on restart",
			slog.Any("err", err))
	}
	a.mu.running = false
}

func (a *actor) failWaitersLocked(err error) {
	for t, w := range a.mu.waiters {
		delete(a.mu.waiters, t)
		w <- answer{err: err}
	}
}

// loadEnded returns a channel that is closed when the actor is no longer loading.
func (a *actor) loadEnded() <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.mu.settled
}
