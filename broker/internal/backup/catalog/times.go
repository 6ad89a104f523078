package catalog

import (
	"math"
	"slices"
	"sort"
	"time"
)

// clocksAgreeMs is the largest difference between a broker's and the store's time at which both clocks count as correct.
const clocksAgreeMs = 60_000

// Times estimates when each restore point was taken, although clocks may have been wrong. The times never decrease.
//
// Each restore point has two times: the broker's, and the object's modification time in the store. Times uses the first of these
// choices that fits the order of the restore points:
//
//  1. The broker's time. If such times contradict each other, those win that lie in the past and match the store's time.
//     Among the others, the largest set wins that is in order.
//  2. The store's time.
//  3. The time of the next restore point.
//
// So an uncertain restore point looks newer than it is, and a restore to a given time does not return later data.
func (l Listing) Times(now time.Time) map[Name]time.Time {
	noted := func(i int) int64 { return l.Points[i].Noted().UnixMilli() }
	stored := func(i int) int64 { return l.Stored[l.Points[i]].UnixMilli() }
	isPast := func(i int) bool { return noted(i) <= now.UnixMilli()+clocksAgreeMs }
	isConfirmed := func(i int) bool { return max(noted(i)-stored(i), stored(i)-noted(i)) <= clocksAgreeMs }
	// isBehind reports whether the broker's clock showed an earlier time than an older restore point has. The name records this, so
	// it is known even after the older restore point has expired.
	isBehind := func(i int) bool { return l.Points[i].AheadMs > clocksAgreeMs }
	var good []int
	for i := range l.Points {
		if isPast(i) && isConfirmed(i) {
			good = append(good, i)
		}
	}
	// bounds returns the times of the nearest trusted restore points before and after restore point i.
	bounds := func(i int) (from, to int64) {
		next, _ := slices.BinarySearch(good, i)
		if to = math.MaxInt64; next < len(good) {
			to = noted(good[next])
		}
		if next > 0 {
			from = noted(good[next-1])
		}
		return from, to
	}
	good = longestNonDecreasing(good, noted)
	var fitting []int
	for i := range l.Points {
		if from, to := bounds(i); from <= noted(i) && noted(i) <= to && (isConfirmed(i) || isPast(i) && !isBehind(i)) {
			fitting = append(fitting, i)
		}
	}
	good = longestNonDecreasing(fitting, noted)

	times, after := make(map[Name]time.Time, len(l.Points)), int64(math.MaxInt64)
	for i, n := range slices.Backward(l.Points) {
		from, _ := bounds(i)
		switch _, isGood := slices.BinarySearch(good, i); {
		case isGood:
			after = noted(i)
		case from <= stored(i) && stored(i) <= after:
			after = stored(i)
		case after == math.MaxInt64:
			after = max(from, now.UnixMilli())
		}
		times[n] = time.UnixMilli(after)
	}
	return times
}

// longestNonDecreasing returns the longest subsequence of items whose values never decrease.
func longestNonDecreasing(items []int, value func(int) int64) []int {
	var ends []int // ends[n] is the item with the lowest value that ends a subsequence of length n+1.
	before := make(map[int]int, len(items))
	for _, item := range items {
		n := sort.Search(len(ends), func(i int) bool { return value(ends[i]) > value(item) })
		if n > 0 {
			before[item] = ends[n-1]
		}
		if n == len(ends) {
			ends = append(ends, item)
		}
		ends[n] = item
	}
	for i := len(ends) - 1; i > 0; i-- {
		ends[i-1] = before[ends[i]]
	}
	return ends
}
