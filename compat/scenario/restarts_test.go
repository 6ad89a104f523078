package scenario

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// newCountingBarrier returns a restart barrier with a fake restart function. That function increments *times,
// sleeps for a minute and returns err.
func newCountingBarrier(times *int, err error) *brokerRestartBarrier {
	return newBrokerRestartBarrier(func(context.Context) error {
		*times++
		time.Sleep(time.Minute) // This is simulated time in a synctest bubble.
		return err
	})
}

// runFakeScenarios runs fake scenarios concurrently, each with the timeout limit. A scenario is a list of
// durations: it sleeps for each duration and then waits for a restart. For a negative duration, it
// sleeps for the absolute value and then ends. The result holds the last error of each scenario.
func runFakeScenarios(t *testing.T, r *brokerRestartBarrier, limit time.Duration, scenarios ...[]time.Duration) []error {
	t.Helper()
	errs := make([]error, len(scenarios))
	for range scenarios {
		if err := r.beginScenario(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	done := make(chan struct{})
	for i, asks := range scenarios {
		go func() {
			defer func() { done <- struct{}{} }()
			defer r.endScenario(t.Context())
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			for _, after := range asks {
				if time.Sleep(after.Abs()); after < 0 {
					return
				}
				if errs[i] = r.waitForRestart(ctx); errs[i] != nil {
					return
				}
			}
		}()
	}
	for range scenarios {
		<-done
	}
	return errs
}

// TestScenariosMeet checks that the broker is restarted once each time that all running scenarios
// wait for a restart. A scenario that has ended must not block the restart.
func TestScenariosMeet(t *testing.T) {
	s := time.Second
	for name, c := range map[string]struct {
		scenarios [][]time.Duration
		want      int
	}{
		"one":                           {[][]time.Duration{{s}}, 1},
		"three that meet once":          {[][]time.Duration{{s}, {2 * s}, {3 * s}}, 1},
		"one that wants it twice":       {[][]time.Duration{{s, s}, {2 * s}}, 2},
		"one that ends and wants none":  {[][]time.Duration{{}, {s}, {2 * s}}, 1},
		"one that ends after the rest":  {[][]time.Duration{{-time.Hour}, {s}, {2 * s}}, 1},
		"none that wants one":           {[][]time.Duration{{}, {}}, 0},
		"all that want it three times":  {[][]time.Duration{{s, s, s}, {s, 2 * s, s}, {3 * s, s, s}}, 3},
		"one that comes after the rest": {[][]time.Duration{{s}, {time.Hour}}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				times := 0
				for _, err := range runFakeScenarios(t, newCountingBarrier(&times, nil), 2*time.Hour, c.scenarios...) {
					if err != nil {
						t.Error(err)
					}
				}
				if times != c.want {
					t.Errorf("restarted %d times, want %d", times, c.want)
				}
			})
		})
	}
}

// TestWhoCannotWait checks that a scenario gets an error if its deadline expires while it waits for a
// restart. The other scenario must still get its restart.
func TestWhoCannotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		times := 0
		r := newCountingBarrier(&times, nil)
		for range 2 {
			if err := r.beginScenario(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		late := make(chan error)
		go func() {
			defer r.endScenario(t.Context())
			time.Sleep(time.Hour)
			late <- r.waitForRestart(t.Context())
		}()
		hasty, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := r.waitForRestart(hasty); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the hasty one was told %v", err)
		}
		r.endScenario(t.Context())
		if err := <-late; err != nil || times != 1 {
			t.Errorf("the other was told %v after %d restarts", err, times)
		}
	})
}

// TestRestartThatFails checks that every waiting scenario gets the error of a failed restart.
func TestRestartThatFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		times, broken := 0, errors.New("no such container")
		for _, err := range runFakeScenarios(t, newCountingBarrier(&times, broken), time.Hour, []time.Duration{time.Second}, []time.Duration{time.Second}) {
			if !errors.Is(err, broken) {
				t.Errorf("told %v", err)
			}
		}
		if times != 1 {
			t.Errorf("restarted %d times", times)
		}
	})
}

// TestWhoMayRestart checks that a scenario that needs restarts is skipped if the broker cannot be
// restarted. It also checks that a scenario fails if it restarts the broker without setting
// Scenario.Restarts.
func TestWhoMayRestart(t *testing.T) {
	ran := false
	end := Execute(t.Context(), new(TargetBroker), Scenario{Restarts: true, Run: func(*T) { ran = true }})
	if end.Skipped == "" || ran {
		t.Errorf("%+v, ran %v", end, ran)
	}
	times := 0
	f := (&T{target: &TargetBroker{restarts: newCountingBarrier(&times, nil)}}).runAndRecover((*T).RestartBroker)
	if f == nil || f.failure == nil || !strings.Contains(f.failure.Message, "Scenario.Restarts") || times != 0 {
		t.Errorf("%+v after %d restarts", f, times)
	}
}
