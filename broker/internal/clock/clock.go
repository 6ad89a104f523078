// Package clock is the wall clock by which a node deletes what is old. It reads the machine's clocks, and stores their
// jumps. Package skew decides how far the clock can be trusted.
package clock

import (
	"context"
	"encoding/json"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/clock/skew"
	"github.com/moldau-broker/moldau/internal/tagged/clocks"
	"github.com/moldau-broker/moldau/logstore"
)

// Clock implements logstore.Clock. Any goroutine may use it.
type Clock struct {
	wall   func() time.Time
	logger *slog.Logger
	began  time.Time // By the monotonic clock.
	stored []skew.Jump

	mu struct {
		sync.Mutex

		state    *skew.State
		agreedAt time.Time // When the clock last had no lead, by the monotonic clock.
	}
}

// New returns a clock that reads wall, which is time.Now on a real node.
func New(wall func() time.Time, logger *slog.Logger) *Clock {
	c := &Clock{wall: wall, logger: logger, began: time.Now()}
	c.mu.state, c.mu.agreedAt = skew.New(wall()), c.began
	return c
}

// read calls use with a state that has seen the present time. So no deletion can come between a jump and its detection.
func (c *Clock) read(use func(*skew.State)) {
	c.mu.Lock()
	jump := c.mu.state.Observe(c.wall(), time.Since(c.began))
	use(c.mu.state)
	c.mu.Unlock()
	if jump != 0 {
		c.logger.Warn("the clock has jumped, or the machine was suspended; retention does not count that time", slog.Int64("by_s", int64(jump.Seconds())))
	}
}

// Now returns the wall clock as it is.
func (c *Clock) Now() time.Time { return c.wall() }

// Trusted implements logstore.Clock.
func (c *Clock) Trusted(age time.Duration) (now time.Time) {
	c.read(func(s *skew.State) { now = s.Trusted(age) })
	return now
}

// Latest implements logstore.Clock.
func (c *Clock) Latest(reading time.Time) (latest time.Time) {
	c.read(func(s *skew.State) { latest = s.Latest(reading) })
	return latest
}

// Compare takes the clocks of the other nodes, from a response that has just arrived.
func (c *Clock) Compare(o clocks.Others) {
	c.read(func(s *skew.State) {
		had := s.Lead()
		if s.Compare(o); had == 0 || s.Lead() == 0 {
			c.mu.agreedAt = time.Now()
		}
	})
}

// Lead returns how far the clock is ahead of all other nodes, or behind them if it is negative.
func (c *Clock) Lead() (lead time.Duration) {
	c.read(func(s *skew.State) { lead = s.Lead() })
	return lead
}

// patience is how long a lead must last to be reported. One heartbeat that was delayed makes a clock look wrong.
const patience = time.Minute

// LastingLead returns how far the clock has been ahead of all other nodes for some time, or behind them if it is negative.
func (c *Clock) LastingLead() (lead time.Duration) {
	c.read(func(s *skew.State) {
		if time.Since(c.mu.agreedAt) > patience {
			lead = s.Lead()
		}
	})
	return lead
}

// storedJumps is the value of logstore.ClockJumps.
type storedJumps struct {
	Version int         `json:"version"`
	Jumps   []skew.Jump `json:"jumps"`
}

const formatVersion = 1

// Load reads the jumps that earlier processes have seen. Call it once, before Run.
func (c *Clock) Load(store *logstore.Store) {
	var v storedJumps
	if value, _ := store.Fact(logstore.ClockJumps); json.Unmarshal(value, &v) == nil && v.Version == formatVersion {
		c.stored = v.Jumps
		c.read(func(s *skew.State) { s.Restore(v.Jumps) })
	}
}

// storeEvery bounds the time in which a kill makes the node forget a jump.
const storeEvery = 5 * time.Second

// Run stores the jumps until ctx ends. It writes nothing while the clock is steady.
func (c *Clock) Run(ctx context.Context, store *logstore.Store) {
	tick := time.NewTicker(storeEvery)
	defer tick.Stop()
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
		v := storedJumps{Version: formatVersion}
		if c.read(func(s *skew.State) { v.Jumps = s.Jumps() }); slices.Equal(v.Jumps, c.stored) {
			continue
		}
		if value, err := json.Marshal(v); err == nil {
			c.stored = v.Jumps
			_ = store.SetFact(logstore.ClockJumps, value) // The store's maintenance tries again, and reports the error.
		}
	}
}
