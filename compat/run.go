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

// Runner runs test scenarios against one broker.
type Runner struct {
	// Name is the broker's name in the report. Default: its address.
	Name string
	// Bootstrap is the broker's HOST:PORT.
	Bootstrap string
	// Dial makes the connections. Default: net.Dialer.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// Security holds the TLS and SASL settings for the broker's listener. If it is not set, the
	// security scenarios are skipped.
	Security scenario.SecurityConfig
	// Parallel is how many scenarios run at the same time. Default 8.
	Parallel int
	// Strict makes a scenario fail even if the broker's deviation from Kafka is known and intended.
	// Set it when testing Apache Kafka itself.
	Strict bool
	// Release is the Kafka release to compare with, such as 3.9. Scenarios that test behavior
	// added in later releases are skipped. Default: the newest release.
	Release string
	// Quick leaves out slow scenarios.
	Quick bool
	// Restart stops the broker, with or without a clean shutdown, and starts it again at the same
	// address with the same data. If Restart is nil, scenarios that restart the broker are skipped.
	Restart func(ctx context.Context) error
	// Stop stops the broker until Restart is called. If Stop is nil, scenarios that need a
	// cluster with a stopped broker are skipped.
	Stop func(ctx context.Context) error
	// FailFast stops the run from starting more scenarios after the first failure.
	FailFast bool
	// Progress, if not nil, is called with the result of each scenario. The calls never overlap.
	Progress func(done, all int, r Result)
}

// Outcome is the status of a finished scenario, such as passed or failed.
type Outcome string

// The possible outcomes of a scenario.
const (
	Passed        Outcome = "passed"
	Deviates      Outcome = "deviates"       // The broker differs from Kafka on purpose (see docs/reference/deviations.md).
	Failed        Outcome = "failed"         //
	NotApplicable Outcome = "not-applicable" // The broker does not offer what the scenario needs.
)

// Result is the result of one scenario.
type Result struct {
	ID      string                `json:"id"`
	Area    string                `json:"area"`
	Says    string                `json:"says"`
	Refs    []string              `json:"refs,omitempty"`
	Since   string                `json:"since,omitempty"` // The first Kafka release with the expected behavior.
	Outcome Outcome               `json:"outcome"`
	Why     string                `json:"why,omitempty"`
	Left    []string              `json:"left,omitempty"` // Cleanups that failed, each with its error.
	Wire    []RequestResponseText `json:"wire,omitempty"` // The last request and response of each connection.
	Took    time.Duration         `json:"took_ns"`
}

// RequestResponseText is a request and its response as text.
type RequestResponseText struct {
	Request  string `json:"request"`
	Response string `json:"response"`
}

// Run runs the scenarios and returns a report. A failed scenario appears in the report and does not
// cause an error.
//
// In a cluster, Run first moves all group and transaction coordinators to the tested broker, and
// moves them back at the end. It returns an error if a move fails, the broker is unreachable or ctx
// is done.
func (r Runner) Run(ctx context.Context, scenarios []scenario.Scenario) (_ *Report, err error) {
	target, err := scenario.NewSecuredTargetBroker(ctx, r.Bootstrap, r.Dial, r.Security)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", r.Bootstrap, err)
	}
	if r.Restart != nil {
		target.SetRestartFunc(r.Restart)
	}
	target.SetStopFunc(r.Stop)
	undo, err := target.BecomeSoleCoordinator(ctx)
	defer func() {
		if failed := undo(context.WithoutCancel(ctx)); failed != nil {
			err = errors.Join(err, fmt.Errorf("%s: move the coordinators back: %w", r.Bootstrap, failed))
		}
	}()
	if err != nil {
		return nil, fmt.Errorf("%s: move the coordinators to this broker: %w", r.Bootstrap, err)
	}
	var together, alone, restarting []scenario.Scenario
	for _, s := range scenarios {
		switch {
		case r.Quick && s.Slow:
		case s.Restarts:
			restarting = append(restarting, s)
		case s.Alone:
			alone = append(alone, s)
		default:
			together = append(together, s)
		}
	}
	// Start the slow scenarios first, so that the fast ones can run while the slow ones are
	// waiting.
	slices.SortStableFunc(together, func(a, b scenario.Scenario) int {
		return cmp.Compare(scenarioSortKey(a), scenarioSortKey(b))
	})
	results := &resultCollector{failFast: r.FailFast, all: len(together) + len(alone) + len(restarting), progress: r.Progress}
	r.runScenarios(ctx, target, together, cmp.Or(r.Parallel, 8), results)
	r.runScenarios(ctx, target, alone, 1, results)
	r.runScenarios(ctx, target, restarting, len(restarting), results) // Restart scenarios wait for each other, so all must run concurrently.
	slices.SortFunc(results.list, func(a, b Result) int { return strings.Compare(a.ID, b.ID) })
	return &Report{Name: r.Name, Bootstrap: r.Bootstrap, APIs: advertisedAPIs(target), Results: results.list}, ctx.Err()
}

func scenarioSortKey(s scenario.Scenario) int {
	if s.Slow {
		return 0
	}
	return 1
}

// resultCollector collects the results of concurrent scenarios.
type resultCollector struct {
	all      int
	failFast bool
	progress func(done, all int, r Result)
	mu       sync.Mutex
	list     []Result
	failed   bool
}

func (rs *resultCollector) add(r Result) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.list = append(rs.list, r)
	rs.failed = rs.failed || r.Outcome == Failed
	if rs.progress != nil {
		rs.progress(len(rs.list), rs.all, r)
	}
}

// shouldStop reports whether the run must stop because a scenario has failed and Runner.FailFast is
// set.
func (rs *resultCollector) shouldStop() bool {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return rs.failFast && rs.failed
}

func (r Runner) runScenarios(ctx context.Context, target *scenario.TargetBroker, scenarios []scenario.Scenario, workers int, results *resultCollector) {
	queue := make(chan scenario.Scenario)
	var wg sync.WaitGroup
	for range workers {
		wg.Go(func() {
			for s := range queue {
				if !results.shouldStop() {
					results.add(r.runScenario(ctx, target, s))
				}
			}
		})
	}
	for _, s := range scenarios {
		if ctx.Err() != nil {
			break
		}
		queue <- s
	}
	close(queue)
	wg.Wait()
}

// runScenario runs one scenario and returns its result.
func (r Runner) runScenario(ctx context.Context, target *scenario.TargetBroker, s scenario.Scenario) Result {
	res := Result{ID: s.ID, Area: s.FeatureArea(), Says: s.Says, Refs: s.Refs, Since: s.Since, Outcome: Passed}
	if s.NeedsNewerKafkaRelease(r.Release) {
		res.Outcome, res.Why = NotApplicable, "Kafka does so since "+s.Since
		return res
	}
	end := scenario.Execute(ctx, target, s)
	res.Why, res.Wire, res.Left, res.Took = end.Why, formatRequestsAndResponses(end.Exchanges), end.Left, end.Took
	switch {
	case end.Failed, end.Deviates && r.Strict:
		res.Outcome = Failed
	case end.NotApplicable:
		res.Outcome = NotApplicable
	case end.Deviates:
		res.Outcome = Deviates
	}
	return res
}

func formatRequestsAndResponses(exchanges []scenario.RequestResponsePair) (all []RequestResponseText) {
	for _, e := range exchanges {
		request, response := e.FormatMessages()
		all = append(all, RequestResponseText{request, response})
	}
	return all
}
