package testcluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"sync/atomic"
	"time"
)

// These limit how far and how often a test can advance the clock before it resets the cluster. They
// prevent overflows of durations and limit memory use.
const (
	maxSkippedTime = 100 * 365 * 24 * time.Hour
	maxTimeSkips   = 10_000
)

// clockJump records one call of Advance.
type clockJump struct {
	at    time.Time     // The real time of the call.
	total time.Duration // The sum of this skip and all earlier ones.
}

// clockJumpHistory records each jump of the test clock and when it happened. The total alone is not
// enough. Clients give records real timestamps, so only the jumps after a record was written may
// add to its age.
type clockJumpHistory struct {
	skips atomic.Pointer[[]clockJump] // Oldest first. Copied on every change.
}

func (s *clockJumpHistory) list() []clockJump {
	if skips := s.skips.Load(); skips != nil {
		return *skips
	}
	return nil
}

// timeSkippedSince implements broker.Harness.SkippedSince.
func (s *clockJumpHistory) timeSkippedSince(t time.Time) (skipped time.Duration) {
	skips := s.list()
	if len(skips) > 0 {
		skipped = skips[len(skips)-1].total
	}
	if before := sort.Search(len(skips), func(i int) bool { return !skips[i].at.Before(t) }); before > 0 {
		skipped -= skips[before-1].total
	}
	return skipped
}

// AdvanceClock moves the clock of groups, transactions and retention forward immediately. The cluster
// behaves as if all clients were idle during the skipped time.
func (c *Cluster) AdvanceClock(ctx context.Context, d time.Duration) error {
	return c.withNodesLocked(nil, func(nodes []*node) (err error) {
		at, earlier, total := time.Now(), slices.Clip(c.clock.list()), c.clock.timeSkippedSince(time.Time{})
		if d < 0 || d > maxSkippedTime-total || len(earlier) >= maxTimeSkips {
			return fmt.Errorf("cannot skip %v: between two resets, time can only go forward, at most %d times and by 100 years", d, maxTimeSkips)
		}
		// Time passes in growing steps, because one expiry can start the period of the next. For example,
		// offsets begin to expire only after the last member of their group has expired.
		for passed := time.Duration(0); ; {
			passed = min(d, max(time.Second, 2*passed))
			if d-passed < passed/2 {
				passed = d // A short last step could end between two periodic checks.
			}
			c.clock.skips.Store(new(append(earlier, clockJump{at, total + passed})))
			for _, n := range nodes {
				if p := c.findRunningBroker(n.id); p != nil && p.isReady() {
					err = errors.Join(err, p.broker.ApplySkippedTime(ctx))
				}
			}
			if passed == d || err != nil {
				break
			}
		}
		// Wait for the next millisecond, so that new records get a timestamp later than the moment at
		// which the clock was advanced.
		time.Sleep(time.Until(at.Add(time.Millisecond))) //nolint:forbidigo // It waits for the clock itself.
		return err
	})
}
