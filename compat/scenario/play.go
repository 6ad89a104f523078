package scenario

import (
	"context"
	"fmt"
	"runtime/debug"
	"slices"
	"strconv"
	"time"
)

// Ended is the result of a scenario. It passed if no field except Took is set.
type Ended struct {
	Failed        bool
	NotApplicable bool   // The broker does not offer what the scenario needs.
	Deviates      bool   // It differs from Kafka as a row of docs/deviations.md describes.
	Why           string // The reason, unless it passed.
	// Exchanges has the last exchange of each connection, if the scenario failed or deviates.
	Exchanges []Exchange
	Left      []string // Cleanups that failed, each with its error.
	Took      time.Duration
}

// Play plays one scenario and runs its cleanups.
func Play(ctx context.Context, target *Target, s Scenario) (end Ended) {
	var restarts *restarts
	if s.Restarts {
		if restarts = target.restarts; restarts == nil {
			return Ended{NotApplicable: true, Why: "no command to restart the broker was given"}
		}
		if err := restarts.begin(ctx); err != nil {
			return Ended{Failed: true, Why: err.Error()}
		}
		defer restarts.end(ctx)
	}
	limited, cancel := context.WithTimeout(ctx, s.limit())
	defer cancel()
	began := time.Now()
	t := newT(limited, target)
	t.restarts = restarts
	if f := t.catchFailure(s.Run); f != nil {
		end.Failed, end.NotApplicable = !f.notApplicable, f.notApplicable
		end.Why, end.Exchanges = f.text, f.exchanges
	} else if t.deviation != "" {
		end.Deviates, end.Why, end.Exchanges = true, t.deviation, t.exchanges()
	}
	end.Took = time.Since(began)

	cleanupLimit := 10 * time.Second
	if target.severalBrokers() {
		cleanupLimit = prepareLimit // Cleanups may move the coordinators back, which later scenarios need.
	}
	last, cancelLast := context.WithTimeout(context.WithoutCancel(ctx), cleanupLimit)
	defer cancelLast()
	t.ctx = last
	t.main = nil // Cleanups use a new connection: the old one has the scenario's deadline and may be broken.
	end.Left = t.cleanUp()
	return end
}

func newT(ctx context.Context, target *Target) *T {
	return &T{
		target: target, ctx: ctx, node: target.node,
		prefix: "compat-" + target.run + "-" + strconv.FormatInt(target.serial.Add(1), 10),
	}
}

// failure ends a scenario early. Either it failed, or it does not apply.
type failure struct {
	text          string
	notApplicable bool
	exchanges     []Exchange
}

// catchFailure runs f and returns the failure that ended it early, or nil.
func (t *T) catchFailure(f func(*T)) (end *failure) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case *failure:
			end = p
		default:
			end = &failure{text: fmt.Sprintf("the scenario itself panicked: %v\n%s", p, debug.Stack())}
		}
	}()
	f(t)
	return nil
}

// exchanges returns the last exchange of each connection.
func (t *T) exchanges() (all []Exchange) {
	for _, c := range t.conns {
		if c.exchange != nil {
			all = append(all, *c.exchange)
		}
	}
	return all
}

// cleanUp runs the cleanups and closes the connections. It returns the errors of the cleanups.
// They do not fail the scenario, but the broker may have leftovers.
func (t *T) cleanUp() (left []string) {
	t.part, t.node = "", t.target.node
	for _, f := range slices.Backward(t.cleanups) {
		if end := t.catchFailure(func(*T) { f() }); end != nil {
			left = append(left, end.text)
		}
	}
	for _, c := range t.conns {
		_ = c.Close()
	}
	return left
}
