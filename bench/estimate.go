package bench

import (
	"slices"
	"time"
)

// rate returns how long n units take.
func rate(n, perSecond float64) time.Duration {
	return time.Duration(n / perSecond * float64(time.Second))
}

// cellOverhead is the time of a run without its load: creating and deleting the topic.
const cellOverhead = 400 * time.Millisecond

// startTakes returns how long a broker takes to start and stop.
func startTakes(name string) time.Duration {
	if name == nameApache {
		return 7 * time.Second
	}
	return 100 * time.Millisecond
}

// estimate predicts how long the rest of a comparison takes. Its figures are for a quiet
// machine with two cores. It corrects them by the time that the finished steps took.
type estimate struct {
	steps []time.Duration // The remaining steps.
	past  time.Duration   // The predicted time of the finished steps.
	began time.Time
}

func (c comparison) estimate(peers []*peer) *estimate {
	e := &estimate{began: time.Now()}
	s := scale(c.scale)
	first := 3*time.Second + c.idle
	for _, p := range peers {
		starts := c.starts
		if p.name == nameApache {
			starts = min(starts, apacheStarts)
		}
		first += time.Duration(1+max(starts, 1)) * startTakes(p.name)
		warm := float64(c.warmBytes(p.name))
		first += rate(warm, 280<<20) + rate(warm, 550<<20) + rate(float64(s.count(warmSmall)), 7000)
	}
	e.steps = append(e.steps, first)
	for _, w := range c.workloads() {
		plays := 0
		for _, p := range peers {
			if !slices.Contains(w.except, p.name) {
				plays += c.runsOf(w, p.name)
			}
		}
		e.steps = append(e.steps, time.Duration(plays)*(w.takes(s)+cellOverhead))
	}
	if c.wantsPartitions() {
		step := 3*time.Second + c.idle
		for _, p := range peers {
			if p.name == nameApache {
				step += rate(float64(c.partitions), 250)
			}
		}
		e.steps = append(e.steps, step)
	}
	for _, r := range c.restarts() {
		var step time.Duration
		for _, p := range peers {
			if hasRestarts(p.name) {
				step += r.takes(p.name)
			}
		}
		e.steps = append(e.steps, step)
	}
	return e
}

// timeLeft returns the predicted time until the end.
func (e *estimate) timeLeft() time.Duration {
	var sum time.Duration
	for _, step := range e.steps {
		sum += step
	}
	if e.past == 0 {
		return sum
	}
	return time.Duration(float64(sum) * float64(time.Since(e.began)) / float64(e.past))
}

func (e *estimate) text() string {
	d := e.timeLeft()
	if d < 2*time.Minute {
		return d.Round(time.Second).String()
	}
	return d.Round(time.Minute).String()
}

// finishStep ends a step and prints the rest of the time.
func (e *estimate) finishStep(what string, c comparison) {
	e.past += e.steps[0]
	e.steps = e.steps[1:]
	if len(e.steps) > 0 {
		c.logf("%s done, about %s left", what, e.text())
	}
}
