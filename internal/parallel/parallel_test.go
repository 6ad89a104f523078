package parallel

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestMapKeepsTheOrderAndTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		ends := Map([]time.Duration{5, 1, 1, 1}, 2, func(d time.Duration) time.Duration {
			time.Sleep(d)
			return time.Since(began)
		})
		if want := []time.Duration{5, 1, 2, 3}; !slices.Equal(ends, want) {
			t.Errorf("the calls ended after %v, want %v", ends, want)
		}
	})
}
