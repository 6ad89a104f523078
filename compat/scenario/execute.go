package scenario

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"reflect"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Difference is one way in which a broker differs from Kafka.
type Difference struct {
	// Message says what the broker did, and what the scenario expects.
	Message string `json:"message"`
	// At is the place of the check in the source code of the scenarios, such as fetch/limits.go:52.
	At string `json:"at,omitempty"`
	// Exchanges holds the last requests before the check, the newest last. It is empty if the scenario uses a
	// client library.
	Exchanges []Exchange `json:"exchanges,omitempty"`
}

// Result is the result of one execution of a scenario. At most one of Failure, NotOffered and Skipped is set.
type Result struct {
	Failure    *Difference // The difference that ended the scenario.
	TimedOut   bool        // The cause of Failure is the time limit.
	NotOffered string      // What the broker lacks.
	Skipped    string      // What the setup of the run lacks.

	ComparedDetails bool         // The scenario called T.CheckDetails.
	Details         []Difference // The differences that T.CheckDetails found.

	Transcript []Exchange // All requests and responses, without those of the cleanups.
	UsedClient bool       // A client library has sent requests, which Transcript lacks.
	Left       []string   // The errors of the cleanups that failed.
	Took       time.Duration
}

// Err returns nil if the scenario ran to its end without any difference.
func (r Result) Err() error {
	switch {
	case r.Failure != nil:
		return errors.New(r.Failure.Message)
	case r.NotOffered != "" || r.Skipped != "":
		return errors.New(cmp.Or(r.NotOffered, r.Skipped))
	case len(r.Details) > 0:
		return errors.New(r.Details[0].Message)
	}
	return nil
}

// Execute runs one scenario and then its cleanups.
func Execute(ctx context.Context, target *TargetBroker, s Scenario) (r Result) {
	t := &T{target: target, node: target.node}
	if s.Restarts {
		if t.restarts = target.restarts; t.restarts == nil {
			return Result{Skipped: "no command to restart the broker was given"}
		}
		if err := t.restarts.beginScenario(ctx); err != nil {
			return Result{Failure: &Difference{Message: err.Error()}}
		}
		defer t.restarts.endScenario(ctx)
	}
	t.prefix = "compat-" + target.run + "-" + strconv.FormatInt(target.serial.Add(1), 10)
	defer t.startWatchdog(ctx, s.waitLimit())()
	t.runCtx = t.ctx

	began := time.Now()
	if end := t.runAndRecover(s.Run); end != nil {
		r.Failure, r.NotOffered, r.Skipped = end.failure, end.notOffered, end.skipped
		r.TimedOut = end.failure != nil && errors.Is(context.Cause(t.ctx), errTimeLimit)
	}
	r.Took = time.Since(began)
	r.ComparedDetails, r.Details = t.comparedDetails, t.details
	r.Transcript = t.transcript.copyWithKeys(t.transcript.sent)
	r.UsedClient = t.usesClient.Load()
	r.Left = t.cleanUp(context.WithoutCancel(ctx))
	return r
}

// earlyEnd is the panic value that ends a scenario early. Exactly one field is set.
type earlyEnd struct {
	failure             *Difference
	notOffered, skipped string
}

// runAndRecover runs f and recovers from any panic. It returns the reason why f ended early, or nil
// if f returned normally.
func (t *T) runAndRecover(f func(*T)) (end *earlyEnd) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case *earlyEnd:
			end = p
		default: // Usually the scenario has used an element or a field that Kafka always returns.
			end = &earlyEnd{failure: t.newDifference(fmt.Sprintf("the scenario cannot use the response: %v", p))}
		}
	}()
	f(t)
	return nil
}

func (t *T) newDifference(message string) *Difference {
	d := &Difference{Message: message, At: callerInScenario()}
	if t.part != "" {
		d.Message = t.part + ": " + message
	}
	if !t.usesClient.Load() {
		d.Exchanges = t.transcript.copyWithKeys(t.transcript.recent)
	}
	return d
}

// callerInScenario returns the innermost caller outside of this package, as FOLDER/FILE:LINE.
func callerInScenario() string {
	own := reflect.TypeFor[T]().PkgPath()
	pcs := make([]uintptr, 64)
	frames := runtime.CallersFrames(pcs[:runtime.Callers(1, pcs)])
	for more := true; more; {
		var f runtime.Frame
		f, more = frames.Next()
		isHelper := strings.HasPrefix(f.Function, own+".") || strings.HasPrefix(f.Function, own+"/")
		if !isHelper && !strings.HasPrefix(f.Function, "runtime.") {
			return fmt.Sprintf("%s/%s:%d", path.Base(path.Dir(f.File)), path.Base(f.File), f.Line)
		}
	}
	return ""
}

// cleanupStalls is how many cleanups of a scenario may run into the time limit. One that hangs must not prevent
// the others, but a broker that hangs must not cost the limit once for each topic.
const cleanupStalls = 2

// cleanUp runs the cleanups, closes the connections and returns the errors of the cleanups.
// These errors do not fail the scenario, but test data may remain on the broker.
func (t *T) cleanUp(ctx context.Context) (left []string) {
	limit := 10 * time.Second
	if t.target.hasMultipleBrokers() {
		limit = prepareLimit // Allow time to move the coordinators back for later scenarios.
	}
	t.part, t.node = "", t.target.node
	watchdogs := 0
	for _, f := range slices.Backward(t.cleanups) {
		if watchdogs == 0 || t.ctx.Err() != nil && watchdogs < cleanupStalls {
			watchdogs++
			defer t.startWatchdog(ctx, limit)() // It must last for the following cleanups.
			t.main = nil                        // The old connection may be broken.
		}
		if end := t.runAndRecover(func(*T) { f() }); end != nil && end.failure != nil {
			left = append(left, end.failure.Message)
		}
	}
	t.CloseConnections()
	return left
}
