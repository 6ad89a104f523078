package quota

import (
	"math"
	"slices"
	"time"
)

// SamplingWindow is the time span over which usage is averaged. Its length is Samples * Period. The fields
// are Kafka's quota.window.num and quota.window.size.seconds, and must be positive.
type SamplingWindow struct {
	Samples int
	Period  time.Duration
}

func (w SamplingWindow) length() time.Duration { return time.Duration(w.Samples) * w.Period }

// sampledRate measures usage in a sliding time window, like Kafka's Java class Rate. The caller
// passes the current time to each method.
type sampledRate struct{ samples []usageSample }

// usageSample holds the quota usage measured during one time interval.
type usageSample struct {
	start, last time.Time
	amount      float64
}

func (r *sampledRate) add(w SamplingWindow, now time.Time, amount float64) {
	if n := len(r.samples); n == 0 || now.Sub(r.samples[n-1].start) >= w.Period {
		r.dropOldSamples(w, now)
		r.samples = append(r.samples, usageSample{start: now})
	}
	newest := &r.samples[len(r.samples)-1]
	newest.last, newest.amount = now, newest.amount+amount
}

// remainingQuota returns how much more the client may use now. It is negative if the client has used too much.
func (r *sampledRate) remainingQuota(w SamplingWindow, now time.Time, perSecond float64) float64 {
	used, elapsed := r.sum(w, now)
	return perSecond*elapsed.Seconds() - used
}

func (r *sampledRate) dropOldSamples(w SamplingWindow, now time.Time) {
	r.samples = slices.DeleteFunc(r.samples, func(s usageSample) bool { return now.Sub(s.last) >= w.length() })
}

// sum returns the total usage in the sampling window, and the duration by which to divide that total
// to get a rate.
func (r *sampledRate) sum(w SamplingWindow, now time.Time) (used float64, elapsed time.Duration) {
	r.dropOldSamples(w, now)
	for _, s := range r.samples {
		elapsed, used = max(elapsed, now.Sub(s.start)), used+s.amount
	}
	// Average the usage over nearly the whole quota window, even if the client is new. Otherwise a
	// client's first request would look like a very high rate.
	return used, max(elapsed, w.length()-w.Period+elapsed%w.Period, w.Period)
}

// tokenBucket is a token bucket rate limiter. A full bucket holds the quota of a whole sampling
// window, and a client may use all of it in one burst. The number of tokens can become negative, so
// that one large request can pass (KIP-599). The zero value is a full bucket. The caller supplies the
// current time.
type tokenBucket struct {
	used   float64
	usedAt time.Time
}

// availableTokens refills the bucket for the time that has passed, and returns the number of tokens
// in it.
func (b *tokenBucket) availableTokens(w SamplingWindow, now time.Time, perSecond float64) float64 {
	if now.After(b.usedAt) {
		b.used, b.usedAt = max(0, b.used-perSecond*now.Sub(b.usedAt).Seconds()), now
	}
	return perSecond*w.length().Seconds() - b.used
}

// throttleTime returns how long a client must wait to get back within its quota. balance is the
// remaining quota, and is negative if the client has used too much. The result is capped so that it
// fits into the int32 response field throttle_time_ms.
func throttleTime(balance, perSecond float64) time.Duration {
	if balance >= 0 {
		return 0
	}
	return time.Duration(min(math.Ceil(-balance/perSecond*1000), math.MaxInt32)) * time.Millisecond
}
