package compat

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// Runner runs scenarios against one broker. Only Bootstrap is required.
//
// A scenario counts against the broker only for what it has done itself. The Runner checks the broker's health
// after every scenario, and repeats a scenario that has failed while others were running.
type Runner struct {
	// Bootstrap is the broker's HOST:PORT.
	Bootstrap string
	// Program begins the command with which a report says how to repeat a scenario. The default is moldau-compat.
	Program string
	// Broker describes the broker in the report. The default of its name is Bootstrap.
	Broker Broker
	// Dial makes the connections. The default is a net.Dialer.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// Security holds the TLS and SASL settings for the broker's listener. Without them the security scenarios are
	// skipped.
	Security scenario.SecurityConfig

	// Reset stops the broker if it is running, and starts it again at the same address without its data. The
	// Runner calls Reset if the broker is down at the beginning, after the broker has died or hung, and before it
	// repeats a scenario.
	Reset func(ctx context.Context) error
	// Restart is like Reset, but the broker keeps its data. It enables the scenarios about restarts. If Reset is
	// nil, the Runner calls Restart after the broker has died or hung. If both are nil, the run then ends.
	Restart func(ctx context.Context) error
	// Stop stops the broker until Restart is called. It enables the scenarios about a cluster with a stopped broker.
	Stop func(ctx context.Context) error

	// Release is the Kafka release to compare with, such as 3.9. Scenarios that test the behavior of later releases
	// are skipped. The default is the newest release.
	Release string
	// Skip lists scenarios that do not run, as patterns for Match. The report has them as skipped.
	Skip []string
	// Quick skips the scenarios that wait for Kafka's timers.
	Quick bool
	// Exhausting also runs the scenarios that can use up the memory of a broker, such as a request for two billion
	// partitions.
	Exhausting bool
	// Expected lists the scenarios that are known not to pass.
	Expected ExpectedFailures

	// Parallel is how many scenarios run at the same time. The default is 8.
	Parallel int
	// TimeoutMultiplier multiplies all time limits. The default is 1.
	TimeoutMultiplier float64
	// NoRetry makes the first failure of a scenario final, so that a race in the broker does not go unnoticed.
	NoRetry bool
	// FailFast ends the run after the first unexpected result.
	FailFast bool
	// Progress, if not nil, is called with the result of each scenario. The calls never overlap.
	Progress func(done, all int, r Result)
}

// ErrEndedEarly is wrapped by the error of a run that has ended before its last scenario, because the broker was
// lost or the context was done.
var ErrEndedEarly = errors.New("the run ended early")

// Run runs the scenarios and returns a report. A failed scenario appears in the report and does not cause an
// error. If the error wraps ErrEndedEarly, the report has the results so far, and the other scenarios as skipped.
//
// In a cluster, Run first moves all group and transaction coordinators to the tested broker, and moves them back
// at the end.
func (r Runner) Run(ctx context.Context, scenarios []scenario.Scenario) (*Report, error) {
	recordings, err := loadRecordings()
	if err != nil {
		return nil, err
	}
	multiplier := cmp.Or(r.TimeoutMultiplier, 1)
	if r.Reset != nil {
		if err := scenario.StartIfDown(ctx, r.Bootstrap, r.Dial, r.Security, multiplier, r.Reset); err != nil {
			return nil, fmt.Errorf("start the broker at %s: %w", r.Bootstrap, err)
		}
	}
	target, err := scenario.NewSecuredTargetBroker(ctx, r.Bootstrap, r.Dial, r.Security)
	if err != nil {
		return nil, fmt.Errorf("cannot reach a broker at %s: %w", r.Bootstrap, err)
	}
	target.SetTimeoutMultiplier(multiplier)
	target.SetStopFunc(r.Stop)
	if r.Restart != nil {
		target.SetRestartFunc(r.Restart)
	}
	s := &session{Runner: r, target: target, recordings: recordings, total: len(scenarios), results: map[string]Result{}}
	s.report = &Report{
		Date: time.Now().UTC().Truncate(time.Second), SuiteVersion: Version(), KafkaReleases: recordings.releases(),
		Release: r.Release, Broker: r.Broker, Bootstrap: r.Bootstrap,
	}
	s.report.Broker.Name = cmp.Or(r.Broker.Name, r.Bootstrap)
	if err := s.moveCoordinators(ctx); err != nil {
		return nil, errors.Join(err, s.restoreCoordinators(context.WithoutCancel(ctx)))
	}
	target.CalibrateHealthCheck(ctx)

	if err = s.runAll(ctx, scenarios); err != nil {
		s.report.EndedEarly = err.Error()
		err = fmt.Errorf("%w: %w", ErrEndedEarly, err)
	}
	for _, one := range scenarios {
		if _, ok := s.results[one.ID]; !ok {
			s.results[one.ID] = s.skipped(one, ErrEndedEarly.Error())
		}
		s.report.Results = append(s.report.Results, s.results[one.ID])
	}
	slices.SortFunc(s.report.Results, func(a, b Result) int { return strings.Compare(a.ID, b.ID) })
	s.report.APIs = advertisedAPIs(target)
	if s.outage == nil {
		err = errors.Join(err, s.restoreCoordinators(context.WithoutCancel(ctx)))
	}
	return s.report, err
}

