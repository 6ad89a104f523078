// Package cleaner compacts the logs of a data directory, like Kafka's LogCleaner. It does the reads and writes, and
// package logstore/compact has the rules.
//
// A Cleaner runs one Pass at a time. A Pass takes the dirtiest log until none needs compaction, and a Round does the work
// on each: it maps the keys, writes the surviving batches to .cleaned files, and asks the log to put these in place of
// their sources. The log does that with a Swap. log.go has all that the package knows of a log.
package cleaner

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"iter"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/logstore/compact"
	"github.com/moldau-broker/moldau/logstore/internal/logerr"
)

// Store is what a Cleaner needs of its data directory.
type Store interface {
	Dir() string
	// Logs returns the logs in an order that repeats.
	Logs() iter.Seq[Log]
	// WriteCheckpoint stores Progress.Compacted of all logs.
	WriteCheckpoint() error
	// ObserveLogs gets the highest dirty ratio, and the number of logs that are skipped because of a fault.
	ObserveLogs(ratio float64, corrupt int)
	ObserveRound(stats compact.Stats, took time.Duration)
}

// Cleaner compacts the logs of one store. Any goroutine may call its methods.
type Cleaner struct {
	store  Store
	logger *slog.Logger
	secret [16]byte      // For hashing record keys; see compact.NewOffsetMap.
	turn   chan struct{} // Holds a token while logs are compacted.
}

// New returns a cleaner. It uses random only during the call.
func New(store Store, logger *slog.Logger, random *rand.Rand) *Cleaner {
	c := &Cleaner{store: store, logger: logger, turn: make(chan struct{}, 1)}
	binary.NativeEndian.PutUint64(c.secret[:], random.Uint64())
	binary.NativeEndian.PutUint64(c.secret[8:], random.Uint64())
	return c
}

// Run calls CompactNow and then waits for Config.Backoff, until ctx ends.
func (c *Cleaner) Run(ctx context.Context, settings func() Config) {
	for ctx.Err() == nil {
		cfg := settings().withDefaults()
		c.CompactNow(ctx, cfg)
		_ = retry.Sleep(ctx, cfg.Backoff)
	}
}

// CompactNow runs a pass, after the one that is already running.
func (c *Cleaner) CompactNow(ctx context.Context, cfg Config) {
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
		c.NewPass(ctx, cfg).Run()
	case <-ctx.Done():
	}
}

// Pass is one visit to all logs. Only one goroutine may use it.
type Pass struct {
	ctx     context.Context
	cleaner *Cleaner
	config  Config
	pace    byteRateLimiter
	failed  map[Log]bool // The next pass tries them again.
}

// NewPass returns a pass that stops when ctx ends.
func (c *Cleaner) NewPass(ctx context.Context, cfg Config) *Pass {
	cfg = cfg.withDefaults()
	return &Pass{ctx: ctx, cleaner: c, config: cfg, pace: byteRateLimiter{bytesPerSecond: cfg.BytesPerSecond}, failed: map[Log]bool{}}
}

// Run compacts logs until none needs compaction.
func (p *Pass) Run() {
	c := p.cleaner
	for p.ctx.Err() == nil {
		round := p.planDirtiest()
		if round != nil && round.Execute() != nil {
			p.failed[round.log] = true
		}
		if err := c.store.WriteCheckpoint(); err != nil {
			c.logger.Warn("cleaner checkpoint not written, logs may be compacted again after a restart",
				slog.String("dir", c.store.Dir()), slog.Any("err", err))
		}
		if round == nil {
			return
		}
	}
}

// planDirtiest returns a round for the log with the highest dirty ratio, or nil if no log needs compaction.
func (p *Pass) planDirtiest() (best *Round) {
	c := p.cleaner
	now, ratio, corrupt := time.Now(), 0.0, 0
	for l := range c.store.Logs() {
		// Compaction would hide a corrupt range, or trust a wrong index.
		if v := l.Verifier(); l.Progress().HasGivenUp() || v.CorruptionFrom(0) != nil || v.NeedsRewrite() {
			corrupt++
			continue
		}
		if !l.MayCompact() || p.failed[l] {
			continue
		}
		r, err := p.PlanRound(l, now)
		if err != nil {
			p.failed[l] = true
			if !errors.Is(err, logerr.ErrStale) { // Ignore a file that retention has just removed.
				c.logger.Warn("log cannot be compacted, trying again later", slog.String("dir", l.SegmentDir().Path()), slog.Any("err", err))
			}
			continue
		}
		ratio = max(ratio, r.Plan.DirtyRatio())
		if !r.Plan.ShouldRun(r.settings.Settings) {
			continue
		}
		// The names decide between equal ratios, so that a run can be repeated.
		if best == nil || cmp.Or(cmp.Compare(best.Plan.DirtyRatio(), r.Plan.DirtyRatio()), cmp.Compare(l.Name(), best.log.Name())) <= 0 {
			best = r
		}
	}
	c.store.ObserveLogs(ratio, corrupt)
	return best
}

// PlanRound returns a round for the present state of a log.
func (p *Pass) PlanRound(l Log, now time.Time) (*Round, error) {
	r := &Round{pass: p, log: l, now: now, settings: l.Settings(), snapshot: l.Snapshot(), hold: l.Progress().currentHold(now)}
	r.list = r.snapshot.List()
	if err := r.makePlan(); err != nil {
		return nil, r.snapshot.StaleOr(err)
	}
	return r, nil
}
