package ratelog

import (
	"testing"
	"time"
)

func TestRateLimit(t *testing.T) {
	var w Logger
	now := time.Unix(1000, 0)
	for i := range 25 {
		if _, ok := w.checkRateLimit(now); ok != (i < warnBurst) {
			t.Fatalf("line %d: %v", i, ok)
		}
	}
	if suppressed, ok := w.checkRateLimit(now.Add(warnEvery)); !ok || suppressed != 15 {
		t.Errorf("a second later: %v, %d suppressed", ok, suppressed)
	}
	if _, ok := w.checkRateLimit(now.Add(warnEvery)); ok {
		t.Error("two lines in that second")
	}
	if suppressed, ok := w.checkRateLimit(now.Add(time.Hour)); !ok || suppressed != 1 {
		t.Errorf("an hour later: %v, %d suppressed", ok, suppressed)
	}
}