// session is the state of one run. Its workers change the fields below mu while they hold it. The goroutine of
// Run uses those fields without the lock when no worker is running.
type session struct {
	Runner

	target     *scenario.TargetBroker
	recordings recordings
	report     *Report
	total      int
	undoMove   func(context.Context) error

	mu         sync.Mutex
	results    map[string]Result
	unexpected bool  // A result is unexpected.
	outage     error // Why the broker is not healthy, or nil.
}

// attempt is one execution of a scenario.
type attempt struct {
	scenario scenario.Scenario
	result   Result
	timedOut bool
	inOutage bool // The broker was not healthy afterwards, so the result says nothing.
}

func (s *session) runAll(ctx context.Context, scenarios []scenario.Scenario) error {
	var slow, fast, alone, restarting []scenario.Scenario
	for _, one := range scenarios {
		switch why := s.reasonToSkip(one); {
		case why != "":
			s.record(s.skipped(one, why))
		case one.Restarts:
			restarting = append(restarting, one)
		case one.Alone || one.Exhausting:
			alone = append(alone, one)
		case one.Slow:
			slow = append(slow, one)
		default:
			fast = append(fast, one)
		}
	}
	for _, group := range []struct {
		scenarios []scenario.Scenario
		workers   int
	}{
		{append(slow, fast...), cmp.Or(s.Parallel, 8)}, // The fast scenarios run while the slow ones wait.
		{alone, 1},
		{restarting, len(restarting)}, // These wait for each other, so that they share each restart.
	} {
		if err := s.runGroup(ctx, group.scenarios, group.workers); err != nil {
			return err
		}
	}
	return nil
}

func (s *session) reasonToSkip(one scenario.Scenario) string {
	switch {
	case s.skips(one.ID):
		return "left out with --skip"
	case one.NeedsNewerKafkaRelease(s.Release):
		return "the rule is newer than Kafka " + s.Release
	case s.Quick && one.Slow:
		return "left out with --quick"
	case one.Exhausting && !s.Exhausting:
		return "the scenario can exhaust a broker, and runs only with --exhausting"
	}
	return ""
}

func (s *session) skips(id string) bool {
	return slices.ContainsFunc(s.Skip, func(pattern string) bool { return Match(pattern, id) })
}

// runGroup gives each scenario a result, unless it returns an error or Runner.FailFast applies.
func (s *session) runGroup(ctx context.Context, queue []scenario.Scenario, workers int) error {
	for len(queue) > 0 && !(s.FailFast && s.unexpected) {
		var uncertain []attempt
		uncertain, queue = s.runConcurrently(ctx, queue, workers, func(a attempt) bool {
			return !a.result.Outcome.IsFailure() || !a.result.Unexpected() || s.NoRetry
		})
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err := s.retry(ctx, uncertain, workers); err != nil {
			return err
		}
	}
	return nil
}

// runConcurrently runs the queue until it is empty or the broker is not healthy. It records the attempts that
// isFinal accepts, and returns the other attempts and the scenarios that have not started.
func (s *session) runConcurrently(ctx context.Context, queue []scenario.Scenario, workers int, isFinal func(attempt) bool) (uncertain []attempt, rest []scenario.Scenario) {
	ctx, interrupt := context.WithCancel(ctx)
	defer interrupt()
	next := func() (one scenario.Scenario, ok bool) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if len(queue) == 0 || ctx.Err() != nil || s.FailFast && (s.unexpected || len(uncertain) > 0) {
			return one, false
		}
		one, queue = queue[0], queue[1:]
		return one, true
	}
	var wg sync.WaitGroup
	for range workers {
		wg.Go(func() {
			for one, ok := next(); ok; one, ok = next() {
				end := scenario.Execute(ctx, s.target, one)
				a := attempt{scenario: one, result: s.judge(one, end), timedOut: end.TimedOut}
				// A scenario that expects a closed connection also passes if it has killed the broker.
				err := s.target.CheckHealth(ctx, end.Failure != nil || len(end.Left) > 0)

				s.mu.Lock()
				if err != nil && ctx.Err() == nil {
					s.outage = err
					interrupt()
				}
				if a.inOutage = ctx.Err() != nil; !a.inOutage && isFinal(a) {
					s.record(a.result)
				} else {
					uncertain = append(uncertain, a)
				}
				s.mu.Unlock()
			}
		})
	}
	wg.Wait()
	slices.SortFunc(uncertain, func(a, b attempt) int { return strings.Compare(a.scenario.ID, b.scenario.ID) })
	return uncertain, queue
}

