package rebuild

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/runbook"
)

// parallelRebuilds is how many throttled rebuilds copy at a time, and how many others. Each needs disk space for a log.
const parallelRebuilds = 4

// retryFailed is the pause after an error, because the attempt may have copied gigabytes in vain.
const retryFailed = 20 * time.Second

// Options configure a Rebuilder. All are required, but only Run needs Fetch.
type Options struct {
	Replicas *replica.Manager
	Logger   *slog.Logger
	Fetch    FetchCopy
	// OnRepaired is called for a corrupt replica that a rebuild has replaced.
	OnRepaired func(old *replica.Partition)
}

// Rebuilder runs the rebuilds of a broker. They do not wait for the next upkeep, because the ISR waits for them.
type Rebuilder struct {
	Options

	wake chan struct{}
	mu   struct {
		sync.Mutex

		due map[*replica.Partition]bool // False while a goroutine works on the replica.
	}
}

// New returns a Rebuilder without work.
func New(o Options) *Rebuilder {
	b := &Rebuilder{Options: o, wake: make(chan struct{}, 1)}
	b.mu.due = map[*replica.Partition]bool{}
	return b
}

// Request makes Run rebuild a replica. It does not block.
func (b *Rebuilder) Request(p *replica.Partition) {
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

// Run does the requested rebuilds until ctx ends.
func (b *Rebuilder) Run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	slotsByThrottle := map[bool]chan struct{}{
		false: make(chan struct{}, parallelRebuilds),
		true:  make(chan struct{}, parallelRebuilds),
	}
	rebuild := func(p *replica.Partition) {
		r := b.NewRebuild(p, b.fetchWithinThrottle)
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
func (b *Rebuilder) release(p *replica.Partition) bool {
	if p.NeedsRebuild() {
		return false
	}
	b.mu.Lock()
	delete(b.mu.due, p)
	b.mu.Unlock()
	if p.NeedsRebuild() { // Request has ignored a call that came just before the deletion.
		b.Request(p)
	}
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
			return retryFailed
		case err != nil:
			r.log(slog.LevelWarn, "rebuild of a replica failed and will be retried; the replica stays out of the ISR", slog.Any("err", err))
			return retryFailed
		case !progress:
			return r.b.Replicas.Timing().Backoff
		}
	}
}

// fetchWithinThrottle is Options.Fetch at the rate of a reassignment.
func (b *Rebuilder) fetchWithinThrottle(ctx context.Context, p *replica.Partition, f state.FetchRequest) CopyResponse {
	limiter := b.Replicas.Throttles().Follower
	for isThrottled(p) && ctx.Err() == nil {
		bytes, wait := limiter.Allowance(time.Now())
		if bytes > 0 {
			res := b.Fetch(ctx, p, f)
			limiter.Charge(time.Now(), len(res.Records))
			return res
		}
		_ = retry.Sleep(ctx, wait)
	}
	return b.Fetch(ctx, p, f)
}

func isThrottled(p *replica.Partition) bool {
	return p.Throttle().AppliesToFollower() && p.LeaderAndISR().Role == state.Follower
}
