// Package throttle limits the speed at which replicas copy old records (KIP-73).
//
// A Limiter (limiter.go) holds a rate. Replicas (replicas.go) says to which partitions of a topic the
// rate applies. Neither reads a clock or waits: the caller passes the time, and waits itself.
package throttle

import (
	"math"
	"sync"
	"sync/atomic"
	"time"
)

// Unlimited is the rate that limits nothing. It is the default of Kafka's settings.
const Unlimited = math.MaxInt64

const (
	// step is the time whose bytes the Limiter allows at least. A shorter step costs more requests. A
	// longer one makes larger copies, and other requests wait for those.
	step = 10 * time.Millisecond
	// burst is the time whose bytes the Limiter saves at most. It must cover a round trip between two
	// sites and a late wake-up, or the copy is slower than the rate.
	burst = 200 * time.Millisecond
	// longestWait makes a waiting caller notice a new rate.
	longestWait = 250 * time.Millisecond
)

// A Limiter is a token bucket for bytes that can go into debt, because a batch cannot be split. The caller
// asks for an Allowance, copies about that much, and calls Charge with the real size. Any goroutine may
// use it.
type Limiter struct {
	window time.Duration
	rate   atomic.Int64 // Written with mu held.

	mu struct {
		sync.Mutex

		balance float64 // In bytes, at the time settled.
		settled time.Time
		totals  Totals
		refused bool // Allowance has returned 0 since the last Charge.
		starved bool // Count has reported that since the last Charge.
	}
}

// Totals are the bytes that a Limiter has seen, also while it had no rate.
type Totals struct{ Charged, Counted int64 }

// NewLimiter returns a Limiter with the rate Unlimited. window is the longest time for which Count can
// stop the copies after its traffic has ended.
func NewLimiter(window time.Duration) *Limiter {
	l := &Limiter{window: window}
	l.rate.Store(Unlimited)
	return l
}

// Rate returns the rate in bytes per second.
func (l *Limiter) Rate() int64 { return l.rate.Load() }

// SetRate sets the rate in bytes per second, from 0, which allows nothing, to Unlimited.
func (l *Limiter) SetRate(now time.Time, rate int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if rate == l.Rate() {
		return
	}
	l.settleLocked(now)
	l.rate.Store(rate)
	// A debt that was small at a high rate could take hours at a low one.
	l.mu.balance, l.mu.starved = max(min(l.mu.balance, 0), -l.bytesIn(l.window)), false
}

// Allowance returns how many bytes the caller may copy now, at most math.MaxInt32. The caller may exceed
// that to copy one whole batch. If bytes is 0, the caller must copy nothing, and ask again after wait.
func (l *Limiter) Allowance(now time.Time) (bytes int, wait time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.Rate() == Unlimited {
		return math.MaxInt32, 0
	}
	l.settleLocked(now)
	missing := max(l.bytesIn(step), 1) - l.mu.balance
	if missing <= 0 {
		return int(min(l.mu.balance, math.MaxInt32)), 0
	}
	l.mu.refused = true
	if missing >= l.bytesIn(longestWait) {
		return 0, longestWait
	}
	// The microsecond keeps a rounding error from waking the caller too early.
	return 0, time.Duration(missing/l.bytesIn(1)) + time.Microsecond
}

// Charge records a copy that Allowance has allowed.
func (l *Limiter) Charge(now time.Time, bytes int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.settleLocked(now)
	l.mu.balance -= float64(bytes)
	l.mu.totals.Charged += int64(bytes)
	l.mu.refused, l.mu.starved = false, false
}

// Count records traffic that shares the rate but must not wait. It returns true, once, if this traffic
// alone has exceeded the rate for a whole window while a copy waits.
func (l *Limiter) Count(now time.Time, bytes int) (starves bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.settleLocked(now)
	l.mu.totals.Counted += int64(bytes)
	floor := -l.bytesIn(l.window)
	if l.mu.balance-float64(bytes) > floor {
		l.mu.balance -= float64(bytes)
		return false
	}
	l.mu.balance = min(l.mu.balance, floor)
	starves = l.mu.refused && !l.mu.starved
	l.mu.starved = l.mu.starved || starves
	return starves
}

// Totals returns the sums of all calls of Charge and Count.
func (l *Limiter) Totals() Totals {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.totals
}

func (l *Limiter) bytesIn(d time.Duration) float64 { return float64(l.Rate()) * d.Seconds() }

// settleLocked adds the bytes of the time that has passed.
func (l *Limiter) settleLocked(now time.Time) {
	if l.Rate() == Unlimited {
		l.mu.balance, l.mu.settled = 0, now
	} else if now.After(l.mu.settled) { // Callers read the clock before they get the lock.
		l.mu.balance = min(l.mu.balance+l.bytesIn(now.Sub(l.mu.settled)), max(l.bytesIn(burst), 1))
		l.mu.settled = now
	}
}