// retry gives a result to each doubtful attempt, and leaves the broker healthy. A scenario that has failed or was
// running during an outage runs again alone, and only this second attempt counts.
func (s *session) retry(ctx context.Context, uncertain []attempt, workers int) (err error) {
	outage := s.outage
	var suspects []string
	for _, a := range uncertain {
		if a.inOutage {
			suspects = append(suspects, a.scenario.ID)
		}
	}
	defer func() { s.settleRetries(uncertain, suspects, outage, err != nil) }()

	if err := s.retryTimeoutsTogether(ctx, uncertain, workers); err != nil {
		return err
	}
	for _, first := range uncertain {
		if _, ok := s.results[first.scenario.ID]; ok || s.FailFast && s.unexpected {
			continue
		}
		if err := s.prepareRetry(ctx); err != nil {
			return err
		}
		again, _ := s.runConcurrently(ctx, []scenario.Scenario{first.scenario}, 1, func(attempt) bool { return true })
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if len(again) > 0 {
			s.record(s.crashed(again[0].result, s.outage))
		}
	}
	if s.outage != nil {
		return s.prepareRetry(ctx)
	}
	return nil
}

// retryTimeoutsTogether repeats the scenarios that ran into the time limit. They run concurrently, because they
// mostly wait, and would take 20 seconds each if they ran alone.
func (s *session) retryTimeoutsTogether(ctx context.Context, uncertain []attempt, workers int) error {
	var queue []scenario.Scenario
	for _, a := range uncertain {
		if a.timedOut && !a.inOutage {
			queue = append(queue, a.scenario)
		}
	}
	if len(queue) < 2 || workers == 1 || s.FailFast {
		return nil
	}
	if err := s.prepareRetry(ctx); err != nil {
		return err
	}
	s.runConcurrently(ctx, queue, workers, func(a attempt) bool { return a.timedOut || !a.result.Outcome.IsFailure() })
	return context.Cause(ctx)
}

// settleRetries completes the results after the retries. The suspects were running when the outage began, and
// ended says that the retries could not all take place.
func (s *session) settleRetries(uncertain []attempt, suspects []string, outage error, ended bool) {
	explained := false
	for _, first := range uncertain {
		second, retried := s.results[first.scenario.ID]
		switch {
		case retried && !first.inOutage && !second.Outcome.IsFailure():
			second.FirstAttempt = first.result.Why
			s.results[second.ID] = second
		case retried, !ended:
		case !first.inOutage:
			s.record(first.result)
		case len(suspects) == 1:
			s.record(s.crashed(first.result, outage))
		}
		explained = explained || s.results[first.scenario.ID].Outcome == Crashed
	}
	if outage != nil && !explained {
		s.report.Outages = append(s.report.Outages, fmt.Sprintf("%v; it was running %s", outage, strings.Join(suspects, ", ")))
	}
}

// prepareRetry gives the next scenario a broker without the state of earlier ones, or at least a healthy broker.
func (s *session) prepareRetry(ctx context.Context) (err error) {
	switch {
	case s.Reset != nil:
		if err = s.Reset(ctx); err == nil {
			err = s.target.WaitUntilResponsive(ctx)
		}
		if err == nil {
			err = s.moveCoordinators(ctx)
		}
	case s.outage == nil:
		return nil
	case s.Restart != nil:
		err = s.target.Restart(ctx)
	default:
		return fmt.Errorf("%w; to continue after that, give a command that starts the broker again (--reset)", s.outage)
	}
	if err == nil {
		err = s.target.CheckHealth(ctx, true)
	}
	if s.outage = err; err != nil {
		return fmt.Errorf("start the broker again: %w", err)
	}
	return nil
}

func (s *session) moveCoordinators(ctx context.Context) (err error) {
	if s.undoMove, err = s.target.BecomeSoleCoordinator(ctx); err != nil {
		return fmt.Errorf("move the coordinators to %s (a single broker needs no such step): %w", s.Bootstrap, err)
	}
	return nil
}

func (s *session) restoreCoordinators(ctx context.Context) error {
	if err := s.undoMove(ctx); err != nil {
		return fmt.Errorf("move the coordinators back from %s: %w", s.Bootstrap, err)
	}
	return nil
}

func (s *session) record(r Result) {
	s.results[r.ID] = r
	s.unexpected = s.unexpected || r.Unexpected()
	if s.Progress != nil {
		s.Progress(len(s.results), s.total, r)
	}
}
