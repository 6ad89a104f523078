package coordinator

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/internal/runbook"
)

// reloadPause is the minimum time between two reloads of a failing shard. A shard that fails again
// within this time is taken offline. Without this limit, a shard that always fails would re-read
// its log forever.
const reloadPause = time.Hour

// actorState is the lifecycle state of a shardActor: loading, active, offline or stopped.
type actorState int8

const (
	loading actorState = iota // The log is being read.
	active                    // The shard handles inputs.
	offline                   // The shard failed twice and waits for the next election.
	stopped                   // The leadership has ended, or the runtime was closed.
)

// shardActor runs one shard (the state machine of a coordinator partition) during one leader epoch.
//
// The goroutine that sets mu.running is called the owner. Only the owner may use the shard and the
// fields declared after mu. The owner clears mu.running when it has no more work. Any goroutine that
// holds the lock may use the fields inside mu.
type shardActor struct {
	rt        *Runtime
	partition int32
	epoch     int32
	log       Log
	logger    *slog.Logger
	ctx       context.Context // Canceled when the leadership ends.
	cancel    context.CancelFunc
	done      chan struct{} // Closed when the actor has stopped and no goroutine runs it.

	mu struct {
		sync.Mutex
		phase    actorState
		err      error // Returned by submitInput while the phase is not active.
		running  bool
		queue    []queuedShardInput
		waiters  map[RequestID]chan<- replyOrError
		last     RequestID
		commit   bool          // The result of log.CommittedOffset or log.Err has changed.
		due      bool          // A timer is due.
		settled  chan struct{} // Closed when the phase is no longer loading.
		failedAt time.Time     // The time of the last failure; zero if there was none.
	}

	rand      *rand.Rand
	shard     Shard
	timers    timerQueue
	alarm     *time.Timer
	alarmAt   time.Time               // When alarm fires; zero if it is not set.
	parked    []pendingReplyOrMessage // Ordered by offset.
	published int64

	memoryBytes, memoryLimit int64 // What the actor has added to Runtime.memory.
}

// queuedShardInput is a request or event that waits for the coordinator's state machine to handle it.
type queuedShardInput struct {
	ticket   RequestID
	in       any
	queuedAt time.Time // Only for Metrics.QueueTime.
}

// pendingReplyOrMessage holds a reply or an outgoing message that must wait until the log is
// committed up to a given offset.
type pendingReplyOrMessage struct {
	end   int64
	since time.Time
	reply Reply // reply.To is set to 0 after the caller got a timeout error.
	send  any
}

func newShardActor(rt *Runtime, partition, epoch int32, log Log) *shardActor {
	a := &shardActor{
		rt:        rt,
		partition: partition,
		epoch:     epoch,
		log:       log,
		logger:    rt.opts.Logger.With(slog.Int("partition", int(partition)), slog.Int("epoch", int(epoch))),
		done:      make(chan struct{}),
		rand:      rt.newRand(partition, epoch),
		published: -1,
	}
	a.ctx, a.cancel = context.WithCancel(context.Background())
	a.mu.phase, a.mu.err = loading, ErrLoading
	a.mu.running = true // The goroutine that calls waitForPreviousActorAndLoad owns the shard first.
	a.mu.waiters = make(map[RequestID]chan<- replyOrError)
	a.mu.settled = make(chan struct{})
	if rt.opts.ShardMemory != nil {
		a.memoryLimit = rt.opts.ShardMemory()
		rt.memory.add(0, a.memoryLimit)
	}
	return a
}

// waitForPreviousActorAndLoad loads the coordinator's state from the log.
func (a *shardActor) waitForPreviousActorAndLoad(old *shardActor) {
	if old != nil {
		<-old.done // The actor of the previous leader epoch may still be appending to the log.
	}
	a.log.OnCommit(a.onCommit)
	a.loadShard()
}

// submitInput adds an input to the shard's queue and returns the channel that will receive the
// reply. If the shard is idle, submitInput handles the input before it returns.
func (a *shardActor) submitInput(in any) (<-chan replyOrError, error) {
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
	answers := make(chan replyOrError, 1)
	a.mu.last++
	a.mu.waiters[a.mu.last] = answers
	a.mu.queue = append(a.mu.queue, queuedShardInput{a.mu.last, in, startDurationMeasurement(a.rt.opts.Metrics.QueueTime)})
	wake := a.tryAcquireShardLocked()
	a.mu.Unlock()
	if wake {
		a.run(1)
	}
	return answers, nil
}

