package replica

import (
	"log/slog"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/broker/internal/replica/throttle"
	"github.com/moldau-broker/moldau/protocol/config"
)

// This file decides which copies the replication throttles slow (KIP-73). Neither side slows a replica for
// which the high watermark waits, because producers would wait, too. See docs/internals/adr/0008-throttles.md.

// Throttles holds the two rates of a broker. As in Kafka, all traffic of the replicas that their topics
// name counts towards a rate, but only replicas that are not in sync wait.
type Throttles struct {
	Leader   *throttle.Limiter // leader.replication.throttled.rate
	Follower *throttle.Limiter // follower.replication.throttled.rate
}

// NewThrottles returns Throttles without limits. For window, see throttle.NewLimiter.
func NewThrottles(window time.Duration) Throttles {
	return Throttles{throttle.NewLimiter(window), throttle.NewLimiter(window)}
}

// Throttles returns the rates of this broker.
func (m *Manager) Throttles() Throttles { return m.opt.Throttles }

// SlowsFollower reports whether this leader must keep to Throttles.Leader when it serves a follower
// that fetches at the offset.
func (p *Partition) SlowsFollower(now time.Time, id int32, offset int64) bool {
	if !p.leaderThrottled.Load() || !p.lockOwnerOrGiveUp() {
		return false
	}
	defer p.owner.Unlock()
	return p.owner.state.MaySlowFollower(now, id, offset)
}

// ChargeLeaderThrottle records the bytes of this partition in a response to a follower. slowed is the
// result of SlowsFollower.
func (p *Partition) ChargeLeaderThrottle(now time.Time, bytes int, slowed bool) {
	if p.leaderThrottled.Load() {
		p.chargeThrottle(now, p.opt.Throttles.Leader, config.LeaderThrottledRate, bytes, slowed)
	}
}

// IsSlowed reports whether this follower must keep to Throttles.Follower. Options.Fetch reports each change.
func (p *Partition) IsSlowed() bool { return p.slowed.Load() }

func (p *Partition) chargeThrottle(now time.Time, l *throttle.Limiter, setting string, bytes int, slowed bool) {
	switch {
	case bytes == 0:
	case slowed:
		l.Charge(now, bytes)
	case l.Count(now, bytes):
		p.opt.Logger.Warn("throttled replicas make no progress, because the traffic of in-sync replicas alone exceeds the rate; raise it",
			slog.String("setting", setting), slog.Int64("bytes_per_second", l.Rate()))
	}
}

// setThrottledLocked notes whether the settings of the topic name this replica.
func (p *Partition) setThrottledLocked(cfg *TopicConfig) {
	p.leaderThrottled.Store(cfg.ThrottledLeaders.Has(p.number))
	p.owner.followerThrottled = cfg.ThrottledFollowers.Has(p.number)
}

// updateSlowedLocked updates the result of IsSlowed, and reports whether it has changed.
func (p *Partition) updateSlowedLocked(now time.Time) bool {
	slowed := p.owner.followerThrottled && p.owner.state.Role() == state.Follower && p.owner.state.MaySlowItself(now)
	return slowed != p.slowed.Load() && p.slowed.CompareAndSwap(!slowed, slowed)
}
