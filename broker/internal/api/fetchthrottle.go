package api

import (
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/broker/internal/replica/throttle"
)

// leaderThrottle applies leader.replication.throttled.rate to one pass over the partitions of a
// follower's fetch. Its zero value has not asked the limiter yet, so other fetches pay nothing for it.
type leaderThrottle struct {
	asked bool
	left  int           // The bytes that slowed partitions may still add to the response.
	wait  time.Duration // If the limiter has allowed nothing, the time until it may allow more.
}

// limit reduces a read to what the limiter allows. A read of 0 bytes still counts as a fetch, and gives the
// follower the high watermark.
func (t *leaderThrottle) limit(l *throttle.Limiter, q *reads.Request) {
	if !t.asked {
		t.asked = true
		t.left, t.wait = l.Allowance(time.Now())
	}
	q.MaxBytes, q.MinOne = min(q.MaxBytes, max(t.left, 0)), q.MinOne && t.left > 0
}

// released returns a channel that fires when the fetch should read again. It is nil if nothing was held back.
func (t *leaderThrottle) released() <-chan time.Time {
	if t.wait == 0 {
		return nil
	}
	return time.After(t.wait)
}
