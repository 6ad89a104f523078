package server

import (
	"testing"
	"time"
)

func TestLoweredAcceptRateDoesNotBlockForLong(t *testing.T) {
	var usage connCounter
	now := time.Now()
	usage.updateRateAndGetDelay(now, 1000, 1000)
	if pause := usage.updateRateAndGetDelay(now, 0, 5); pause != 200*time.Millisecond {
		t.Errorf("the next connection waits %v at five connections a second", pause)
	}
}
