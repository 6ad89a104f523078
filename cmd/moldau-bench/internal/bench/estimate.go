package bench

import (
	"slices"
	"time"
)

// timeToProcess returns how long it takes to process n units at perSecond units per second.
func timeToProcess(n, perSecond float64) time.Duration {
	return time.Duration(n / perSecond * float64(time.Second))
}

// cellOverhead is the estimated time that each run needs to create and delete its topic.
const cellOverhead = 400 * time.Millisecond

// estimatedStartStopTime returns how long a broker takes to start and stop.
func estimatedStartStopTime(name string) time.Duration {
	if name == nameApache {
		return 7 * time.Second
	}
	return 100 * time.Millisecond
}

// timeLeftEstimator predicts how long the rest of a benchmark comparison takes. It starts with a
// fixed estimate for each step, made for an idle machine with two cores. If the completed steps were
// slower or faster than estimated, it corrects the remaining estimates by the same factor.
type timeLeftEstimator struct {
	steps []time.Duration // The remaining steps.
	past  time.Duration   // The predicted time of the finished steps.
	began time.Time
}

func (c brokerComparison) newTimeLeftEstimator(peers []*brokerProcess) *timeLeftEstimator {
	e := &timeLeftEstimator{began: time.Now()}
	s := workloadScale(c.scale)
	first := 3*time.Second + c.idle
	for _, p := range peers {
		first += time.Duration(1+c.countStarts(p.name)) * estimatedStartStopTime(p.name)
		warm := float64(c.warmUpBytes(p.name))
		first += timeToProcess(warm, 280<<20) + timeToProcess(warm, 550<<20) + timeToProcess(float64(s.scaledCount(warmSmall)), 7000)
	}
	e.steps = append(e.steps, first)
	for _, w := range c.selectedWorkloads() {
		plays := 0
		for _, p := range peers {
			if !slices.Contains(w.except, p.name) {
				plays += c.minRunCount(w, p.name)
			}
		}
		e.steps = append(e.steps, time.Duration(plays)*(w.takes(s)+cellOverhead))
	}
	if c.shouldMeasureIdlePartitions() {
		step := 3*time.Second + c.idle
		for _, p := range peers {
			if p.name == nameApache {
				step += timeToProcess(float64(c.partitions), 250)
			}
		}
		e.steps = append(e.steps, step)
	}
	return e
}

// timeLeft returns the predicted time until the end.
func (e *timeLeftEstimator) timeLeft() time.Duration {
	var sum time.Duration
	for _, step := range e.steps {
		sum += step
	}
	if e.past == 0 {
		return sum
	}
	return time.Duration(float64(sum) * float64(time.Since(e.began)) / float64(e.past))
}

func (e *timeLeftEstimator) formatTimeLeft() string {
	d := e.timeLeft()
	if d < 2*time.Minute {
		return d.Round(time.Second).String()
	}
	return d.Round(time.Minute).String()
}

// finishStep marks the current step of the comparison as done and logs the estimated remaining
// time.
func (e *timeLeftEstimator) finishStep(what string, c brokerComparison) {
	e.past += e.steps[0]
	e.steps = e.steps[1:]
	if len(e.steps) > 0 {
		c.logf("%s done, about %s left", what, e.formatTimeLeft())
	}
}
