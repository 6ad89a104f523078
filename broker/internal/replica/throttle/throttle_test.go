package throttle

import (
	"math"
	"slices"
	"testing"
	"time"
)

var epoch = time.Unix(1000, 0)

func newLimiterWithRate(rate int64) *Limiter {
	l := NewLimiter(10 * time.Second)
	l.SetRate(epoch, rate)
	return l
}

// copyFor copies whole batches for some seconds, and returns the bytes of each second. Each copy takes
// the time roundTrip, and inSync bytes are counted ten times a second.
func copyFor(l *Limiter, seconds, batch, inSync int, roundTrip time.Duration) []int {
	copied := make([]int, seconds)
	for at, counted := time.Duration(0), time.Duration(0); at < time.Duration(seconds)*time.Second; {
		for ; counted < at; counted += 100 * time.Millisecond {
			l.Count(epoch.Add(at), inSync)
		}
		bytes, wait := l.Allowance(epoch.Add(at))
		if bytes > 0 {
			bytes, wait = max(bytes/batch, 1)*batch, roundTrip
			copied[at/time.Second] += bytes
			l.Charge(epoch.Add(at+roundTrip), bytes)
		}
		at += wait
	}
	return copied
}

func TestEverySecondHasTheRate(t *testing.T) {
	for name, tc := range map[string]struct {
		rate, batch, inSync, want int
		roundTrip                 time.Duration
	}{
		"small batches":                  {rate: 10e6, batch: 100, want: 10e6},
		"batches larger than a step":     {rate: 20e6, batch: 1e6, want: 20e6},
		"another site":                   {rate: 10e6, batch: 16e3, want: 10e6, roundTrip: 80 * time.Millisecond},
		"less than a byte in a burst":    {rate: 1, batch: 1, want: 1},
		"in-sync traffic takes its part": {rate: 10e6, batch: 100, inSync: 4e5, want: 6e6},
		"in-sync traffic takes all":      {rate: 10e6, batch: 100, inSync: 2e6},
		"the rate 0":                     {batch: 100},
	} {
		for second, got := range copyFor(newLimiterWithRate(int64(tc.rate)), 20, tc.batch, tc.inSync, tc.roundTrip)[1:] {
			if math.Abs(float64(got-tc.want)) > 0.1*float64(tc.want) {
				t.Errorf("%s: %d bytes in second %d, want %d", name, got, second+1, tc.want)
			}
		}
	}
}

func TestBatchLargerThanTheWindowIsPaidInFull(t *testing.T) {
	got := copyFor(newLimiterWithRate(1000), 59, 30_000, 1, 0)
	if got = slices.DeleteFunc(got, func(n int) bool { return n == 0 }); len(got) != 2 {
		t.Errorf("copied %v in a minute, want two batches", got)
	}
}

func TestIdleTimeIsNotSaved(t *testing.T) {
	if got, _ := newLimiterWithRate(1000).Allowance(epoch.Add(time.Hour)); got != 200 {
		t.Errorf("allows %d bytes, want those of 200 ms", got)
	}
}

func TestDebtEndsAfterTheWindow(t *testing.T) {
	for name, makeDebt := range map[string]func(*Limiter){
		"of in-sync traffic": func(l *Limiter) { l.Count(epoch, 1e9) },
		"of a higher rate":   func(l *Limiter) { l.SetRate(epoch, 1e9); l.Charge(epoch, 1e9); l.SetRate(epoch, 1000) },
	} {
		l := newLimiterWithRate(1000)
		makeDebt(l)
		before, _ := l.Allowance(epoch.Add(10 * time.Second))
		if after, _ := l.Allowance(epoch.Add(11 * time.Second)); before != 0 || after == 0 {
			t.Errorf("%s: allows %d bytes after 10 s and %d after 11 s", name, before, after)
		}
	}
}

func TestStarvationIsReportedOnce(t *testing.T) {
	l := newLimiterWithRate(1000)
	nobodyWaits := l.Count(epoch, 1e6)
	l.Allowance(epoch)
	if got := []bool{nobodyWaits, l.Count(epoch, 1e6), l.Count(epoch, 1e6)}; !slices.Equal(got, []bool{false, true, false}) {
		t.Errorf("reported %v", got)
	}
}

func TestParseReplicas(t *testing.T) {
	for value, want := range map[string][]int32{
		"": nil, "*": {0, 1, 11}, " * ": {0, 1, 11}, "0:2,1:22": {0}, "11:2": {11}, "01:02, 0:2,,": {0, 1}, "2:1,x:2,99999999999:2": nil,
	} {
		set := ParseReplicas(value, 2)
		if got := slices.DeleteFunc([]int32{0, 1, 11}, func(p int32) bool { return !set.Has(p) }); !slices.Equal(got, want) {
			t.Errorf("%q has %v, want %v", value, got, want)
		}
	}
}
