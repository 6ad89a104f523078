package replication

import (
	"testing"
	"time"
	"unsafe"
)

// afterClockJump returns what time.Now would have returned instead of now if the wall clock had just jumped.
func afterClockJump(t *testing.T, now time.Time, jump time.Duration) time.Time {
	type layout struct { // The beginning of time.Time, which has no method that changes only the wall clock.
		wall      uint64
		monotonic int64
	}
	jumped := now.Add(jump)
	(*layout)(unsafe.Pointer(&jumped)).monotonic -= int64(jump)
	if jumped.Sub(now) != 0 || jumped.Round(0).Sub(now) != jump {
		t.Fatal("the layout of time.Time has changed")
	}
	return jumped
}

func TestClockJumpIsNoHangingFetch(t *testing.T) {
	f, now := &fetcher{opt: &FetcherOptions{}}, time.Now()
	f.progress.begin(now)
	if _, err := f.whyStuck(afterClockJump(t, now, time.Hour)); err != nil {
		t.Errorf("after a jump forward: %v", err)
	}
	if _, err := f.whyStuck(afterClockJump(t, now.Add(time.Hour), -time.Hour)); err == nil {
		t.Error("a jump back hides a fetch that has hung for an hour")
	}
}
