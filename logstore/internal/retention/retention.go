// Package retention has the rules that decide how many of a log's oldest segments may be removed. Each function starts at the
// oldest segment, and stops at the first one that must be kept. The package does no I/O.
package retention

import (
	"math"
	"time"
)

// Segment is the input of the rules for one segment.
type Segment struct {
	End       int64 // The base offset of the next segment, or the end of the log.
	IsActive  bool
	SizeBytes int64
	Newest    time.Time // The newest timestamp, or the time of the last write if no record has one.
}

// CountBelowStartOffset counts segments that are wholly below the log start.
func CountBelowStartOffset(segs []Segment, start int64) int {
	return CountWhile(segs, func(r Segment) bool { return !r.IsActive && r.End <= start })
}

// CountOverSizeLimit counts segments that can be removed without making the log smaller than limit.
func CountOverSizeLimit(segs []Segment, limit int64) int {
	var surplus int64
	for _, r := range segs {
		surplus += r.SizeBytes
	}
	surplus -= limit
	return CountWhile(segs, func(r Segment) bool {
		if surplus < r.SizeBytes {
			return false
		}
		surplus -= r.SizeBytes
		return true
	})
}

// CountExpired counts segments whose newest record is older than age.
func CountExpired(segs []Segment, age time.Duration, now time.Time) int {
	return CountWhile(segs, func(r Segment) bool { return now.Sub(r.Newest) > age })
}

// CountBelowHighWatermark counts the segments that end at or below the high watermark. It does not
// count the active segment if that segment is empty.
func CountBelowHighWatermark(segs []Segment, hw int64) int {
	return CountWhile(segs, func(r Segment) bool { return r.End <= hw && (!r.IsActive || r.SizeBytes > 0) })
}

// CountWhile counts the segments before the first one for which goes returns false.
func CountWhile(segs []Segment, goes func(Segment) bool) int {
	for i, r := range segs {
		if !goes(r) {
			return i
		}
	}
	return len(segs)
}

// Rule has what keeps a segment besides its size and its timestamps, on disk and in a bucket alike.
type Rule struct {
	// Age is retention.ms, or negative. FromWrite makes it count from the last write, too.
	Age       time.Duration
	FromWrite bool
	// Unread is the first offset that a reader of the log's whole history has yet to read. A segment with unread offsets
	// stays ReaderWait longer.
	Unread     int64
	ReaderWait time.Duration
	// AgeOf returns how long ago a time was, as far as that is certain for a comparison with limit.
	AgeOf func(t time.Time, limit time.Duration) time.Duration
}

// MinStay returns how long after its last write a segment must stay, which ends at the given offset and which retention.ms
// (byAge) or retention.bytes would remove. It is 0 if the time of the write does not matter.
func (r Rule) MinStay(end int64, byAge bool) (stay time.Duration) {
	if end > r.Unread {
		stay = r.ReaderWait
	}
	if byAge && (r.FromWrite || stay > 0) {
		return Sum(stay, r.Age)
	}
	return stay
}

// IsOver reports whether more than limit has passed since a time.
func (r Rule) IsOver(limit time.Duration, since time.Time) bool { return r.AgeOf(since, limit) > limit }

// IsFuture reports whether the time of a write is impossible, so that it comes from a clock that was ahead.
func IsFuture(written, now time.Time) bool { return written.Sub(now) > time.Minute }

// Sum adds two durations that are not negative, without an overflow.
func Sum(a, b time.Duration) time.Duration { return min(a, math.MaxInt64-b) + b }
