package catalog

import (
	"math"
	"slices"
	"sort"
	"time"
)

// clocksAgreeMs is the most by which a broker's and the store's time of a restore point differ if both clocks are right.
const clocksAgreeMs = 60_000

// Times returns when each restore point was taken, as well as that can be told. The times never fall from one restore point to the next.
//
// A time is that of the broker's clock, if it fits the order of the restore points. Among times that contradict each other, those
// win that the store's clock confirms and that have passed, and then the majority.
// Each other restore point gets the store's time if that fits, or else
// the time of the next good restore point. So a doubt makes a restore point look newer, and nobody gets a later state than they ask for.
func (l Listing) Times(now time.Time) map[Name]time.Time {
	noted := func(i int) int64 { return l.Points[i].Noted().UnixMilli() }
	stored := func(i int) int64 { return l.Stored[l.Points[i]].UnixMilli() }
	isPast := func(i int) bool { return noted(i) <= now.UnixMilli()+clocksAgreeMs }
	isConfirmed := func(i int) bool { return max(noted(i)-stored(i), stored(i)-noted(i)) <= clocksAgreeMs }
	// An earlier restore point has had a later time. That restore point may have expired, so the order alone would not show it.
	isBehind := func(i int) bool { return l.Points[i].AheadMs > clocksAgreeMs }
	var good []int
	for i := range l.Points {
		if isPast(i) && isConfirmed(i) {
			good = append(good, i)
		}
	}
	// bounds returns the times of the good restore points around a restore point.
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
	good = longestRise(good, noted)
	var fitting []int
	for i := range l.Points {
		if from, to := bounds(i); from <= noted(i) && noted(i) <= to && (isConfirmed(i) || isPast(i) && !isBehind(i)) {
			fitting = append(fitting, i)
		}
	}
	good = longestRise(fitting, noted)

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

// longestRise returns the longest part of the items, in their order, whose values never fall.
func longestRise(items []int, value func(int) int64) []int {
	var ends []int // For each length, the item with the lowest value that ends a rise of that length.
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
