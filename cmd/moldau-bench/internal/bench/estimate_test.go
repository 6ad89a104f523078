package bench

import (
	"strings"
	"testing"
	"time"
)

// TestEstimate checks that the estimated duration of a comparison grows with more work and shrinks if
// only some workloads are selected. It must be zero after the last step.
func TestEstimate(t *testing.T) {
	peers := []*brokerProcess{{name: nameMinimalServer}, {name: nameOurs}, {name: nameApache}}
	c := brokerComparison{scale: 0.25, runs: 1, partitions: 100, progress: &strings.Builder{}}
	base := c.newTimeLeftEstimator(peers).timeLeft()
	for name, change := range map[string]func(*brokerComparison){
		"scale":      func(c *brokerComparison) { c.scale = 1 },
		"runs":       func(c *brokerComparison) { c.runs = 3 },
		"idle":       func(c *brokerComparison) { c.idle = time.Minute },
		"partitions": func(c *brokerComparison) { c.partitions = 100_000 },
	} {
		more := c
		change(&more)
		if got := more.newTimeLeftEstimator(peers).timeLeft(); got <= base {
			t.Errorf("more of %s takes %v, less %v", name, got, base)
		}
	}
	if got := c.newTimeLeftEstimator(peers[:2]).timeLeft(); got >= base {
		t.Errorf("Apache Kafka too takes %v, without it %v", base, got)
	}
	less := c
	less.only = "end to end"
	if got := less.newTimeLeftEstimator(peers).timeLeft(); got >= base {
		t.Errorf("one row takes %v, all %v", got, base)
	}
	e := c.newTimeLeftEstimator(peers)
	if want := 1 + len(c.selectedWorkloads()) + 1; len(e.steps) != want {
		t.Fatalf("%d steps, want %d", len(e.steps), want)
	}
	for len(e.steps) > 0 {
		e.finishStep("a step", c)
	}
	if e.timeLeft() != 0 {
		t.Errorf("%v left at the end", e.timeLeft())
	}
}
