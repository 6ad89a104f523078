package retry

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestDo(t *testing.T) {
	passing, final := io.ErrUnexpectedEOF, io.EOF
	for name, tc := range map[string]struct {
		results []error // The last one repeats.
		tries   int
		timeout time.Duration
		want    error
		callsAt []time.Duration
	}{
		"a success needs no pause":            {[]error{nil}, 0, time.Hour, nil, []time.Duration{0}},
		"pauses double up to the longest":     {[]error{passing, passing, passing, passing, nil}, 0, time.Hour, nil, []time.Duration{0, 10, 30, 65, 100}},
		"a final error ends the calls":        {[]error{passing, final}, 0, time.Hour, final, []time.Duration{0, 10}},
		"the tries include the first":         {[]error{passing}, 3, time.Hour, passing, []time.Duration{0, 10, 30}},
		"the context ends during a pause":     {[]error{passing}, 0, 29, passing, []time.Duration{0, 10}},
		"an ended context still has one call": {[]error{passing}, 0, 0, passing, []time.Duration{0}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), tc.timeout)
				defer cancel()
				var callsAt []time.Duration
				began := time.Now()
				policy := Policy{Pause: Doubling(10, 35), Tries: tc.tries, IsFinal: func(err error) bool { return errors.Is(err, final) }}
				err := policy.Do(ctx, func() error {
					callsAt = append(callsAt, time.Since(began))
					return tc.results[min(len(callsAt), len(tc.results))-1]
				})
				if diff := cmp.Diff(tc.callsAt, callsAt); diff != "" || !errors.Is(err, tc.want) {
					t.Errorf("got %v, want %v; calls:\n%s", err, tc.want, diff)
				}
				if took := time.Since(began); took > tc.timeout {
					t.Errorf("took %v", took)
				}
			})
		})
	}
}

func TestDoublingDoesNotOverflow(t *testing.T) {
	if got := Doubling(time.Millisecond, time.Second)(1000); got != time.Second {
		t.Errorf("got %v", got)
	}
}

// A loop that sleeps for no time must still end.
func TestSleepWithoutTimeSeesTheContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	before := Sleep(ctx, 0)
	cancel()
	if after := Sleep(ctx, 0); before != nil || !errors.Is(after, context.Canceled) {
		t.Errorf("got %v, then %v", before, after)
	}
}
