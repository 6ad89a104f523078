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

// These constants limit how far and how often a test can advance the clock between two resets of the
// cluster. They keep durations from overflowing, and they limit memory use.
const (
	maxSkippedTime = 100 * 365 * 24 * time.Hour
	maxTimeSkips   = 10_000
)

// clockJump records one call of AdvanceClock.
type clockJump struct {
	at    time.Time     // The real time of the call.
	total time.Duration // The sum of this jump and all earlier ones.
	// forGroups is the part of total that applies to the group coordinators.
	forGroups time.Duration
}

// clockJumpHistory records each jump of the test clock and when it happened. The times are needed to
// compute the age of a record. A record has a real timestamp from its client, so its age includes
// only the jumps that happened after that timestamp.
type clockJumpHistory struct {
	skips atomic.Pointer[[]clockJump] // Oldest first. Copied on every change.
}

func (s *clockJumpHistory) list() []clockJump {
	if skips := s.skips.Load(); skips != nil {
		return *skips
	}
	return nil
}

// timeSkippedSince implements node.Harness.SkippedSince.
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

// timeSkippedForGroups implements node.Harness.SkippedForGroups.
func (s *clockJumpHistory) timeSkippedForGroups() time.Duration {
	if skips := s.list(); len(skips) > 0 {
		return skips[len(skips)-1].forGroups
	}
	return 0
}

// AdvanceClock immediately moves forward the clock that the brokers use for groups, transactions and
// retention. The cluster behaves as if all clients were idle during the skipped time.
func (c *Cluster) AdvanceClock(ctx context.Context, d time.Duration) error {
	return c.advanceClock(ctx, d, true)
}

// AdvanceClockKeepingGroups is like AdvanceClock, but no time passes for groups, so they keep their members.
func (c *Cluster) AdvanceClockKeepingGroups(ctx context.Context, d time.Duration) error {
	return c.advanceClock(ctx, d, false)
}

func (c *Cluster) advanceClock(ctx context.Context, d time.Duration, withGroups bool) error {
	return c.lockAndUpdateNodes(nil, func(nodes []*node) (err error) {
		at, earlier, total := time.Now(), slices.Clip(c.clock.list()), c.clock.timeSkippedSince(time.Time{})
		if d < 0 || d > maxSkippedTime-total || len(earlier) >= maxTimeSkips {
			return fmt.Errorf("cannot skip %v: between two resets, time can only go forward, at most %d times and by 100 years", d, maxTimeSkips)
		}
		forGroups := c.clock.timeSkippedForGroups()
		// Advance the clock in steps of increasing size, because one timeout can start another. For
		// example, the retention time of a group's offsets starts only after the group's last member
		// has expired.
		for passed := time.Duration(0); ; {
			passed = min(d, max(time.Second, 2*passed))
			if d-passed < passed/2 {
				passed = d // A short last step could end between two periodic checks.
			}
			jump := clockJump{at, total + passed, forGroups}
			if withGroups {
				jump.forGroups += passed
			}
			c.clock.skips.Store(new(append(earlier, jump)))
			for _, n := range nodes {
				if p := c.findRunningBroker(n.id); p != nil && p.IsServing() {
					err = errors.Join(err, p.node.ApplySkippedTime(ctx))
				}
			}
			if passed == d || err != nil {
				break
			}
		}
		// Wait for the next millisecond, so that new records get a timestamp later than the moment at
		// which the clock was advanced. A real file system dates its files by a coarser clock.
		tick := time.Millisecond
		if c.cfg.Disk || c.cfg.Dir != "" {
			tick = 20 * time.Millisecond
		}
		time.Sleep(time.Until(at.Add(tick))) //nolint:forbidigo // It waits for the clock itself.
		return err
	})
}
