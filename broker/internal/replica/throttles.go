package replica

import (
	"log/slog"
	"sync/atomic"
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

// Throttle is the part of one replica in the Throttles of its broker. Any goroutine may call the exported methods.
type Throttle struct {
	rates  *Throttles
	logger *slog.Logger

	asLeader, asFollower atomic.Bool // The topic's settings name the replica.
	slowed               atomic.Bool
}

// IsSlowed reports whether this follower must keep to Throttles.Follower. Options.Fetch reports each change.
func (t *Throttle) IsSlowed() bool { return t.slowed.Load() }

// AppliesToFollower reports whether TopicConfig.ThrottledFollowers has the replica.
func (t *Throttle) AppliesToFollower() bool { return t.asFollower.Load() }

// ChargeLeader records the bytes of this partition in a response to a follower. slowed is the result of
// Partition.SlowsFollower.
func (t *Throttle) ChargeLeader(now time.Time, bytes int, slowed bool) {
	if t.asLeader.Load() {
		t.charge(now, t.rates.Leader, config.LeaderThrottledRate, bytes, slowed)
	}
}

func (t *Throttle) chargeFollower(now time.Time, bytes int) {
	if t.asFollower.Load() {
		t.charge(now, t.rates.Follower, config.FollowerThrottledRate, bytes, t.IsSlowed())
	}
}

func (t *Throttle) charge(now time.Time, l *throttle.Limiter, setting string, bytes int, slowed bool) {
	switch {
	case bytes == 0:
	case slowed:
		l.Charge(now, bytes)
	case l.Count(now, bytes):
		t.logger.Warn("throttled replicas make no progress, because the traffic of in-sync replicas alone exceeds the rate; raise it",
			slog.String("setting", setting), slog.Int64("bytes_per_second", l.Rate()))
	}
}

func (t *Throttle) configure(cfg *TopicConfig, partition int32) {
	t.asLeader.Store(cfg.ThrottledLeaders.Has(partition))
	t.asFollower.Store(cfg.ThrottledFollowers.Has(partition))
}

// update sets the result of IsSlowed, and reports whether it has changed.
func (t *Throttle) update(now time.Time, s *state.ReplicaStateMachine) bool {
	slowed := t.asFollower.Load() && s.Role() == state.Follower && s.MaySlowItself(now)
	return slowed != t.slowed.Load() && t.slowed.CompareAndSwap(!slowed, slowed)
}
