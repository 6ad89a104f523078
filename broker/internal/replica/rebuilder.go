package replica

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/runbook"
)

// parallelRebuilds is how many throttled rebuilds copy at a time, and how many others. Each needs disk space for a log.
const parallelRebuilds = 4

// rebuilder runs the rebuilds of a broker. They do not wait for the next upkeep, because the ISR waits for them.
type rebuilder struct {
	wake chan struct{}
	mu   struct {
		sync.Mutex

		due map[*Partition]bool // False while a goroutine works on the replica.
	}
}

func newRebuilder() *rebuilder {
	b := &rebuilder{wake: make(chan struct{}, 1)}
	b.mu.due = map[*Partition]bool{}
	return b
}

// requestLocked makes run rebuild a replica. The caller holds p.owner.
func (b *rebuilder) requestLocked(p *Partition) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, known := b.mu.due[p]; !known {
		b.mu.due[p] = true
		select {
		case b.wake <- struct{}{}:
		default:
		}
	}
}

func (b *rebuilder) run(ctx context.Context, m *Manager) {
	var running sync.WaitGroup
	defer running.Wait()
	slotsByThrottle := map[bool]chan struct{}{
		false: make(chan struct{}, parallelRebuilds),
		true:  make(chan struct{}, parallelRebuilds),
	}
	rebuild := func(p *Partition) {
		r := m.NewRebuild(p, fetchWithinThrottle)
		defer r.Close()
		for pause := time.Duration(0); retry.Sleep(ctx, pause) == nil && ctx.Err() == nil && !b.release(p); {
			pause = copyInSlot(ctx, r, slotsByThrottle[isThrottled(p)])
			if !p.NeedsRebuild() {
				pause = 0
			}
		}
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-b.wake:
		}
		b.mu.Lock()
		for p, waits := range b.mu.due {
			if b.mu.due[p] = false; waits {
				running.Go(func() { rebuild(p) })
			}
		}
		b.mu.Unlock()
	}
}

// release forgets a replica and returns true, unless it still needs a rebuild.
func (b *rebuilder) release(p *Partition) bool {
	p.owner.Lock()
	defer p.owner.Unlock()
	if p.needsRebuildLocked() {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.mu.due, p)
	return true
}

// copyInSlot takes steps for as long as they make progress, and returns the pause before the next one.
func copyInSlot(ctx context.Context, r *Rebuild, slots chan struct{}) time.Duration {
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
	case <-ctx.Done():
		return 0
	}
	for {
		switch progress, err := r.Step(ctx); {
		case errors.Is(err, logdir.ErrFull):
			r.log(slog.LevelError, "replica cannot be rebuilt and stays out of the ISR; free disk space, or bring the partition's other replicas back",
				slog.Any("err", err), runbook.DiskFull.Attr())
			return retryFailedRepair
		case err != nil:
			r.log(slog.LevelWarn, "rebuild of a replica failed and will be retried; the replica stays out of the ISR", slog.Any("err", err))
			return retryFailedRepair
		case !progress:
			return r.p.opt.Timing.Backoff
		}
	}
}

// fetchWithinThrottle is Options.FetchCopy at the rate of a reassignment.
func fetchWithinThrottle(ctx context.Context, p *Partition, f state.FetchRequest) CopyResponse {
	limiter := p.opt.Throttles.Follower
	for isThrottled(p) && ctx.Err() == nil {
		bytes, wait := limiter.Allowance(time.Now())
		if bytes > 0 {
			res := p.opt.FetchCopy(ctx, p, f)
			limiter.Charge(time.Now(), len(res.Records))
			return res
		}
		_ = retry.Sleep(ctx, wait)
	}
	return p.opt.FetchCopy(ctx, p, f)
}

func isThrottled(p *Partition) bool {
	return p.Throttle().AppliesToFollower() && p.LeaderAndISR().Role == state.Follower
}