// onCommit is called when the log has committed more records or has failed. The event is processed
// on another goroutine, because the caller may hold the log's lock.
func (a *shardActor) onCommit() {
	a.mu.Lock()
	a.mu.commit = true
	wake := a.mu.phase == active && a.tryAcquireShardLocked()
	a.mu.Unlock()
	if wake {
		go a.run(-1)
	}
}

// onTimerDue is called when the earliest timer in the shard's timer queue is due.
func (a *shardActor) onTimerDue() {
	a.mu.Lock()
	a.mu.due = true
	wake := a.mu.phase == active && a.tryAcquireShardLocked()
	a.mu.Unlock()
	if wake {
		a.run(-1)
	}
}

// tryAcquireShardLocked gives the calling goroutine exclusive ownership of the shard. It returns false if
// another goroutine is already running the shard.
func (a *shardActor) tryAcquireShardLocked() bool {
	if a.mu.running {
		return false
	}
	a.mu.running = true
	return true
}

// stop stops the actor. Callers that wait for a reply get err immediately. If the shard is handling
// an input, stop does not interrupt it.
func (a *shardActor) stop(err error) {
	a.mu.Lock()
	a.cancel() // Under the lock, or a load that this ends would not see the new phase, and count as a failure.
	was := a.mu.phase
	if was == stopped {
		a.mu.Unlock()
		return
	}
	a.mu.phase, a.mu.err = stopped, err
	a.mu.queue = nil
	a.failPendingRequestsLocked(err)
	if was == loading {
		close(a.mu.settled)
	}
	wake := a.tryAcquireShardLocked()
	a.mu.Unlock()
	if wake {
		a.releaseResources()
	}
}

// releaseResources frees the resources of a stopped shardActor and closes the channel a.done. The
// actor's goroutine calls it just before exiting.
func (a *shardActor) releaseResources() {
	if a.alarm != nil {
		a.alarm.Stop()
	}
	a.log.OnCommit(nil)
	a.log, a.shard, a.parked, a.timers = nil, nil, nil, timerQueue{}
	a.rt.memory.add(-a.memoryBytes, -a.memoryLimit)
	close(a.done)
}

// failAndMaybeReloadShard drops the coordinator partition's in-memory state and fails all waiting
// requests. It then starts to reload the state from the log. There is no reload if this broker has
// lost the leadership, or if the previous failure was less than reloadPause ago.
//
// The caller must have exclusive access to the state (mu.running). The call ends that access.
func (a *shardActor) failAndMaybeReloadShard(err error) {
	if a.alarm != nil {
		a.alarm.Stop()
	}
	a.shard, a.parked, a.timers, a.alarmAt = nil, nil, timerQueue{}, time.Time{}
	a.reportMemory()
	a.published = -1 // The reloaded shard must be told the committed offset again.

	a.mu.Lock()
	if a.mu.phase == stopped {
		a.mu.Unlock()
		a.releaseResources()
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
	a.failPendingRequestsLocked(answer)
	switch {
	case again:
		a.mu.phase, a.mu.err = loading, ErrLoading
		go a.loadShard() // The new goroutine takes over the shard.
		return
	case lost:
		// The leadership was lost, so BecomeLeader or ResignLeadership will be called soon. Reloading the shard
		// now would be useless.
		a.mu.phase, a.mu.err = offline, ErrNotCoordinator
	default:
		a.mu.phase, a.mu.err = offline, fmt.Errorf("%w: partition %d is offline after a failure", ErrUnavailable, a.partition)
		a.logger.LogAttrs(a.ctx, slog.LevelError,
			"coordinator partition went offline after repeated failures; it is loaded again after the next leader election or a restart",
			slog.Any("err", err), runbook.NoCoordinator.Attr())
	}
	a.mu.running = false
}

func (a *shardActor) failPendingRequestsLocked(err error) {
	for t, w := range a.mu.waiters {
		delete(a.mu.waiters, t)
		w <- replyOrError{err: err}
	}
}

// loadDoneChan returns a channel that is closed when the actor is no longer loading its log, whether
// or not the load succeeded.
func (a *shardActor) loadDoneChan() <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.mu.settled
}
