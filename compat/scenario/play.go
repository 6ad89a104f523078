package scenario

import (
	"context"
	"fmt"
	"runtime/debug"
	"slices"
	"strconv"
	"time"
)

// Result is the result of a scenario. The scenario passed if Failed, NotApplicable and Deviates are
// all false.
type Result struct {
	Failed        bool
	NotApplicable bool   // The broker does not offer what the scenario needs.
	Deviates      bool   // The broker differs from Kafka in a way listed in docs/reference/deviations.md.
	Why           string // Why the scenario did not pass.
	// Exchanges holds the last request and response of each connection. It is set only if the scenario
	// failed or found a known deviation from Kafka.
	Exchanges []RequestResponsePair
	Left      []string // Cleanups that failed, each with its error.
	Took      time.Duration
}

// Execute runs one scenario and then its cleanups.
func Execute(ctx context.Context, target *TargetBroker, s Scenario) (end Result) {
	var restarts *brokerRestartBarrier
	if s.Restarts {
		if restarts = target.restarts; restarts == nil {
			return Result{NotApplicable: true, Why: "no command to restart the broker was given"}
		}
		if err := restarts.beginScenario(ctx); err != nil {
			return Result{Failed: true, Why: err.Error()}
		}
		defer restarts.endScenario(ctx)
	}
	limited, cancel := context.WithTimeout(ctx, s.timeLimit())
	defer cancel()
	began := time.Now()
	t := newT(limited, target)
	t.restarts = restarts
	if f := t.runAndRecover(s.Run); f != nil {
		end.Failed, end.NotApplicable = !f.notApplicable, f.notApplicable
		end.Why, end.Exchanges = f.text, f.exchanges
	} else if t.deviation != "" {
		end.Deviates, end.Why, end.Exchanges = true, t.deviation, t.lastRequestsAndResponses()
	}
	end.Took = time.Since(began)

	cleanupLimit := 10 * time.Second
	if target.hasMultipleBrokers() {
		cleanupLimit = prepareLimit // Allow time to move the coordinators back for later scenarios.
	}
	last, cancelLast := context.WithTimeout(context.WithoutCancel(ctx), cleanupLimit)
	defer cancelLast()
	t.ctx = last
	t.main = nil // Cleanups use a new connection: the old one has the scenario's deadline and may be broken.
	end.Left = t.cleanUp()
	return end
}

func newT(ctx context.Context, target *TargetBroker) *T {
	return &T{
		target: target, ctx: ctx, node: target.node,
		prefix: "compat-" + target.run + "-" + strconv.FormatInt(target.serial.Add(1), 10),
	}
}

// failOrSkipPanic is the panic value that ends a scenario early, because the scenario either failed or
// does not apply to the broker.
type failOrSkipPanic struct {
	text          string
	notApplicable bool
	exchanges     []RequestResponsePair
}

// runAndRecover runs f and recovers from any panic. It returns the reason why f ended early, or nil
// if f returned normally.
func (t *T) runAndRecover(f func(*T)) (end *failOrSkipPanic) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case *failOrSkipPanic:
			end = p
		default:
			end = &failOrSkipPanic{text: fmt.Sprintf("the scenario itself panicked: %v\n%s", p, debug.Stack())}
		}
	}()
	f(t)
	return nil
}

// lastRequestsAndResponses returns the last request and response of each connection.
func (t *T) lastRequestsAndResponses() (all []RequestResponsePair) {
	for _, c := range t.conns {
		if c.exchange != nil {
			all = append(all, *c.exchange)
		}
	}
	return all
}

// cleanUp runs the cleanups, closes the connections and returns the errors of the cleanups.
// These errors do not fail the scenario, but test data may remain on the broker.
func (t *T) cleanUp() (left []string) {
	t.part, t.node = "", t.target.node
	for _, f := range slices.Backward(t.cleanups) {
		if end := t.runAndRecover(func(*T) { f() }); end != nil {
			left = append(left, end.text)
		}
	}
	for _, c := range t.conns {
		_ = c.Close()
	}
	return left
}
