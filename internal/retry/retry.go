// Package retry repeats a call that may fail for a while, and sleeps until a context ends.
//
// It draws no random numbers and starts no goroutine, so a seeded simulation that uses it stays repeatable.
package retry

import (
	"context"
	"time"
)

// Policy says when a failed call is made again. Any goroutine may use it.
type Policy struct {
	// Pause returns the time to wait after a number of failures, which is at least 1.
	Pause func(failures int) time.Duration
	// Tries limits the calls, including the first. 0 means no limit.
	Tries int
	// IsFinal reports whether another call is useless after an error.
	IsFinal func(error) bool
}

// Do makes the call until it succeeds, fails with a final error or has had its tries, or until ctx ends. It makes the
// first call even if ctx has ended. It returns the error of the last call, never that of ctx.
func (p Policy) Do(ctx context.Context, call func() error) error {
	for tries := 1; ; tries++ {
		err := call()
		if err == nil || p.IsFinal(err) || tries == p.Tries {
			return err
		}
		if Sleep(ctx, p.Pause(tries)) != nil {
			return err
		}
	}
}

// Every returns a Policy.Pause that is always d.
func Every(d time.Duration) func(failures int) time.Duration {
	return func(int) time.Duration { return d }
}

// Doubling returns a Policy.Pause that begins with first, and doubles up to longest.
func Doubling(first, longest time.Duration) func(failures int) time.Duration {
	return func(failures int) time.Duration {
		pause := first
		for ; failures > 1 && pause < longest; failures-- {
			pause *= 2
		}
		return min(pause, longest)
	}
}

// Sleep returns after d, or when ctx ends. It returns the error of ctx, also if d is not positive.
func Sleep(ctx context.Context, d time.Duration) error {
	if d > 0 {
		timer := time.NewTimer(d)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}
