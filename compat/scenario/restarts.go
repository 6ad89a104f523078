package scenario

import (
	"context"
	"fmt"
	"time"
)

// brokerRestartBarrier lets parallel scenarios share one broker restart. The broker restarts when all
// running scenarios have requested a restart.
type brokerRestartBarrier struct {
	restart func(ctx context.Context) error

	free    chan struct{} // Acts as a lock for the fields below: receive to lock, send to unlock.
	playing int           // Number of running scenarios.
	waiting int           // Number of scenarios that wait for the restart.
	next    *pendingRestart
}

// pendingRestart is one pending broker restart that scenarios are waiting for.
type pendingRestart struct {
	done chan struct{}
	err  error // Valid after done is closed.
}

func newBrokerRestartBarrier(do func(ctx context.Context) error) *brokerRestartBarrier {
	r := &brokerRestartBarrier{restart: do, free: make(chan struct{}, 1), next: &pendingRestart{done: make(chan struct{})}}
	r.free <- struct{}{}
	return r
}

// withLock runs f while holding the lock r.free. If ctx ends before the lock is acquired, withLock
// returns the context's error.
//
// The holder of the lock may be restarting the broker, which is slow. The lock is therefore a channel
// and not a mutex, so that other callers can cancel their wait.
func (r *brokerRestartBarrier) withLock(ctx context.Context, f func()) error {
	select {
	case <-r.free:
		defer func() { r.free <- struct{}{} }()
		f()
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// beginScenario increments the number of running scenarios.
func (r *brokerRestartBarrier) beginScenario(ctx context.Context) error {
	return r.withLock(ctx, func() { r.playing++ })
}

func (r *brokerRestartBarrier) endScenario(ctx context.Context) {
	_ = r.withLock(context.WithoutCancel(ctx), func() {
		r.playing--
		r.restartIfAllScenariosWait(ctx)
	})
}

// waitForRestart waits until the broker has been restarted.
func (r *brokerRestartBarrier) waitForRestart(ctx context.Context) error {
	var mine *pendingRestart
	if err := r.withLock(ctx, func() {
		mine = r.next
		r.waiting++
		r.restartIfAllScenariosWait(ctx)
	}); err != nil {
		return err
	}
	select {
	case <-mine.done:
		return mine.err
	case <-ctx.Done():
	}
	_ = r.withLock(context.WithoutCancel(ctx), func() {
		if mine == r.next {
			r.waiting--
		}
	})
	return fmt.Errorf("while waiting for the other scenarios or the restart: %w", context.Cause(ctx))
}

// restartLimit is the timeout for a broker restart, including the wait until the broker
// responds again.
const restartLimit = 3 * time.Minute

// restartIfAllScenariosWait restarts the broker if every running scenario is waiting for a restart.
func (r *brokerRestartBarrier) restartIfAllScenariosWait(ctx context.Context) {
	if r.waiting == 0 || r.waiting < r.playing {
		return
	}
	// Ignore the cancellation of ctx, because ctx belongs to one scenario. Its timeout must not abort
	// a restart that other scenarios are also waiting for.
	r.next.err = r.restart(context.WithoutCancel(ctx))
	close(r.next.done)
	r.waiting, r.next = 0, &pendingRestart{done: make(chan struct{})}
}

// RestartBroker restarts the broker with the same address and data, and then closes the scenario's
// connections. The restart begins only when all running scenarios have requested it.
func (t *T) RestartBroker() {
	if t.restarts == nil {
		t.Fatalf("BUG: Scenario.Restarts must be true for a scenario that restarts the broker")
	}
	if t.watchdog != nil {
		t.watchdog.pause() // The restart has its own limit.
		defer t.watchdog.restart()
	}
	t.RequireNoError("restart of the broker", t.restarts.waitForRestart(t.ctx))
	t.CloseConnections()
}

// CloseConnections closes all connections. The next request opens a new one.
func (t *T) CloseConnections() {
	for _, c := range t.conns {
		_ = c.Close()
	}
	t.conns, t.main = nil, nil
}

// RunWhileBrokerStopped stops the broker under test, runs f, and starts the broker again. f can talk to
// the other brokers of the cluster. The scenario must set Scenario.Alone.
func (t *T) RunWhileBrokerStopped(f func()) {
	target := t.target
	if target.stop == nil || target.restarts == nil {
		t.Skipf("no commands to stop and restart the broker were given")
	}
	t.RequireNoError("stop the broker", target.stop(t.ctx))
	t.CloseConnections()
	target.stopped = true
	failed := t.runAndRecover(func(*T) { f() })
	target.stopped = false
	// Restart the broker even if this scenario has failed or timed out, because later
	// scenarios need it.
	t.RequireNoError("start the broker again", target.Restart(context.WithoutCancel(t.ctx)))
	if failed != nil {
		panic(failed)
	}
}
