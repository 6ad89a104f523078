package peer

import (
	"math/rand/v2"
	"time"
)

// Backoff computes the delay before the next attempt: Min after the first failure, then
// doubling each time, up to Max. It is not safe for concurrent use.
type Backoff struct {
	Min, Max time.Duration
	failures int
	rand     *rand.Rand // Created by the first call to Next.
}

// Next records a failure and returns the delay before the next attempt. The delay has ±20%
// jitter, so that nodes that failed at the same time do not retry at the same time.
func (b *Backoff) Next() time.Duration {
	if b.rand == nil {
		b.rand = rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	}
	wait := b.Min << min(b.failures, 20)
	b.failures++
	wait = min(wait, b.Max)
	return time.Duration(float64(wait) * (0.8 + 0.4*b.rand.Float64()))
}

// Reset restarts the backoff at Min. Call it after a success.
func (b *Backoff) Reset() { b.failures = 0 }
