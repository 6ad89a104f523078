package mirror

import (
	"testing"
	"time"
)

func TestRechecksAreRareOnALinkThatAlwaysStalls(t *testing.T) {
	var l fetchGaps
	now := time.Unix(1, 0)
	rechecksIn := func(total, each time.Duration) (n int) {
		for range total / each {
			if now = now.Add(each); l.add(now.Add(-each), now) {
				n++
			}
		}
		return n
	}
	if n := rechecksIn(time.Hour, time.Second); n != 11 {
		t.Errorf("an hour has %d rechecks", n)
	}
	before := now
	if n := rechecksIn(time.Hour, maxWait); n != 1 {
		t.Errorf("an hour without a stall has %d rechecks", n)
	}
	if all, late := l.longestGap(before.Add(-time.Hour), now), l.longestGap(before.Add(time.Minute), now); all != 2*time.Second || late != 2*maxWait {
		t.Errorf("the longest gaps are %v and %v", all, late)
	}
	if rechecksIn(2*time.Second, 2*time.Second) != 1 {
		t.Error("the next stall has no recheck")
	}
}
