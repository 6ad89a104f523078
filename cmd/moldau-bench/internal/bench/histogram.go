package bench

import (
	"math"
	"math/bits"
	"time"
)

// subBits sets the precision of a Histogram. The range between two consecutive powers of two is
// divided into 1<<subBits buckets, so the relative error is below 1 %.
const subBits = 7

// Histogram counts durations in buckets whose width grows with the duration. Its size is always 58
// KiB. It is not safe for concurrent use: give each goroutine its own Histogram, and combine them
// with Merge.
type Histogram struct {
	counts [(64 - subBits) << subBits]uint64
	total  uint64
	max    time.Duration
}

// bucketIndex returns the index of the bucket that counts a duration of v nanoseconds.
func bucketIndex(v uint64) int {
	if v < 1<<subBits {
		return int(v)
	}
	exponent := bits.Len64(v) - subBits - 1
	return (exponent+1)<<subBits + int(v>>exponent) - 1<<subBits
}

// bucketUpperBound returns the largest value in bucket i.
func bucketUpperBound(i int) uint64 {
	if i < 1<<subBits {
		return uint64(i)
	}
	exponent := i>>subBits - 1
	base := uint64(i&(1<<subBits-1)) + 1<<subBits
	return (base+1)<<exponent - 1
}

// Add counts d. A negative duration counts as zero.
func (h *Histogram) Add(d time.Duration) {
	d = max(d, 0)
	h.counts[bucketIndex(uint64(d))]++
	h.total++
	h.max = max(h.max, d)
}

// Merge adds the counts of another histogram to h.
func (h *Histogram) Merge(other *Histogram) {
	for i, n := range other.counts {
		h.counts[i] += n
	}
	h.total += other.total
	h.max = max(h.max, other.max)
}

// Quantile returns the q-quantile of the recorded durations, for 0 < q <= 1. It returns zero
// if the histogram is empty.
func (h *Histogram) Quantile(q float64) time.Duration {
	if h.total == 0 {
		return 0
	}
	rank := max(uint64(math.Ceil(q*float64(h.total))), 1)
	var seen uint64
	for i, n := range h.counts {
		if seen += n; seen >= rank {
			return min(time.Duration(bucketUpperBound(i)), h.max)
		}
	}
	return h.max
}

// LatencyPercentiles holds the percentiles of a histogram.
type LatencyPercentiles struct {
	Samples uint64        `json:"samples"`
	P50     time.Duration `json:"p50_ns"`
	P90     time.Duration `json:"p90_ns"`
	P99     time.Duration `json:"p99_ns"`
	P999    time.Duration `json:"p999_ns"`
	Max     time.Duration `json:"max_ns"`
}

// Percentiles returns the percentiles, with an error below 1 %.
func (h *Histogram) Percentiles() LatencyPercentiles {
	return LatencyPercentiles{
		Samples: h.total,
		P50:     h.Quantile(0.5),
		P90:     h.Quantile(0.9),
		P99:     h.Quantile(0.99),
		P999:    h.Quantile(0.999),
		Max:     h.max,
	}
}
