// Package instrument provides the metric types that Kafka's metrics need and that the Prometheus
// client library lacks: rates, quantiles and maximums of recent values. "Recent" means the last 30 to
// 60 seconds, as with Kafka's default settings. Recording a value does not allocate, and the package
// starts no goroutines.
//
// Package metrics reads these values and exports them under their metric names.
package instrument

import (
	"math"
	"math/bits"
	"sync"
	"time"
)

const periodSeconds = 30

// rollingWindow holds the measurements of the current and the previous period. A period lasts
// periodSeconds.
type rollingWindow[T any] struct {
	period            int64
	current, previous T
}

// advance moves the window to the period that contains now, and drops expired values. It does nothing
// if now is in the previous period, because concurrent callers may arrive slightly out of order.
func (w *rollingWindow[T]) advance(now time.Time) {
	period := now.Unix() / periodSeconds
	if period == w.period || period == w.period-1 {
		return
	}
	if period != w.period+1 {
		w.current = *new(T)
	}
	w.previous = w.current
	w.current = *new(T)
	w.period = period
}

// RateMeter measures how often something has happened recently. It is safe for concurrent use.
type RateMeter struct {
	mu struct {
		sync.Mutex
		rollingWindow[int64]
	}
}

// Add counts n events.
func (r *RateMeter) Add(now time.Time, n int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.advance(now)
	r.mu.current += n
}

// PerSecond returns the recent number of events per second.
func (r *RateMeter) PerSecond(now time.Time) float64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.advance(now)
	elapsed := now.Sub(time.Unix((r.mu.period-1)*periodSeconds, 0))
	return float64(r.mu.current+r.mu.previous) / max(elapsed.Seconds(), periodSeconds)
}

// RollingHistogram measures the distribution of recent durations. It is safe for concurrent use.
type RollingHistogram struct {
	mu struct {
		sync.Mutex
		rollingWindow[DurationHistogram]
	}
}

// Observe records one duration.
func (d *RollingHistogram) Observe(now time.Time, took time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.advance(now)
	d.mu.current.observe(took)
}

// Snapshot returns the distribution of the recent durations.
func (d *RollingHistogram) Snapshot(now time.Time) *DurationHistogram {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.advance(now)
	return d.mu.current.mergedWith(&d.mu.previous)
}

// A DurationHistogram covers durations from a microsecond to 18 minutes. The range between a power of
// two and the next one is divided into 2^subBucketBits buckets.
const (
	subBucketBits = 3
	bucketCount   = 28 << subBucketBits
)

// DurationHistogram is a distribution of durations. Its methods return NaN if it is empty.
type DurationHistogram struct {
	count        int64
	sum, longest time.Duration
	buckets      [bucketCount]uint32
}

func (h *DurationHistogram) observe(d time.Duration) {
	d = max(d, 0)
	micros := uint64(d.Microseconds())
	shift := max(bits.Len64(micros)-subBucketBits-1, 0)
	h.buckets[min(shift<<subBucketBits+int(micros>>shift), bucketCount-1)]++
	h.count, h.sum, h.longest = h.count+1, h.sum+d, max(h.longest, d)
}

func (h *DurationHistogram) mergedWith(other *DurationHistogram) *DurationHistogram {
	both := &DurationHistogram{count: h.count + other.count, sum: h.sum + other.sum, longest: max(h.longest, other.longest)}
	for i := range both.buckets {
		both.buckets[i] = h.buckets[i] + other.buckets[i]
	}
	return both
}

// MeanSeconds returns the average duration.
func (h *DurationHistogram) MeanSeconds() float64 { return h.sum.Seconds() / float64(h.count) }

// MaxSeconds returns the longest duration.
func (h *DurationHistogram) MaxSeconds() float64 { return h.QuantileSeconds(1) }

// QuantileSeconds returns the q-quantile of the durations, for q in (0, 1]. The result may be too
// high by up to 12.5% or one microsecond, whichever is larger.
func (h *DurationHistogram) QuantileSeconds(q float64) float64 {
	if h.count == 0 {
		return math.NaN()
	}
	rank := int64(math.Ceil(q * float64(h.count)))
	for i, n := range h.buckets[:bucketCount-1] {
		if rank -= int64(n); rank <= 0 {
			shift := max(i>>subBucketBits-1, 0)
			bucketEnd := time.Duration(i-shift<<subBucketBits+1) << shift * time.Microsecond
			return min(bucketEnd, h.longest).Seconds()
		}
	}
	return h.longest.Seconds()
}
